package takeover

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
	"weir/internal/state/stream"
	"weir/internal/store/natsstore"
)

// plan determines which streams of the given accounts are to be taken over. nil means all accounts.
func (s *Service) plan(accounts []string) (*assigner, error) {
	reports, err := s.gather(accounts)
	if err != nil {
		return nil, err
	}
	a := &assigner{s: s, accounts: accounts, reports: reports, nodes: map[string]base.NodeID{}}
	for _, node := range slices.Sorted(maps.Keys(reports)) {
		r := reports[node]
		if r.Problem != "" {
			return nil, Stalled{fmt.Errorf("server %s: %s", a.name(node), r.Problem)}
		}
		a.nodes[r.Server] = node
		for name, why := range r.Left {
			base.Put(&a.left, name, why)
		}
		a.lost = append(a.lost, r.Damages...)
	}
	return a, a.all()
}

// begin assigns the streams of a plan.
func (s *Service) begin(a *assigner) error {
	s.assigning.Lock()
	defer s.assigning.Unlock()
	o := outset{Servers: slices.Sorted(maps.Keys(a.nodes)), Left: a.left}
	o.lose(a.lost...)
	for _, create := range a.cmd.Streams {
		if create.Restore {
			o.Filled++
		}
	}
	if err := s.announce(o); err != nil {
		return err
	}
	if len(a.cmd.Streams) > 0 {
		r, err := s.cfg.Node.Meta().Propose(s.ctx, &a.cmd)
		if err == nil && r.Err != nil {
			err = r.Err
		}
		if err != nil {
			return err
		}
	}
	a.reportLosses()
	return nil
}

// assigner determines which streams exist and which servers hold them.
type assigner struct {
	s        *Service
	accounts []string // nil means all
	reports  map[base.NodeID]*report
	nodes    map[string]base.NodeID // by the servers' IDs in the old cluster
	cmd      meta.Takeover
	names    []streamName      // the names of the streams in cmd
	left     map[string]string // see outset.Left
	lost     []string
}

// reportLosses logs the losses after the streams were proposed, including any streams that the meta
// group has refused.
func (a *assigner) reportLosses() {
	a.s.cfg.Node.View(func(st *meta.State) {
		for i, name := range a.names {
			if have := st.Stream(name.Account, name.Stream); have == nil || have.Created != a.cmd.Streams[i].Created {
				a.report(name, "is left out: it cannot be created, as when another stream has its name or its subjects")
			}
		}
	})
	if len(a.lost) > 0 { // lost records only the first ones, because it writes the mark for each
		if err := a.s.changeMark(func(m *mark) { m.lose(a.lost...) }); err != nil {
			a.s.cfg.Logger.Errorf("JetStream takeover: %v", err)
		}
	}
	for _, what := range a.lost {
		a.s.lost(what)
	}
}

// all adds all streams to the command: those in the newest stream list of a cluster, and those of
// standalone servers.
func (a *assigner) all() error {
	var newest *natsstore.Cluster
	for _, r := range a.reports {
		if c := r.Cluster; c != nil && (newest == nil || c.At.Compare(newest.At) > 0) {
			newest = c
		}
	}
	var list []*natsstore.Listed
	if newest != nil {
		if err := a.checkPeers(newest); err != nil {
			return err
		}
		list = newest.Streams
	}
	list = a.withUnlisted(slices.Clone(list))
	for _, st := range list {
		if err := a.stream(st); err != nil {
			return err
		}
	}
	return nil
}

// withUnlisted adds the streams of standalone servers to a list. It also reports the stream
// directories that are neither taken over nor known to be left over from a deleted stream.
func (a *assigner) withUnlisted(list []*natsstore.Listed) []*natsstore.Listed {
	known := map[streamName]bool{}
	for _, st := range list {
		known[streamName{st.Account, st.Config.Name}] = true
	}
	for _, node := range slices.Sorted(maps.Keys(a.reports)) {
		r := a.reports[node]
		for _, h := range r.Held {
			switch {
			case r.Cluster == nil && known[h.streamName]:
				a.report(h.streamName, "of server "+a.name(node)+" is left out: another server has a stream of that name")
			case r.Cluster == nil:
				known[h.streamName] = true
				list = append(list, r.listed(&h))
			case !known[h.streamName] && r.listed(&h) == nil:
				a.report(h.streamName, "of server "+a.name(node)+" is left out: "+Unlisted)
			}
		}
	}
	return list
}

