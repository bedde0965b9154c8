package replica

import (
	"io"

	"weir/internal/base"
	"weir/internal/jetstream/members"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/store/msgstore"
)

// readStore is the read side of the store for runners. It passes errors to ReportCorruption, which
// may stop the replica.
type readStore struct {
	msgstore.Reader
	s *Stream
}

func (r readStore) Load(seq uint64, m *msg.Message, buf []byte) (bool, error) {
	ok, err := r.Reader.Load(seq, m, buf)
	r.s.ReportCorruption(err)
	return ok, err
}

func (r readStore) Next(from uint64, f subject.Filter, m *msg.Message, buf []byte) (bool, error) {
	ok, err := r.Reader.Next(from, f, m, buf)
	r.s.ReportCorruption(err)
	return ok, err
}

func (r readStore) ReadRun(from uint64, f subject.Filter, dst []msg.Message, buf []byte) ([]msg.Message, uint64, error) {
	run, left, err := r.Reader.ReadRun(from, f, dst, buf)
	r.s.ReportCorruption(err)
	return run, left, err
}

func (r readStore) ReadListed(seqs []uint64, dst []msg.Message, buf []byte) ([]msg.Message, error) {
	run, err := r.Reader.ReadListed(seqs, dst, buf)
	r.s.ReportCorruption(err)
	return run, err
}

func (r readStore) Lasts(from, upTo uint64, f subject.Filter, limit int) (seqs []uint64, n uint64, err error) {
	seqs, n, err = r.Reader.Lasts(from, upTo, f, limit)
	r.s.ReportCorruption(err)
	return seqs, n, err
}

// readSnapshot is a snapshot that is being sent to another replica. A leader that finds damage in
// its snapshot cannot fill the other replica. So it stops, or transfers leadership if the group
// cannot spare it.
type readSnapshot struct {
	*msgstore.Snapshot
	s *Stream
}

func (r readSnapshot) WriteTo(w io.Writer) (int64, error) {
	n, err := r.Snapshot.WriteTo(w)
	return n, r.check(err)
}

func (r readSnapshot) WriteRound(w io.Writer, request []byte, isOver func() bool) error {
	return r.check(r.Snapshot.WriteRound(w, request, isOver))
}

func (r readSnapshot) check(err error) error {
	r.s.ReportCorruption(err)
	if base.IsCorrupt(err) && !r.s.canSpare() {
		status := r.s.group.Status()
		if to := members.Heir(&status, r.s.Assignment().Replicas); to != 0 {
			_ = r.s.group.TransferLeader(to) // a failed transfer is repeated with the next snapshot
		}
	}
	return err
}

// ReportCorruption must be called with every error from reading the store. If the error says that
// data is damaged and the group can spare this replica, the replica stops, and the others fill a
// fresh one. Otherwise the replica continues with the data that is still readable.
func (s *Stream) ReportCorruption(err error) {
	if err == nil || !base.IsCorrupt(err) {
		return
	}
	s.env.Counters.Corruptions.Add(1)
	if !s.canSpare() {
		return
	}
	if s.env.Context.Err() != nil || !s.beginToStop(DamagedStore) {
		return
	}
	s.env.Spawn(func() { s.group.Fail(err) })
}
