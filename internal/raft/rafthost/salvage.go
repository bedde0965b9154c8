package rafthost

import (
	"errors"
	"fmt"
	"slices"

	"weir/internal/base"
	"weir/internal/raft/raftlog"

	pb "go.etcd.io/raft/v3/raftpb"
)

// Salvaged describes the state with which a group continues after its only voter's log has lost
// data.
type Salvaged struct {
	// Last is the index of the last entry that is left, in the state machine or the log.
	Last uint64
	// Lost is how many entries are known to have followed Last. Whole means that certainly none
	// followed.
	Lost  uint64
	Whole bool
}

// ErrNothingLeft is returned by Salvage if neither the machine nor the log has usable state.
var ErrNothingLeft = errors.New("neither log nor store have anything of it to go on from")

var errIntact = errors.New("its log is not damaged")

// Salvage lets a replica of a file group continue although its log is damaged or does not fit its
// state machine. The replica continues from the state machine, which is durable at applied, and
// from the readable entries after that index. It becomes the group's only member, in a term above
// all former ones. It must not be open. The caller must know that it was the only voter and that no
// other replica of the group will return, because another replica might hold different entries at
// the lost indexes.
//
// If entries are lost, end returns the data of an entry to append after the remaining ones, or nil.
// After a crash, the log is either unchanged or completely salvaged.
func (h *Host) Salvage(group base.GroupID, r base.Replica, applied uint64, end func(Salvaged) []byte) (left Salvaged, err error) {
	log := h.o.FileLog.Group(group, r.ID)
	if base.IsCorrupt(log.Err()) {
		left, err = h.repair(log, r, applied, end)
	} else {
		left, err = h.restartLog(log, r, applied, end)
	}
	if err != nil {
		return left, fmt.Errorf("salvage replica %v of %v: %w", r.ID, group, err)
	}
	return left, nil
}

// restartLog restarts an intact log that does not fit the state machine, after the machine's
// applied index.
func (h *Host) restartLog(log *raftlog.Group, r base.Replica, applied uint64, end func(Salvaged) []byte) (left Salvaged, err error) {
	hard := log.HardState()
	fault := checkFit(log, hard.GetCommit(), applied)
	if !base.IsCorrupt(fault) {
		return left, errors.Join(errIntact, fault)
	}
	last, err := log.LastIndex()
	if err != nil {
		return left, err
	}
	term, err := log.Term(last)
	if err != nil {
		return left, err
	}
	if applied == 0 {
		return left, ErrNothingLeft
	}
	left = Salvaged{Last: applied, Lost: max(last, hard.GetCommit(), applied) - applied}
	to := h.aloneAt(r, applied, max(term, hard.GetTerm()), end(left))
	return left, appendDurably(h.o.FileLog, raftlog.Batch{
		Group: log.ID(), Replica: r.ID, MustSync: true, HardState: to.HardState, ConfState: &to.Conf,
		Snapshot: &raftlog.SnapshotMark{Index: applied, Term: to.HardState.GetTerm()}, Entries: to.Entries,
	})
}

// repair rewrites a damaged log with the readable entries after applied.
func (h *Host) repair(log *raftlog.Group, r base.Replica, applied uint64, end func(Salvaged) []byte) (left Salvaged, err error) {
	stretches, err := log.Stretches()
	if err != nil {
		return left, err
	}
	left.Last = applied
	known, term, found := applied, uint64(0), false
	for _, s := range slices.Backward(stretches) {
		known, term = max(known, s.Last, s.HardState.GetCommit()), max(term, s.Term)
		from := applied
		if s.Base == bootstrapIndex {
			from = max(applied, bootstrapIndex) // the state machine never gets that entry
		}
		if found || s.Last == 0 || from < s.Base || from > s.Last {
			continue
		}
		found, applied = true, from
		left.Last, err = lastCommitted(&s, r.ID, from)
		if err != nil {
			return left, err
		}
		left.Whole = s.ToEnd
	}
	if !found && applied == 0 {
		return left, ErrNothingLeft
	}
	left.Lost = known - left.Last
	var last []byte
	if !left.Whole {
		last = end(left)
	}
	to := h.aloneAt(r, left.Last, term, last)
	to.Base = applied
	return left, log.Repair(to)
}

// lastCommitted returns the last entry of a stretch that is known to be committed. All entries are
// if nothing is missing after the stretch, or if the replica was the only voter by then. Otherwise
// the missing part of the log may have replaced some of them.
func lastCommitted(s *raftlog.Stretch, id base.ReplicaID, applied uint64) (uint64, error) {
	if s.ToEnd {
		return s.Last, nil
	}
	if len(s.Conf.Members) > 0 {
		known, err := decodeStored(s.Conf.Members)
		if err != nil {
			return 0, err
		}
		if known.members.onlyVoter(id) {
			return s.Last, nil
		}
	}
	return max(applied, min(s.Last, s.HardState.GetCommit())), nil
}

// aloneAt describes a log with r as its only member. The log ends at last, followed by an entry
// with data unless that is nil. The lost part of the log may have had higher terms than the highest
// known one. So the new term is at least the Unix time in seconds, which no real term reaches.
func (h *Host) aloneAt(r base.Replica, last, term uint64, data []byte) raftlog.Repair {
	m := initialMembers([]base.Replica{r})
	m.index = last
	term = max(term+1, uint64(max(0, h.o.Clock.Now().Unix())))
	var entries []*pb.Entry
	if data != nil {
		entries = []*pb.Entry{{Index: new(last + 1), Term: new(term), Type: pb.EntryNormal.Enum(), Data: data}}
	}
	return raftlog.Repair{
		Base: last, Last: last, Entries: entries,
		HardState: &pb.HardState{Term: new(term), Vote: new(uint64(0)), Commit: new(last)},
		Conf:      raftlog.ConfMark{Index: last, ConfState: m.state, Members: stored{members: m}.encode()},
	}
}
