package replica

import (
	"maps"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// abandonedSearch finds the suspects of a work queue: the messages that no worker will deliver,
// except schedules. Some of them only wait for a mirror or source; judgeSuspects sorts those out.
//
// The search looks at each message once, and then follows the end of the stream. So neither delayed
// jobs nor a backlog hide anything, and they cost nothing more while they stay. One look is enough,
// because a consumer stops waiting for a message that stays in only two ways. Either it gives the
// message up, and lists it. Or it is changed, reset or deleted, which begins another round through
// the stream.
type abandonedSearch struct {
	next    uint64 // the first sequence that this round has not looked at
	isAtEnd bool   // the last step has reached the end of the stream
	// hasUnread means that the last step has not read all messages that were given up.
	hasUnread bool
	// again means that another round is due. It waits for the end of this one, so that frequent
	// changes do not keep the search at the front of the stream.
	again   bool
	readers map[reader]bool // all consumers, as of the last step
	applied uint64          // the applied index before the last step

	suspects map[uint64]suspect // by sequence
	counts   map[reader]int     // of the suspects
	leftOut  map[reader]bool    // the workers with suspects for which this round had no room
}

// reader identifies a consumer between two changes or resets. It is zero for no consumer.
type reader struct {
	name   string
	config *api.ConsumerConfig
	epoch  uint64
}

func readerOf(c *consumer.Consumer) reader {
	if c == nil {
		return reader{}
	}
	return reader{c.Name, c.Config, c.Epoch}
}

type suspect struct {
	subject string
	time    int64 // when it was stored, in Unix nanoseconds
	worker  reader
}

const (
	// abandonedChunk is how many messages the search judges under one lock.
	abandonedChunk = 1000
	// mostSuspects bounds the memory of a search. Beyond it, each worker still gets fewSuspects, so
	// that the jobs of one worker do not hide those of another.
	mostSuspects, fewSuspects = 10_000, 10
)

// candidate is a message that the search has not read yet. It is a suspect unless it is a schedule,
// or waits for the turn of a key that is in its header.
type candidate struct {
	seq         uint64
	worker      reader
	keyInHeader bool
}

// findSuspects continues the search until the clock's elapsed time has reached until. It always
// makes some progress.
func (u *abandonedSearch) findSuspects(s *Stream, until time.Duration) error {
	givenUp := u.noteConsumers(s)
	wentBack := u.next > s.store.Reader().State().LastSeq+1
	if wentBack || (u.again && u.isAtEnd) {
		u.next, u.again, u.leftOut = 0, false, nil
	}
	unread, err := u.read(s, givenUp)
	for u.isAtEnd = false; err == nil; {
		err = u.lookAtChunk(s)
		if u.isAtEnd || s.env.Clock.Elapsed() >= until {
			break
		}
	}
	u.hasUnread = unread != 0
	return err
}

// noteConsumers notices changes of the consumers. It returns the messages that they have given up,
// and that are no suspects yet.
func (u *abandonedSearch) noteConsumers(s *Stream) (givenUp []candidate) {
	readers := make(map[reader]bool, len(u.readers))
	s.View(func(m *groupstate.Machine) {
		for c := range m.Consumers() {
			readers[readerOf(c)] = true
			// The last one may not fit, which marks the worker as left out.
			for _, seq := range c.FirstAbandoned(max(mostSuspects-len(givenUp), fewSuspects) + 1) {
				givenUp = append(givenUp, candidate{seq: seq, worker: readerOf(c)})
			}
		}
		if maps.Equal(readers, u.readers) {
			return
		}
		u.readers, u.again = readers, u.next > 0
		for seq, x := range u.suspects {
			if _, worker := m.FateOf(x.subject, seq); readerOf(worker) != x.worker {
				u.forget(seq)
			}
		}
	})
	return slices.DeleteFunc(givenUp, func(c candidate) bool {
		_, isKnown := u.suspects[c.seq]
		return isKnown
	})
}

// lookAtChunk looks at the next messages of the round.
func (u *abandonedSearch) lookAtChunk(s *Stream) error {
	var seqs []uint64
	var subjects []string
	err := s.store.Reader().SkipWhile(u.next, func(seq uint64, literal string) bool {
		seqs, subjects = append(seqs, seq), append(subjects, strings.Clone(literal))
		return len(seqs) < abandonedChunk
	})
	if err != nil {
		return err
	}
	var list []candidate
	s.View(func(m *groupstate.Machine) {
		for i, seq := range seqs {
			if may, worker := m.MayBeAbandoned(subjects[i], seq); may {
				list = append(list, candidate{seq, readerOf(worker), worker != nil && worker.HasKeys() && worker.Options.HasKeyInHeader()})
			}
		}
	})
	unread, err := u.read(s, list)
	switch {
	case err != nil:
		return err
	case unread != 0:
		u.next = unread
	case len(seqs) > 0:
		u.next = seqs[len(seqs)-1] + 1
	}
	u.isAtEnd = unread == 0 && len(seqs) < abandonedChunk
	return nil
}

// read adds the suspects among some candidates. It stops after mostScheduleBytes, and then returns
// the first sequence that it has not read.
func (u *abandonedSearch) read(s *Stream, list []candidate) (unread uint64, err error) {
	if len(list) == 0 {
		return 0, nil
	}
	store, hasSchedules := s.store.Reader(), s.Assignment().Config.AllowMsgSchedules
	var m msg.Message
	bytes, buf := 0, make([]byte, 64<<10)
	for _, c := range list {
		if x, isKnown := u.suspects[c.seq]; isKnown && x.worker == c.worker {
			continue
		}
		if len(u.suspects) >= mostSuspects && u.counts[c.worker] >= fewSuspects {
			base.Put(&u.leftOut, c.worker, true)
			continue
		}
		if bytes > mostScheduleBytes {
			return c.seq, nil
		}
		isStored, err := store.Load(c.seq, &m, buf)
		if err != nil {
			return 0, err
		}
		bytes += len(m.Header) + len(m.Data)
		if !isStored || (hasSchedules && stream.IsSchedule(m.Header)) || (c.keyInHeader && s.waitsForTurn(c.worker.name, &m)) {
			continue
		}
		u.forget(c.seq)
		base.Put(&u.suspects, c.seq, suspect{strings.Clone(m.Subject), m.Time, c.worker})
		base.Put(&u.counts, c.worker, u.counts[c.worker]+1)
	}
	return 0, nil
}

// waitsForTurn reports whether a consumer has passed over a message, and will return to it.
func (s *Stream) waitsForTurn(name string, m *msg.Message) (waits bool) {
	s.View(func(machine *groupstate.Machine) {
		c := machine.Consumer(name)
		waits = c != nil && c.MayWait(m.Seq) && c.Waits(m.Seq, c.Options.KeyOf(m.Subject, m.Header))
	})
	return waits
}

func (u *abandonedSearch) forget(seq uint64) {
	x, isKnown := u.suspects[seq]
	if !isKnown {
		return
	}
	delete(u.suspects, seq)
	u.counts[x.worker]--
	if u.counts[x.worker] == 0 {
		delete(u.counts, x.worker)
	}
}

// noteRoom asks for another round if there is room again for suspects that were left out. It waits
// for much room, so that a queue whose suspects come and go is not searched all the time.
func (u *abandonedSearch) noteRoom() {
	for worker := range u.leftOut {
		u.again = u.again || u.counts[worker] == 0 || len(u.suspects) < mostSuspects/2
	}
}

// isComplete reports whether another step would find nothing new in an unchanged stream.
func (u *abandonedSearch) isComplete() bool { return u.isAtEnd && !u.again && !u.hasUnread }
