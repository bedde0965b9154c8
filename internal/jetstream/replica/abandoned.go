package replica

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// Abandoned describes the messages of a work queue that no consumer will deliver, except schedules.
type Abandoned struct {
	// Of has the messages by the name of the consumer whose filter matches them, and under "" those
	// that no filter matches.
	Of   map[string]Pile
	More bool // the search has ended early, so there may be more
}

// Pile counts abandoned messages.
type Pile struct {
	Count   uint64
	GivenUp uint64              // how many of them have reached max_deliver
	Subject string              // of the first message
	Time    int64               // likewise, in Unix nanoseconds
	Config  *api.ConsumerConfig // of the consumer, if there is one
}

// abandonedSearch goes round a stream in small steps, and stays at the first message that it finds.
// Finished messages leave a work queue, so that is usually at its front.
type abandonedSearch struct {
	mu     sync.Mutex
	from   uint64
	nextAt time.Duration
	found  Abandoned
}

const (
	abandonedStep  = 1000 // messages
	abandonedPause = 5 * time.Second
	// abandonedCount is how many messages a client's request for a count looks at.
	abandonedCount = 10_000
)

// Unmatched returns the messages that no consumer's filter matches. It has a search of its own, so
// that an older message of a consumer does not hide them.
func (s *Stream) Unmatched() Abandoned {
	return s.continueSearch(&s.unmatched, func(c *consumer.Consumer) bool { return c == nil })
}

// Abandoned returns the messages of the consumers, except those for which isIgnored is true.
func (s *Stream) Abandoned(isIgnored func(*api.ConsumerConfig) bool) Abandoned {
	return s.continueSearch(&s.abandoned, func(c *consumer.Consumer) bool { return c != nil && !isIgnored(c.Config) })
}

// continueSearch takes the next step if it is due, and returns the latest result, which the caller
// must not change.
func (s *Stream) continueSearch(u *abandonedSearch, isWanted func(*consumer.Consumer) bool) Abandoned {
	u.mu.Lock()
	now, from := s.env.Clock.Elapsed(), u.from
	if now >= u.nextAt && s.env.Disk.Err() == nil { // the status must not wait for a disk that hangs
		u.nextAt = now + abandonedPause
		u.mu.Unlock()
		if s.store.Reader().State().Msgs <= abandonedStep {
			from = 0
		}
		found, next, err := s.findAbandoned(from, abandonedStep, isWanted)
		s.ReportCorruption(err)
		u.mu.Lock()
		u.found, u.from = found, next
	}
	defer u.mu.Unlock()
	return u.found
}

// CountAbandoned counts the abandoned messages at the front of a work queue: those of a consumer,
// or for "" those that no consumer's filter matches.
func (s *Stream) CountAbandoned(name string) (n api.AbandonedCount, err error) {
	if cfg := s.AppliedConfig(); cfg.Retention != api.WorkQueueRetention {
		return n, nil
	}
	found, _, err := s.findAbandoned(0, abandonedCount, func(c *consumer.Consumer) bool { return c == nil && name == "" || c != nil && c.Name == name })
	n.Abandoned = found.Of[name].Count
	n.MoreAbandoned = found.More && n.Abandoned > 0
	return n, err
}

// candidate is a message that no consumer will deliver, unless it has been deleted meanwhile.
type candidate struct {
	seq     uint64
	subject string
	fate    groupstate.Fate
	config  *api.ConsumerConfig // nil if the fate is Unmatched
}

// findAbandoned looks at most messages from a sequence on. It counts those for whose consumer,
// which may be nil, isWanted is true. next is the first of them, or else where to continue.
func (s *Stream) findAbandoned(from uint64, most int, isWanted func(*consumer.Consumer) bool) (found Abandoned, next uint64, err error) {
	list, next, err := s.findCandidates(from, most, isWanted)
	found.More = next != 0
	if err != nil || len(list) == 0 {
		return found, next, err
	}
	// The machine is ahead of the store until its entries are committed there. The store still has
	// the messages that those entries have acknowledged.
	ctx, cancel := context.WithTimeout(s.env.Context, syncTime)
	defer cancel()
	if err := s.group.WaitApplied(ctx, s.group.Committed()); err != nil {
		return found, from, err
	}
	store, hasSchedules := s.store.Reader(), s.Assignment().Config.AllowMsgSchedules
	first, read, buf := uint64(0), 0, make([]byte, 4<<10)
	for _, c := range list {
		if read > mostScheduleBytes {
			next, found.More = c.seq, true
			break
		}
		var m msg.Message
		ok, err := store.Has(c.seq)
		if ok && (hasSchedules || found.Of[c.consumer()].Count == 0) {
			ok, err = store.Load(c.seq, &m, buf)
			read += len(m.Header) + len(m.Data)
		}
		if err != nil {
			return found, from, err
		}
		if ok && !(hasSchedules && stream.IsSchedule(m.Header)) {
			first = cmp.Or(first, c.seq)
			found.add(c, m.Time)
		}
	}
	return found, cmp.Or(first, next), nil
}

func (a *Abandoned) add(c candidate, stored int64) {
	p := a.Of[c.consumer()]
	if p.Count == 0 {
		p.Subject, p.Time, p.Config = c.subject, stored, c.config
	}
	p.Count++
	if c.fate == groupstate.GivenUp {
		p.GivenUp++
	}
	base.Put(&a.Of, c.consumer(), p)
}

func (c candidate) consumer() string {
	if c.config == nil {
		return ""
	}
	return c.config.Name
}

// findCandidates asks the machine for the fates of messages. next is 0 at the end of the stream.
func (s *Stream) findCandidates(from uint64, most int, isWanted func(*consumer.Consumer) bool) (list []candidate, next uint64, err error) {
	var stored []candidate
	err = s.store.Reader().SkipWhile(from, func(seq uint64, literal string) bool {
		if len(stored) == most {
			next = seq
			return false
		}
		stored = append(stored, candidate{seq: seq, subject: strings.Clone(literal)})
		return true
	})
	for some := range slices.Chunk(stored, abandonedStep) {
		s.View(func(m *groupstate.Machine) {
			for _, c := range some {
				fate, worker := m.FateOf(c.subject, c.seq)
				if fate == groupstate.Awaited || !isWanted(worker) {
					continue
				}
				c.fate = fate
				if worker != nil {
					c.config = worker.Config
				}
				list = append(list, c)
			}
		})
	}
	return list, next, err
}
