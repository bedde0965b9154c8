package export

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/stores"
	"weir/internal/raft/rafthost"
	"weir/internal/raft/raftlog"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
	"weir/internal/store/storedir"
)

// store is an open store whose groups do not run.
type store struct {
	*stores.Stores
	host *rafthost.Host // reads and repairs logs, and is never started
}

// anyNode stands for the store's node, whose identity matters only to other nodes.
const anyNode base.NodeID = 1

// idle takes the place of a node's replicas and links. Stores that make no checkpoints call only
// Damaged, and a host without groups sends nothing.
type idle struct {
	stores.Replicas
	rafthost.Transport
}

// Damaged does nothing, because the export reads every message and finds the damage itself.
func (idle) Damaged(msgstore.StoreID, error) {}

func openStore(overlay vfs.FS, cfg *Config) (*store, error) {
	files, err := storedir.Decrypted(overlay, cfg.Store, cfg.Encryption, base.NopLogger{})
	if err != nil {
		return nil, err
	}
	all, err := stores.Open(stores.Config{
		Tasks: base.NewTasks(context.Background(), cfg.Clock), FS: files, Dir: cfg.Store, Logger: base.NopLogger{},
		Identity: new(storedir.Identity), Replicas: idle{},
	})
	if err != nil {
		return nil, err
	}
	all.FileLog.StopWaiting() // a full disk ends the export
	all.FileDB.PassOverDamagedHeads()
	host, err := rafthost.New(rafthost.Options{Node: anyNode, FileLog: all.FileLog, MemLog: all.MemLog, Transport: idle{}, Clock: cfg.Clock, Logger: base.NopLogger{}})
	if err != nil {
		return nil, errors.Join(err, all.Close())
	}
	return &store{all, host}, nil
}

// repairLog makes the intact entries after applied readable if a replica's log is damaged. It
// returns the damage if entries may be lost.
func (s *store) repairLog(id msgstore.StoreID, applied uint64) error {
	damage := s.FileLog.Group(id.Group, id.Replica).Err()
	if damage == nil {
		return nil
	}
	left, err := s.host.Salvage(id.Group, base.Replica{ID: id.Replica, Node: anyNode}, applied, func(rafthost.Salvaged) []byte { return nil })
	if err == nil && left.Whole {
		return nil
	}
	return damage
}

// metaState returns the meta state at the end of its log. With an error, it returns as much of the
// state as could be read.
func (s *store) metaState() (*meta.State, error) {
	newest := msgstore.StoreID{Group: base.MetaGroup}
	for _, id := range s.Replicas(false) {
		if id.Group == base.MetaGroup {
			newest = id
		}
	}
	stored, err := s.FileDB.Store(newest.Group, newest.Replica)
	if err != nil {
		return meta.New(), err
	}
	state, err := metagroup.Stored(stored)
	if err != nil {
		return meta.New(), err
	}
	damage := s.repairLog(newest, state.Applied())
	return state, cmp.Or(damage, replay(state, s.FileLog.Group(newest.Group, newest.Replica)))
}

func replay(state *meta.State, log *raftlog.Group) error {
	last, err := log.LastIndex()
	if err != nil {
		return err
	}
	for next := max(state.Applied(), 1) + 1; next <= last; { // the entry at 1 is in no log
		entries, err := log.Entries(next, last+1, 1<<20)
		if err != nil {
			return err
		}
		for _, e := range entries {
			next++
			if len(e.Data) == 0 || e.GetType() != 0 {
				state.Skip(e.GetIndex())
				continue
			}
			cmd, err := meta.Decode(e.Data)
			if err != nil {
				return err
			}
			state.Apply(e.GetIndex(), cmd)
		}
	}
	return nil
}

// loadAll returns the replicas that have a stream or cannot be read, oldest first.
func (s *store) loadAll(ctx context.Context, state *meta.State) (list []*streamCopy) {
	for _, id := range s.Replicas(false) {
		if id.Group == base.MetaGroup || errors.Is(s.FileLog.Group(id.Group, id.Replica).Err(), raftlog.ErrRemoved) {
			continue
		}
		c := s.identify(id, state)
		c.stored, c.Err = replica.OpenStored(ctx, s.FileLog, s.FileDB, id)
		if c.Err != nil || s.complete(ctx, c) {
			list = append(list, c)
		}
	}
	return list
}

// identify finds the stream of a replica. The label of its log counts first, because a meta group
// that was set back gives a group's id to another stream.
func (s *store) identify(id msgstore.StoreID, state *meta.State) *streamCopy {
	c := &streamCopy{id: id, Result: Result{Account: "unknown", Stream: id.Group.String()}}
	label, _ := s.host.Origin(id.Group, id.Replica)
	var owner replica.Owner
	labelled := json.Unmarshal([]byte(label), &owner) == nil
	if a := state.ByGroup(id.Group); a != nil && (!labelled || owner.Account == a.Account && owner.Name == a.Name) {
		c.Account, c.Stream, c.assignment = a.Account, a.Name, a
	} else if labelled {
		c.Account, c.Stream = owner.Account, owner.Name
	}
	return c
}

// complete applies the log of a replica. It returns false if the replica was still being filled.
func (s *store) complete(ctx context.Context, c *streamCopy) bool {
	damage := s.repairLog(c.id, c.stored.Store.Applied())
	damage = cmp.Or(damage, c.stored.ApplyAll(ctx))
	m := c.stored.Machine
	if !m.Exists() || m.Stream().Loading() || diskwatch.LacksRoom(damage) {
		c.Err = damage
		return damage != nil
	}
	c.Stream = m.Stream().Config().Name
	if damage != nil {
		c.Damaged = true
		c.Notes = append(c.Notes, fmt.Sprintf("Its last changes are missing, because the end of its log cannot be applied: %v", damage))
	}
	return true
}
