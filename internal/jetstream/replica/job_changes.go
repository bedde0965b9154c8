package replica

import (
	"context"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
	"weir/internal/store/msgstore"
)

// This file has what package jobs needs of a replica, beside its store and its proposals.

// Inspect calls read with the state machine and its store at the same entry. No entry is applied
// meanwhile, so read must be short.
func (s *Stream) Inspect(read func(*groupstate.Machine)) error {
	s.applying.Lock()
	defer s.applying.Unlock()
	if s.store.IsClosed() {
		return msgstore.ErrClosed
	}
	read(s.machine)
	return nil
}

// Now returns the time for a command. ok is false while this server doubts its clock.
func (s *Stream) Now() (now time.Time, ok bool) {
	return s.env.Clocks.Stamping().Now(), !s.env.Clocks.InDoubt()
}

// CountRefusal counts a message that was refused as the ingest counts its own, for the status.
func (s *Stream) CountRefusal(e *apierr.Error) { s.ingest.CountRefusal(e) }

// Whereabouts asks the runner of a consumer about pending messages. It returns nil if the consumer
// does not run on this node.
func (s *Stream) Whereabouts(ctx context.Context, name string, seqs []uint64) map[uint64]api.PendingMessage {
	run := s.Runner(name)
	if run == nil || len(seqs) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, syncTime)
	defer cancel()
	list, _ := run.Find(ctx, seqs) // a runner that has ended knows none
	found := make(map[uint64]api.PendingMessage, len(list))
	for i := range list {
		found[list[i].Seq] = s.pendingMessage(&list[i])
	}
	return found
}

// jobWatch tells those who wait for jobs that a ChangeJob or a publish has ended one.
type jobWatch struct {
	mu    sync.Mutex
	bySeq map[uint64][]chan struct{}
}

// WatchJob wakes ended when a job is ended by a ChangeJob, or with its result or dead letter. Other
// ends, such as a purge, are not reported. The caller must call stop.
func (s *Stream) WatchJob(seq uint64, ended chan struct{}) (stop func()) {
	w := &s.jobWatch
	w.mu.Lock()
	defer w.mu.Unlock()
	base.Put(&w.bySeq, seq, append(w.bySeq[seq], ended))
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.bySeq[seq] = slices.DeleteFunc(w.bySeq[seq], func(c chan struct{}) bool { return c == ended })
		if len(w.bySeq[seq]) == 0 {
			delete(w.bySeq, seq)
		}
	}
}

func (w *jobWatch) tell(seq uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, ended := range w.bySeq[seq] {
		base.Wake(ended)
	}
}

// reportLeft tells the runners of the messages that the entries have taken from them. It comes
// before the commits of their deltas, so that no delivery of such a message passes the gate.
func (s *Stream) reportLeft(a *applyResult) {
	for _, l := range a.lost {
		switch r := s.runners.get(l.Consumer.ID); {
		case r == nil:
		case l.GivenUp:
			r.GivenUp(l.Seq)
		default:
			r.Gone(l.Seq)
		}
	}
	for _, job := range a.blocking { // its runner still waits, so only its worker has to hear of it
		if r := s.runners.get(job.Consumer.ID); r != nil {
			s.env.Events.RunnerEvent(s, r.Identity(), runner.Deleted(job.Seq, job.ConsumerSeq, uint64(job.Deliveries)))
		}
	}
	for _, job := range a.ended {
		if r := s.runners.get(job.AckedFor); r != nil {
			r.Finished(job.Seq)
		}
		s.jobWatch.tell(job.Seq)
	}
	for _, x := range a.settled {
		if x.Stored {
			s.jobWatch.tell(x.Seq)
		}
	}
	if a.outgoing && s.Leads() {
		s.env.Events.OutboxFilled(s)
	}
}