// Unlisted is the reason why a stream on the disk of a cluster's server is not taken over.
const Unlisted = "the cluster's list of streams does not have it"

// LeavesApart explains why servers of the old cluster may never come.
const LeavesApart = "Leaf nodes that extended the JetStream of their hub stay missing to each other, because Weir keeps the two sides apart"

// checkPeers returns an error unless every server of the old cluster is present.
func (a *assigner) checkPeers(c *natsstore.Cluster) error {
	var missing []string
	for _, id := range c.Peers {
		if a.nodes[id] == 0 && !a.isWithout(id) {
			missing = append(missing, id)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	var only []string // streams that no other server has
	for _, st := range c.Streams {
		if !slices.ContainsFunc(st.Peers, func(id string) bool { return a.nodes[id] != 0 }) {
			only = append(only, st.Account+" > "+st.Config.Name)
		}
	}
	text := fmt.Sprintf("%d of the %d servers of the old cluster are missing (ids %s)", len(missing), len(c.Peers), strings.Join(missing, ", "))
	if len(only) > 0 {
		text += ", and only they have the streams " + strings.Join(only, ", ")
	}
	if a.s.cfg.HasLeaves {
		text += ". " + LeavesApart
	}
	return errors.New(text + ". Start them with Weir, each with its old server_name and store_dir. To lose what only they have, run: weir takeover --without ID -c FILE")
}

func (a *assigner) stream(st *natsstore.Listed) error {
	name := streamName{st.Account, st.Config.Name}
	if a.accounts != nil && !slices.Contains(a.accounts, st.Account) {
		return nil
	}
	if err := a.s.cfg.Account(st.Account); err != nil {
		base.Put(&a.left, st.Account, err.Error())
	}
	if _, isLeft := a.left[st.Account]; isLeft {
		return nil
	}
	cfg, refused := stream.CheckAlone(st.Config, stream.Limits{}, false)
	if refused != nil {
		a.lose(name, refused)
		return nil
	}
	best, unstored := a.choose(st)
	source := best.node
	create := &meta.StreamCreate{Account: st.Account, Created: st.Created.UnixNano(), Restore: true, Source: source, Preferred: source}
	switch {
	case unstored:
		return Stalled{fmt.Errorf("nats-server was killed, and the last messages of stream %s > %s are only in its logs. Start nats-server once more on all servers, and stop it with SIGTERM when the stream has a leader", st.Account, st.Config.Name)}
	case cfg.Storage == api.MemoryStorage: // a memory stream is empty after a restart
		create.Restore, create.Source, create.Preferred = false, 0, 0
	case source == 0:
		a.lose(name, errors.New("no server has its messages"))
		return nil
	default:
		create.Nodes = []base.NodeID{source}
	}
	for _, id := range st.Peers {
		if node := a.nodes[id]; node != 0 && !slices.Contains(create.Nodes, node) {
			create.Nodes = append(create.Nodes, node)
		}
	}
	if a.s.cfg.Cluster == "" {
		cfg.Replicas = 1
	}
	create.Nodes = create.Nodes[:min(len(create.Nodes), max(cfg.Replicas, 1))]
	create.Config, create.Cluster = base.JSON(cfg), a.s.cfg.Cluster
	create.RaftName = meta.RaftName(cfg.Replicas, cfg.Storage, rand.Text()[:8])
	a.cmd.Streams, a.names = append(a.cmd.Streams, create), append(a.names, name)
	return nil
}

func (a *assigner) lose(name streamName, why error) { a.report(name, "is lost: "+why.Error()) }

// report records that all or part of a stream is not taken over.
func (a *assigner) report(name streamName, what string) {
	a.lost = append(a.lost, fmt.Sprintf("stream %s > %s %s", name.Account, name.Stream, what))
}

func (a *assigner) name(node base.NodeID) string { return a.s.cfg.Node.NodeName(node) }
