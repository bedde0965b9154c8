package jetstream

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"

	"weir/internal/base"
	"weir/internal/jetstream/metagroup"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
	"weir/internal/raft/raftlog"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
	"weir/internal/store/storedir"
)

// OpenMeta opens the meta replica of a standalone server. If the meta group has no other member,
// OpenMeta continues despite a damaged log, and adds streams that are in the store but unknown to
// the group.
func (s *salvager) OpenMeta(g *metagroup.Replica, as *storedir.Membership) error {
	alone := s.isAlone(g, as)
	err := g.Open(as)
	if base.IsCorrupt(err) && alone {
		err = s.openSalvaged(g, as, err)
	}
	if err == nil && alone && len(g.Group().Status().Voters) == 1 {
		err = s.recoverStreams(g)
	}
	return err
}

// isAlone reports whether this node is the only member of the meta group, according to the last
// checkpoint.
func (s *salvager) isAlone(g *metagroup.Replica, as *storedir.Membership) bool {
	known := as.Initial
	g.View(func(m *meta.State) {
		if m.ClusterID() != "" {
			known = m.MetaReplicas()
		}
	})
	return len(known) == 1 && known[0] == base.Replica{ID: g.ID(), Node: s.Node}
}

// openSalvaged opens the meta group although its log is damaged. why describes the damage.
func (s *salvager) openSalvaged(g *metagroup.Replica, as *storedir.Membership, why error) error {
	left, err := s.group(base.MetaGroup, g.ID(), func(rafthost.Salvaged) []byte { return nil })
	if err != nil {
		return errors.Join(why, err)
	}
	if err := g.Open(as); err != nil {
		return err
	}
	if left.Whole {
		s.Logger.Warnf("JetStream: the log of the list of streams was damaged, nothing of it is lost: %v", why)
		return nil
	}
	s.Logger.Errorf("JetStream continues without the end of the log of its list of streams, which is damaged. "+
		"Every change of streams after that is lost%s: %v", atLeast(left.Lost), why)
	return nil
}

// recoverStreams repairs a standalone server's list of streams from the replicas in its store. It
// adds the streams whose creation the list has lost, and removes those whose deletion it has lost.
// Without that, a new stream would get the group ID of a stored stream. recoverStreams runs before
// any client sees the list, and does nothing if the list is intact.
func (s *salvager) recoverStreams(g *metagroup.Replica) error {
	if err := g.Group().WaitApplied(s.Context, g.Replayed()); err != nil {
		return fmt.Errorf("open meta group: %w", err)
	}
	deleted, unknown := s.compareStored(g)
	if len(deleted)+len(unknown) == 0 {
		return nil
	}
	err := g.Group().AwaitCommitted(s.Context)
	for _, a := range deleted {
		if err == nil {
			_, err = s.recover(g, &meta.StreamDelete{Account: a.Account, Name: a.Name, Group: a.Group})
		}
	}
	for _, id := range unknown {
		if err == nil {
			err = s.recoverStream(g, id)
		}
	}
	if err != nil {
		return errors.Join(fmt.Errorf("the list of streams has lost some whose messages are in %s: %w", s.Dir, err), s.Host.Close(base.MetaGroup))
	}
	return nil
}

// compareStored returns the listed streams whose replicas were removed, and the stored replicas
// that the list does not know.
func (s *salvager) compareStored(g *metagroup.Replica) (deleted []*meta.Assignment, unknown []msgstore.StoreID) {
	stored := s.DB.Stores()
	for _, i := range s.Log.Groups() {
		stored = append(stored, msgstore.StoreID{Group: i.Group, Replica: i.Replica})
	}
	g.View(func(m *meta.State) {
		for _, id := range stored {
			if !m.Knows(id.Group) {
				unknown = append(unknown, id)
			}
		}
		m.All(func(a *meta.Assignment) bool {
			r, _, here := a.ReplicaOn(s.Node)
			if here && a.Storage() != api.MemoryStorage && errors.Is(s.Log.Group(a.Group, r.ID).Err(), raftlog.ErrRemoved) {
				deleted = append(deleted, a)
			}
			return true
		})
	})
	slices.SortFunc(unknown, func(a, b msgstore.StoreID) int {
		return cmp.Or(cmp.Compare(a.Group, b.Group), cmp.Compare(a.Replica, b.Replica))
	})
	return deleted, slices.Compact(unknown)
}

