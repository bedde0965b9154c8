package replica

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
)

// Abandoned describes the messages of a work queue that no consumer will deliver, except schedules.
type Abandoned struct {
	// Of has the messages by the name of the consumer whose filter matches them, and under "" those
	// that no filter matches.
	Of map[string]Pile
	// Unfinished means that the search has not reached the end of the stream yet.
	Unfinished bool
}

// Pile counts abandoned messages.
type Pile struct {
	Count   uint64
	More    bool                // there may be more
	GivenUp uint64              // how many of them have reached max_deliver
	Subject string              // of the first message
	Time    int64               // likewise, in Unix nanoseconds
	Config  *api.ConsumerConfig // of the consumer, if there is one
	Seqs    []uint64            // of all counted messages, in ascending order
}

// abandonedWatch lets the status and clients share one search.
type abandonedWatch struct {
	// turn has a value while a caller takes a step of the search. It is no mutex, because a step
	// waits for the disk and the log, and the status must not wait with it.
	turn   chan struct{}
	search abandonedSearch
	nextAt time.Duration // when the status takes its next step
	found  atomic.Pointer[Abandoned]
}

const (
	// abandonedPause is the time between two steps for the status.
	abandonedPause = 5 * time.Second
	// abandonedCountTime is how long a client's request for a count continues the search.
	abandonedCountTime = time.Second
)

// Abandoned returns the abandoned messages of a work queue, which the caller must not change. If a
// step of the search is due, it searches until the clock's elapsed time has reached until.
func (s *Stream) Abandoned(until time.Duration) Abandoned {
	w := &s.abandoned
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
		if now := s.env.Clock.Elapsed(); now >= w.nextAt && s.env.Disk.Err() == nil { // the status must not wait for a disk that hangs
			w.nextAt = now + abandonedPause
			s.ReportCorruption(s.searchAbandoned(until))
		}
	default:
	}
	return w.lastFound()
}

func (w *abandonedWatch) lastFound() Abandoned {
	if found := w.found.Load(); found != nil {
		return *found
	}
	return Abandoned{Unfinished: true}
}

// CountAbandoned counts the abandoned messages of a work queue: those of a consumer, or for ""
// those that no consumer's filter matches.
func (s *Stream) CountAbandoned(name string) (n api.AbandonedCount, err error) {
	if cfg := s.AppliedConfig(); cfg.Retention != api.WorkQueueRetention {
		return n, nil
	}
	w, until := &s.abandoned, s.env.Clock.Elapsed()+abandonedCountTime
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
	case <-s.env.Context.Done():
		return n, s.env.Context.Err()
	}
	if err := s.searchAbandoned(until); err != nil {
		return n, err
	}
	found := w.lastFound()
	return api.AbandonedCount{Abandoned: found.Of[name].Count, MoreAbandoned: found.Unfinished || found.Of[name].More}, nil
}

// listAbandoned returns a page of the messages that CountAbandoned counts.
func (s *Stream) listAbandoned(name string, from uint64, limit int) (*api.ConsumerPendingResponse, error) {
	doc := &api.ConsumerPendingResponse{Messages: []api.PendingMessage{}, Abandoned: true}
	if n, err := s.CountAbandoned(name); err != nil || n.Abandoned == 0 {
		return doc, err
	}
	seqs := s.abandoned.lastFound().Of[name].Seqs
	doc.Total = len(seqs)
	first, _ := slices.BinarySearch(seqs, from)
	size := 0
	for _, seq := range seqs[first:] {
		if len(doc.Messages) == limit || size > maxPageBytes {
			doc.Next = seq
			break
		}
		m, err := s.describePending(&runner.Whereabouts{Seq: seq, State: api.PendingAbandoned})
		if err != nil {
			return nil, err
		}
		doc.Messages, size = append(doc.Messages, m), size+len(base.JSON(m))
	}
	return doc, nil
}

// searchAbandoned takes a step of the search, and publishes the result. The caller has the turn.
func (s *Stream) searchAbandoned(until time.Duration) error {
	w, applied := &s.abandoned, s.group.Applied()
	u := &w.search
	if u.isComplete() && u.applied == applied {
		return nil
	}
	if err := u.findSuspects(s, until); err != nil {
		return err
	}
	found, err := s.judgeSuspects(u)
	if err == nil {
		u.applied = applied
		u.noteRoom()
		w.found.Store(found)
	}
	return err
}

// judgeSuspects counts the suspects that are abandoned now, and forgets those that have left the
// stream or have another worker.
func (s *Stream) judgeSuspects(u *abandonedSearch) (*Abandoned, error) {
	fates := make(map[uint64]groupstate.Fate, len(u.suspects))
	s.View(func(m *groupstate.Machine) {
		for seq, x := range u.suspects {
			fate, worker := m.FateOf(x.subject, seq)
			if readerOf(worker) != x.worker {
				u.forget(seq)
			} else if fate != groupstate.Awaited {
				fates[seq] = fate
			}
		}
	})
	if len(fates) > 0 {
		// The machine is ahead of the store until its entries are committed there. The store still
		// has the messages that those entries have acknowledged.
		ctx, cancel := context.WithTimeout(s.env.Context, syncTime)
		defer cancel()
		if err := s.group.WaitApplied(ctx, s.group.Committed()); err != nil {
			return nil, err
		}
	}
	found, store := &Abandoned{Unfinished: !u.isComplete()}, s.store.Reader()
	for _, seq := range slices.Sorted(maps.Keys(u.suspects)) {
		x := u.suspects[seq]
		isStored, err := store.Has(seq)
		if err != nil {
			return nil, err
		}
		if fate, isAbandoned := fates[seq]; !isStored {
			u.forget(seq)
		} else if isAbandoned {
			found.add(seq, x, fate, u.leftOut[x.worker])
		}
	}
	return found, nil
}

// add adds a message. Calls must come in the order of the stream.
func (a *Abandoned) add(seq uint64, x suspect, fate groupstate.Fate, more bool) {
	p := a.Of[x.worker.name]
	if p.Count == 0 {
		p.Subject, p.Time, p.Config = x.subject, x.time, x.worker.config
	}
	p.Count++
	p.Seqs = append(p.Seqs, seq)
	p.More = more || a.Unfinished
	if fate == groupstate.GivenUp {
		p.GivenUp++
	}
	base.Put(&a.Of, x.worker.name, p)
}
