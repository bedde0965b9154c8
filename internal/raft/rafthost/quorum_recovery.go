package rafthost

import (
	"fmt"

	"weir/internal/base"
	"weir/internal/raft/raftlog"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Inherit writes the log of the new replica to, which continues a memory group as its only member,
// from the log of the replica from on this node. The new replica's state machine must have the
// entries up to applied. Later entries of the old log count as committed, whether or not they were.
// Neither replica may be open, and the caller must know that no other replica of the group will
// ever vote again.
func (h *Host) Inherit(group base.GroupID, from base.ReplicaID, to base.Replica, applied uint64) error {
	old := h.o.MemLog.Group(group, from)
	if err := h.inherit(old, to, applied); err != nil {
		return fmt.Errorf("hand the log of replica %v of %v to %v: %w", from, group, to.ID, err)
	}
	return nil
}

func (h *Host) inherit(old *raftlog.Group, to base.Replica, applied uint64) error {
	if base, _ := old.Base(); base == bootstrapIndex {
		applied = max(applied, base) // the state machine never gets that entry
	}
	term, err := old.Term(applied)
	if err != nil {
		return err
	}
	last, err := old.LastIndex()
	if err != nil {
		return err
	}
	lastTerm, err := old.Term(last)
	if err != nil {
		return err
	}
	m := initialMembers([]base.Replica{to})
	m.index = applied
	b := raftlog.Batch{
		Group: old.ID(), Replica: to.ID, MustSync: true, Snapshot: snapshotMeta{applied, term, m}.mark(),
		HardState: &pb.HardState{Term: new(max(old.HardState().GetTerm(), lastTerm)), Vote: new(uint64(0)), Commit: new(applied)},
	}
	for next := applied + 1; ; {
		if next <= last {
			entries, err := old.Entries(next, last+1, maxMessageBytes)
			if err != nil {
				return err
			}
			next += uint64(len(entries))
			b.Entries = withoutMembers(entries)
		}
		if err := appendDurably(h.o.MemLog, b); err != nil || next > last {
			return err
		}
		b = raftlog.Batch{Group: old.ID(), Replica: to.ID, MustSync: true}
	}
}

// withoutMembers replaces changes of members by empty entries, because they concern the former
// group.
func withoutMembers(entries []*pb.Entry) []*pb.Entry {
	list := make([]*pb.Entry, len(entries))
	for i, e := range entries {
		list[i] = e
		if e.GetType() != pb.EntryNormal {
			list[i] = &pb.Entry{Term: e.Term, Index: e.Index, Type: pb.EntryNormal.Enum()}
		}
	}
	return list
}

// ForceSingleMember makes a replica of a file group the group's only member. last and term identify
// the last entry of its log when the replica stopped for good. All entries up to there count as
// committed, and the changes of members among them as applied. A second call changes nothing. The
// replica must not be open, and the caller must know that no other replica of the group will ever
// vote again.
func (h *Host) ForceSingleMember(group base.GroupID, r base.Replica, last, term uint64) error {
	log := h.o.FileLog.Group(group, r.ID)
	if t, err := log.Term(last); base.IsCorrupt(err) {
		return fmt.Errorf("log of %v: %w", group, err)
	} else if err != nil || t != term {
		return nil // the log has changed or was salvaged since
	}
	mark, err := log.ConfState()
	if err != nil {
		return fmt.Errorf("members of %v: %w", group, err)
	}
	if len(mark.Members) > 0 {
		known, err := decodeStored(mark.Members)
		if err != nil {
			return fmt.Errorf("members of %v: %w", group, err)
		}
		if known.members.index > last || known.members.index == last && known.members.onlyVoter(r.ID) {
			return nil
		}
	}
	m := initialMembers([]base.Replica{r})
	m.index = last
	if err := appendDurably(h.o.FileLog, stored{members: m}.batch(group, r.ID)); err != nil {
		return fmt.Errorf("have replica %v of %v go on alone: %w", r.ID, group, err)
	}
	return nil
}

// BeginAlone writes the log of the new replica r, which continues a file group as its only member.
// Its state machine must durably have a snapshot of the index applied.
func (h *Host) BeginAlone(group base.GroupID, r base.Replica, applied, term uint64) error {
	m := initialMembers([]base.Replica{r})
	m.index = applied
	return appendDurably(h.o.FileLog, raftlog.Batch{
		Group: group, Replica: r.ID, MustSync: true, Snapshot: snapshotMeta{applied, term, m}.mark(),
		HardState: &pb.HardState{Term: new(term), Vote: new(uint64(0)), Commit: new(applied)},
	})
}
