package metagroup

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/peers"
	"weir/internal/links/rpc"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// An upgrade is finished in two steps. First every member raises the layout of its store, so that
// releases with an older format refuse the store. Only then does the leader record the new format,
// which lets servers use it. A leader that finds the first step begun completes both.

// memberRelease is what a member says about its part in an upgrade.
type memberRelease struct {
	Version string `json:"version"`
	Format  int    `json:"format"` // the highest that its program knows
	Layout  int    `json:"layout"` // of its store
	// Ran is how long the version has run on the store, and FinishAfter how long it should.
	Ran         time.Duration `json:"ran"`
	FinishAfter time.Duration `json:"finish_after"`

	node base.NodeID
	name string
}

// The method numbers are part of the wire format.
var (
	methodRelease     = rpc.Method[rpc.None, memberRelease]{Number: 56, Limit: callTimeout}
	methodRaiseLayout = rpc.Method[int, rpc.None]{Number: 57, Limit: proposalTimeout}
)

const (
	// upgradeBeat is how often a member counts its run time, and the leader asks for all of them.
	upgradeBeat = 2 * time.Second
	// saveRunTimeEvery bounds how much of the run time a crash loses.
	saveRunTimeEvery = 5 * time.Minute
)

func (m *Member) handleUpgradeCalls() {
	methodRelease.Handle(m.cfg.Calls, func(context.Context, base.NodeID, rpc.None) (memberRelease, error) {
		return m.ownRelease(), nil
	})
	methodRaiseLayout.Handle(m.cfg.Calls, func(_ context.Context, _ base.NodeID, format int) (rpc.None, error) {
		return rpc.None{}, m.adoptFormat(format)
	})
}

func (m *Member) adoptFormat(format int) error {
	if format > base.Format {
		return fmt.Errorf("the cluster has format %d, and Weir %s knows up to %d: upgrade this server", format, base.Version, base.Format)
	}
	return m.cfg.Stores.RaiseLayout(format)
}

func (m *Member) ownRelease() memberRelease {
	version := base.Version
	if m.cfg.Protocol < base.Protocol { // tests play an earlier release
		version = base.OldestPeer
	}
	return memberRelease{
		Version: version, Format: base.FormatOf(m.cfg.Protocol), Layout: m.cfg.Stores.Layout(),
		Ran: time.Duration(m.runTime.Load()), FinishAfter: m.cfg.Server.FinishUpgradeAfter(),
	}
}

// releaseOf asks a node for its release. The result has no Version if the node does not answer.
func (m *Member) releaseOf(ctx context.Context, node base.NodeID) memberRelease {
	switch {
	case !m.cfg.Peers.Linked(node):
		return memberRelease{}
	case node == m.cfg.Identity.Node:
		return m.ownRelease()
	}
	r, err := methodRelease.Call(ctx, m.cfg.Calls, node, rpc.None{})
	if err != nil {
		return memberRelease{}
	}
	return r
}

// TooOld returns the releases of the linked servers that the cluster refuses as too old, by their
// names. Such a server has an empty disk or a disk that was set back, or else it would not start.
func (m *Member) TooOld() (releases map[string]string) {
	for _, id := range m.cfg.Peers.Which(func(p *peers.Peer) bool { return p.JetStream }) {
		p := m.cfg.Peers.Peer(id)
		m.View(func(s *meta.State) {
			// Another cluster may have a meta group of its own.
			x := s.Node(p.Name)
			belongs := p.Cluster == "" || x != nil && x.Cluster == p.Cluster
			if p.Node == id && belongs && s.IsTooOld(p.Protocol) {
				base.Put(&releases, p.Name, base.OldestPeer)
			}
		})
	}
	return releases
}

// releases returns the releases of all members, sorted by their names.
func (m *Member) releases(ctx context.Context) []memberRelease {
	var members []base.Replica
	m.View(func(s *meta.State) { members = s.MetaReplicas() })
	list := make([]memberRelease, len(members))
	var asking sync.WaitGroup
	for i, r := range members {
		asking.Go(func() {
			list[i] = m.releaseOf(ctx, r.Node)
			list[i].node, list[i].name = r.Node, m.NodeName(r.Node)
		})
	}
	asking.Wait()
	return list
}