// recover proposes a command to the meta group, which this node leads, and waits for the result.
func (s *salvager) recover(g *metagroup.Replica, c meta.Body) (meta.Result, error) {
	r, err := g.Propose(s.Context, c)
	if err == nil && r.Err != nil {
		err = r.Err
	}
	return r, err
}

// recoverStream puts the stream of a stored replica back into the list. If the replica has no
// configuration yet, the stream is added and deleted again.
func (s *salvager) recoverStream(g *metagroup.Replica, id msgstore.StoreID) error {
	cfg, account, err := s.storedConfig(id)
	if err != nil {
		return fmt.Errorf("read the configuration of %v: %w", id.Group, err)
	}
	made := cfg != nil
	if !made {
		cfg = &api.StreamConfig{Name: "lost-" + id.Group.String()}
	} else if account = cmp.Or(account, s.onlyAccount()); account == "" {
		return fmt.Errorf("the account of stream %s is not known", cfg.Name)
	}
	r, err := s.recover(g, &meta.StreamCreate{
		Account: account, Config: base.JSON(cfg), RaftName: meta.RaftName(1, cfg.Storage, rand.Text()[:8]), Nodes: []base.NodeID{s.Node},
		Found: &meta.FoundReplica{Group: id.Group, Replica: id.Replica},
	})
	if err == nil && r.Existing {
		err = errors.New("there is another one of its name")
	}
	if err != nil {
		return fmt.Errorf("stream %s > %s: %w", account, cfg.Name, err)
	}
	if !made {
		_, err = s.recover(g, &meta.StreamDelete{Account: account, Name: cfg.Name, Group: id.Group})
		return err
	}
	s.Logger.Warnf("JetStream stream %s > %s was missing in the list of streams and was added again", account, cfg.Name)
	return nil
}

// storedConfig returns a stream's configuration from its store and log, or nil if the stream was
// not initialised yet.
func (s *salvager) storedConfig(id msgstore.StoreID) (cfg *api.StreamConfig, account string, err error) {
	if slices.Contains(s.DB.Stores(), id) {
		store, err := s.DB.Store(id.Group, id.Replica)
		if err != nil {
			return nil, "", err
		}
		m, err := groupstate.New(store, id.Replica)
		if err != nil {
			return nil, "", err
		}
		if m.Exists() {
			cfg = m.Stream().Config()
		}
	}
	made, account, err := s.loggedConfig(id)
	return cmp.Or(made, cfg), account, err
}

// loggedConfig returns the last configuration in a stream's log, and the account if the log names
// it.
func (s *salvager) loggedConfig(id msgstore.StoreID) (cfg *api.StreamConfig, account string, err error) {
	log := s.Log.Group(id.Group, id.Replica)
	if base.IsCorrupt(log.Err()) {
		left, err := s.Stream(id.Group, id.Replica)
		if errors.Is(err, rafthost.ErrNothingLeft) {
			return nil, "", nil
		}
		if err != nil {
			return nil, "", err
		}
		if !left.Whole {
			s.Logger.Errorf("JetStream: the end of the log of %v is damaged and lost%s", id.Group, atLeast(left.Lost))
		}
	}
	first, err := log.FirstIndex()
	if err != nil {
		return nil, "", err
	}
	last, err := log.LastIndex()
	for err == nil && first <= last {
		entries, readErr := log.Entries(first, last+1, 1<<20)
		if errors.Is(readErr, raftlog.ErrCompacted) { // the entry's messages were deleted
			first++
			continue
		}
		if readErr != nil {
			return nil, "", readErr
		}
		for _, e := range entries {
			first++
			if len(e.Data) == 0 || e.GetType() != 0 {
				continue
			}
			made, in, err := groupstate.Configured(e.Data)
			if err != nil {
				return nil, "", err
			}
			cfg, account = cmp.Or(made, cfg), cmp.Or(in, account)
		}
	}
	return cfg, account, err
}

// onlyAccount returns the name of the account with JetStream if there is exactly one, and ""
// otherwise.
func (s *salvager) onlyAccount() (name string) {
	for _, acc := range s.Accounts.Accounts() {
		if acc.JetStream() == nil || acc.IsSystem() {
			continue
		}
		if name != "" {
			return ""
		}
		name = acc.Name()
	}
	return name
}
