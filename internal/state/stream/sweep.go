package stream

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash"
	"unicode/utf8"

	"weir/internal/base"
	"weir/internal/state/msg"
)

// Now is the result of NextExpiry while a removal is in progress. It asks for an immediate Expire,
// so that Sweep continues.
const Now = 1

// stepMost is the default of Stream.StepMost.
const stepMost = 4096

// readMost limits the bytes of messages that one entry reads. The last message may exceed the
// limit.
const readMost = 8 << 20

// maxSweeps limits how many purges can be in progress at once.
const maxSweeps = 64

// sweep is a removal or inspection of more messages than one entry may touch. Its set of messages
// is fixed when it begins, so later messages stay. Each call of Sweep continues the oldest sweep.
type sweep struct {
	number uint64
	// Filter selects the subjects. "" means all.
	Filter subjectText `json:"filter,omitempty"`
	// Below limits the sweep to messages with a lower sequence.
	Below uint64 `json:"below"`
	// Limit means that the newest max_msgs_per_subject messages of each subject stay.
	Limit bool `json:"limit,omitempty"`
	// SparesHeld is as in PurgeRequest.
	SparesHeld bool `json:"spares_held,omitempty"`
	// Lifetimes and Schedules mean that the sweep removes nothing, and starts the messages' TTLs or
	// schedules instead.
	Lifetimes bool `json:"lifetimes,omitempty"`
	Schedules bool `json:"schedules,omitempty"`
	// From is the first subject, and Next the first sequence, that is not done yet.
	From subjectText `json:"from,omitempty"`
	Next uint64      `json:"next,omitempty"`
	// Removed counts the removed messages.
	Removed uint64 `json:"removed,omitempty"`
	// Proposer and Request identify the request that gets the count as its answer. They are 0 if
	// there is none.
	Proposer uint64 `json:"proposer,omitempty"`
	Request  uint64 `json:"request,omitempty"`
}

// sweeps holds the sweeps in progress, oldest first.
type sweeps struct {
	store  *ApplyStore
	list   []*sweep
	keyBuf []byte
}

// subjectText is a subject that can be encoded in JSON. JSON strings must be UTF-8, so a subject
// that is not is encoded as a list that holds its bytes.
type subjectText string

func (t subjectText) MarshalJSON() ([]byte, error) {
	if utf8.ValidString(string(t)) {
		return json.Marshal(string(t))
	}
	return json.Marshal([][]byte{[]byte(t)})
}

func (t *subjectText) UnmarshalJSON(doc []byte) error {
	if doc[0] != '[' {
		return json.Unmarshal(doc, (*string)(t))
	}
	var list [][]byte
	err := json.Unmarshal(doc, &list)
	*t = subjectText(bytes.Join(list, nil))
	return err
}

// Swept is the progress of a purge that takes more than one entry.
type Swept struct {
	Proposer, Request uint64 // as in PurgeRequest
	Removed           uint64
	Done              bool
}

// beginSweep does the first step of a sweep and leaves the rest to Sweep. It reports whether that
// step has finished the sweep.
func (s *Stream) beginSweep(w *sweep) (done bool) {
	if s.step(w) {
		return true
	}
	w.number = 1
	if n := len(s.sweeps.list); n > 0 {
		w.number = s.sweeps.list[n-1].number + 1
	}
	s.sweeps.list = append(s.sweeps.list, w)
	s.sweeps.save(w)
	return false
}

// step does one step of a sweep, and reports whether the sweep is finished.
func (s *Stream) step(w *sweep) (done bool) {
	if w.Limit && s.cfg.MaxMsgsPer <= 0 {
		return true // the limit was lifted
	}
	if w.Lifetimes || w.Schedules {
		return s.backfill(w)
	}
	before := s.store.State().Msgs
	if w.Filter == "" && !w.Limit {
		done = s.purgeBelow(w.Below, s.StepMost)
	} else {
		keep := uint64(0)
		if w.Limit {
			keep = uint64(s.cfg.MaxMsgsPer)
		}
		next := s.purgeMatching(w, keep)
		w.From, done = subjectText(next), next == ""
	}
	w.Removed += before - s.store.State().Msgs
	return done
}

// Sweep does one more step of the oldest sweep or, if there is none, of enforcing the limits. It
// calls visit with the progress of each purge that a client is waiting for.
func (s *Stream) Sweep(visit func(Swept)) {
	if len(s.sweeps.list) == 0 {
		s.enforceLimits()
		return
	}
	w := s.sweeps.list[0]
	done := s.step(w)
	if done {
		s.sweeps.list = s.sweeps.list[1:]
		s.store.Unset(s.sweeps.key(w))
	} else {
		s.sweeps.save(w)
	}
	if done && w.Proposer != 0 {
		visit(Swept{w.Proposer, w.Request, w.Removed, true})
	}
	for _, w := range s.sweeps.list {
		if w.Proposer != 0 {
			visit(Swept{w.Proposer, w.Request, w.Removed, false})
		}
	}
}

func (l *sweeps) key(w *sweep) []byte {
	l.keyBuf = binary.BigEndian.AppendUint64(append(l.keyBuf[:0], keySweep), w.number)
	return l.keyBuf
}

func (l *sweeps) save(w *sweep) {
	l.store.Set(l.key(w), base.JSON(w))
}

func (l *sweeps) load() error {
	return base.Scan(l.store, []byte{keySweep}, func(key, value []byte) error {
		w := &sweep{}
		if len(key) != 9 {
			return base.Corruptf("sweep key of %d bytes", len(key))
		}
		if err := json.Unmarshal(value, w); err != nil {
			return base.Corruptf("sweep does not decode: %w", err)
		}
		w.number = binary.BigEndian.Uint64(key[1:])
		l.list = append(l.list, w)
		return nil
	})
}

func (l *sweeps) hash(h hash.Hash) {
	for _, w := range l.list {
		fmt.Fprint(h, w.number, w.Filter, w.Below, w.Limit, w.Lifetimes, w.Schedules, w.From, w.Next, w.Removed, w.Proposer, w.Request)
		if w.SparesHeld {
			fmt.Fprint(h, "spares held")
		}
	}
}

// purgeMatching removes the next messages of a sweep, except the newest keep of each subject. next
// is the subject to continue at, or "" if nothing is left.
func (s *Stream) purgeMatching(w *sweep, keep uint64) (next string) {
	var spares func(uint64) bool
	if w.SparesHeld {
		spares = s.IsHeld
	}
	var leaving func(uint64)
	now := s.store.State().LastTime
	if w.Limit {
		leaving = func(seq uint64) { s.leaving(seq, now, s.perSubjectReason()) }
	}
	var gone []uint64
	next = s.store.PurgeMatching(string(w.Filter), string(w.From), w.Below, keep, s.StepMost, spares, leaving, func(info msg.Info) {
		if s.schedules.active {
			gone = append(gone, info.Seq)
		}
		if s.Removed != nil {
			s.Removed(info)
		}
	})
	for _, seq := range gone {
		s.schedules.unplan(seq)
	}
	return next
}

// purgeBelow removes at most most messages with a sequence less than below, oldest first. If the
// purge empties the stream, it removes all messages at once. done means that none is left to
// remove.
func (s *Stream) purgeBelow(below uint64, most int) (done bool) {
	done = s.store.Purge(below, most)
	first := s.store.State().FirstSeq
	if done {
		below = max(below, first)
	} else {
		below = first
	}
	s.schedules.unplanBelow(below)
	if s.Purged != nil {
		s.Purged(first)
	}
	return done
}