// judgeUpgrade describes the upgrade of a cluster with a recorded format.
func judgeUpgrade(format int, members []memberRelease) (u api.Upgrade) {
	var left time.Duration
	var isBegun, isManual bool
	for _, r := range members {
		u.Servers = append(u.Servers, api.UpgradeServer{Name: r.name, Release: r.Version})
		left = max(left, r.FinishAfter-r.Ran)
		isBegun, isManual = isBegun || r.Layout >= base.Format, isManual || r.FinishAfter == 0
		if r.Version == "" {
			u.Obstacle = fmt.Sprintf("server %q does not answer; start it, or remove it from the cluster", r.name)
		} else if r.Format < base.Format {
			u.Obstacle = fmt.Sprintf("server %q runs Weir %s; upgrade it first", r.name, r.Version)
		}
	}
	switch {
	case format >= base.Format:
		return api.Upgrade{Servers: u.Servers, Finished: true}
	case isBegun:
		left, isManual = 0, false
	default:
		u.BackTo = base.OldestPeer
	}
	if u.Obstacle == "" && !isManual {
		u.FinishesIn = &left
	}
	return u
}

// Upgrade asks all members, and says how far the upgrade has come.
func (m *Member) Upgrade(ctx context.Context) api.Upgrade {
	members, tooOld := m.releases(ctx), m.TooOld()
	for i, r := range members {
		// A server with an empty disk is another node than the member of its name.
		members[i].Version = cmp.Or(r.Version, tooOld[r.name])
	}
	return judgeUpgrade(m.Format(), members)
}

// IsUpgrading reports whether this node knows that the upgrade of its cluster is not finished.
func (m *Member) IsUpgrading() bool {
	g := m.MetaReplica()
	return g != nil && g.Initialised() && m.Confirmed() && m.Format() < base.Format
}

// FinishUpgrade gives up the way back to releases with an older format. This node must lead the
// meta group.
func (m *Member) FinishUpgrade(ctx context.Context) *apierr.Error {
	m.admitting.Lock()
	defer m.admitting.Unlock()
	if !m.LeadsMeta() {
		return apierr.JSClusterNotAvailErr
	}
	members := m.releases(ctx)
	switch u := judgeUpgrade(m.Format(), members); {
	case u.Finished:
		return nil
	case u.Obstacle != "":
		return apierr.WeirUpgradeUnfinished(u.Obstacle)
	}
	for _, r := range members {
		if err := m.raiseLayoutOf(ctx, r.node); err != nil {
			return apierr.WeirUpgradeUnfinished(fmt.Sprintf("server %q: %v", r.name, err))
		}
	}
	if _, err := m.MetaReplica().Propose(ctx, &meta.FormatRaise{Format: base.Format}); err != nil {
		return apierr.JSClusterNotAvailErr
	}
	m.cfg.Logger.Noticef("JetStream upgrade to Weir %s is finished: servers can no longer go back to %s", base.Version, base.OldestPeer)
	return nil
}

func (m *Member) raiseLayoutOf(ctx context.Context, node base.NodeID) error {
	if node == m.cfg.Identity.Node {
		return m.adoptFormat(base.Format)
	}
	_, err := methodRaiseLayout.Call(ctx, m.cfg.Calls, node, base.Format)
	return err
}

// WatchUpgrade counts this node's run time, and finishes the upgrade when it is due and this node
// leads. It returns when the upgrade is finished or the node stops. The run time is a count of
// beats, so neither a clock that jumps nor a machine that is suspended adds to it.
func (m *Member) WatchUpgrade() {
	saved := m.cfg.Stores.RunTime()
	m.runTime.Store(int64(saved))
	for runs := true; runs && m.Format() < base.Format; {
		if runs = m.cfg.Pause(upgradeBeat); runs && m.IsUpgrading() {
			m.runTime.Add(int64(upgradeBeat))
			m.finishIfDue()
		}
		if ran := time.Duration(m.runTime.Load()); ran-saved >= saveRunTimeEvery || (!runs && ran > saved) {
			saved = ran
			if err := m.cfg.Stores.SaveRunTime(ran); err != nil {
				m.cfg.Logger.Warnf("JetStream cannot save how long this release has run, so the upgrade may be finished later: %v", err)
			}
		}
	}
}

func (m *Member) finishIfDue() {
	if !m.LeadsMeta() {
		return
	}
	if left := m.Upgrade(m.cfg.Context).FinishesIn; left == nil || *left > 0 {
		return
	}
	if err := m.FinishUpgrade(m.cfg.Context); err != nil {
		m.cfg.Logger.Debugf("Finish the upgrade: %v", err) // the next beat tries again
	}
}
