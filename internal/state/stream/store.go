package stream

import (
	"cmp"
	"encoding/binary"

	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// Store holds a stream's messages and the keys of its state machine. It is called only while an
// entry is applied, and every call sees all earlier changes, committed or not. Arguments are
// borrowed, so the store copies what it keeps. An error means a disk failure or corruption, and
// stops the replica.
type Store interface {
	// Append stores a message under m.Seq, which is above State().LastSeq. Sequences left out count
	// as deleted.
	Append(m *msg.Message) error
	// Delete removes the message with the sequence seq, and returns false if there is none. With
	// erase, the message's bytes are overwritten.
	Delete(seq uint64, erase bool) (msg.Info, bool, error)
	// DeleteOf is a cheaper Delete for a message whose subject is known. The Info may lack its
	// Time.
	DeleteOf(literal string, seq uint64) (msg.Info, bool, error)
	// Purge removes the messages with a sequence less than below. It removes at most most messages,
	// unless the purge empties the stream. done means that none is left to remove.
	Purge(below uint64, most int) (msgs uint64, done bool, err error)
	// PurgeMatching removes the messages with a sequence less than below whose subjects match
	// pattern ("" matches all), except the newest keep of each subject. It goes through the
	// subjects in alphabetical order, starting at from, and stops after most messages. leaving,
	// unless nil, is called before each removal, and removed afterwards. next is the subject to
	// continue at, or "" if nothing is left. spares, unless nil, chooses further messages that
	// stay. keep must then be 0.
	PurgeMatching(pattern, from string, below, keep uint64, most int, spares func(seq uint64) bool, leaving func(seq uint64) error, removed func(msg.Info)) (next string, err error)
	// SetLast raises State().LastSeq to seq without storing a message. time is the time of the
	// message that was not kept (Unix nanoseconds), or 0 if there was none.
	SetLast(seq uint64, time int64)
	State() msg.State

	// Has reports whether there is a message under seq. It costs less than Info.
	Has(seq uint64) (bool, error)
	// Info describes the message under seq; false when there is none.
	Info(seq uint64) (msg.Info, bool, error)
	// NextInfo describes the first message with a sequence of at least from.
	NextInfo(from uint64) (msg.Info, bool, error)
	// PassOthers passes up to most messages from a sequence on, until one matches the filter. next
	// is the sequence after the last one that it has passed, or from. It costs less than NextInfo.
	PassOthers(from uint64, f subject.Filter, most int) (next uint64, passed int, err error)
	// Load reads a message. The slices of m may point into buf, if it is large enough, or be fresh.
	Load(seq uint64, m *msg.Message, buf []byte) (bool, error)
	// FirstFor, LastFor and CountFor return the first sequence, the last sequence and the number of
	// the messages on one literal subject.
	FirstFor(literal string) (uint64, bool, error)
	LastFor(literal string) (uint64, bool, error)
	CountFor(literal string) (uint64, error)
	// LastMatching returns the highest sequence up to upTo whose subject the filter matches.
	LastMatching(f subject.Filter, upTo uint64) (uint64, bool, error)
	// NthLast returns the nth newest matching message up to upTo, or false if there are fewer than
	// n.
	NthLast(f subject.Filter, upTo, n uint64) (uint64, bool, error)
	// SeqAtTime returns the first sequence whose message was stored at or after t (Unix
	// nanoseconds), or LastSeq+1 if there is none.
	SeqAtTime(t int64) (uint64, error)

	// Set, Unset, Get and the scans access the replicated keys. Changes stay in memory until the
	// entry is applied, so they cannot fail. A scan visits the keys with a prefix in order until
	// visit returns false. ScanKeysFrom starts at the first key that is not before from. visit must
	// not change keys.
	Set(key, value []byte)
	Unset(key []byte)
	Get(key []byte) ([]byte, bool, error)
	ScanKeys(prefix []byte, visit func(key, value []byte) bool) error
	ScanKeysFrom(prefix, from []byte, visit func(key, value []byte) bool) error
}

// ApplyStore wraps a Store for the state machine. It remembers the first error, which stops the
// replica at the end of the entry. After an error it behaves like an empty store and changes
// nothing, so that the callers need not check errors at every step.
type ApplyStore struct {
	Store
	err error
}

// Err returns the first error, with which the entry fails.
func (a *ApplyStore) Err() error { return a.err }

// Fail notes an error, unless it is nil.
func (a *ApplyStore) Fail(err error) { a.err = cmp.Or(a.err, err) }

func (a *ApplyStore) Append(m *msg.Message) {
	if a.err == nil {
		a.err = a.Store.Append(m)
	}
}

func (a *ApplyStore) Delete(seq uint64, erase bool) (info msg.Info, ok bool) {
	if a.err == nil {
		info, ok, a.err = a.Store.Delete(seq, erase)
	}
	return info, ok
}

func (a *ApplyStore) DeleteOf(literal string, seq uint64) (info msg.Info, ok bool) {
	if a.err == nil {
		info, ok, a.err = a.Store.DeleteOf(literal, seq)
	}
	return info, ok
}

func (a *ApplyStore) Purge(below uint64, most int) (done bool) {
	if a.err == nil {
		_, done, a.err = a.Store.Purge(below, most)
	}
	return done || a.err != nil
}

func (a *ApplyStore) Has(seq uint64) (ok bool) {
	if a.err == nil {
		ok, a.err = a.Store.Has(seq)
	}
	return ok
}

func (a *ApplyStore) Info(seq uint64) (info msg.Info, ok bool) {
	if a.err == nil {
		info, ok, a.err = a.Store.Info(seq)
	}
	return info, ok
}

func (a *ApplyStore) NextInfo(from uint64) (info msg.Info, ok bool) {
	if a.err == nil {
		info, ok, a.err = a.Store.NextInfo(from)
	}
	return info, ok
}

func (a *ApplyStore) PassOthers(from uint64, f subject.Filter, most int) (next uint64, passed int) {
	if a.err == nil {
		next, passed, a.err = a.Store.PassOthers(from, f, most)
	}
	return max(next, from), passed
}

func (a *ApplyStore) Load(seq uint64, m *msg.Message) (ok bool) {
	if a.err == nil {
		ok, a.err = a.Store.Load(seq, m, nil)
	}
	return ok
}

func (a *ApplyStore) FirstFor(literal string) (seq uint64, ok bool) {
	if a.err == nil {
		seq, ok, a.err = a.Store.FirstFor(literal)
	}
	return seq, ok
}

func (a *ApplyStore) LastFor(literal string) (seq uint64, ok bool) {
	if a.err == nil {
		seq, ok, a.err = a.Store.LastFor(literal)
	}
	return seq, ok
}

func (a *ApplyStore) CountFor(literal string) (n uint64) {
	if a.err == nil {
		n, a.err = a.Store.CountFor(literal)
	}
	return n
}

func (a *ApplyStore) LastMatching(f subject.Filter, upTo uint64) (seq uint64, ok bool) {
	if a.err == nil {
		seq, ok, a.err = a.Store.LastMatching(f, upTo)
	}
	return seq, ok
}

func (a *ApplyStore) NthLast(f subject.Filter, upTo, n uint64) (seq uint64, ok bool) {
	if a.err == nil {
		seq, ok, a.err = a.Store.NthLast(f, upTo, n)
	}
	return seq, ok
}

func (a *ApplyStore) SeqAtTime(t int64) (seq uint64) {
	if a.err == nil {
		seq, a.err = a.Store.SeqAtTime(t)
	}
	return seq
}

func (a *ApplyStore) Get(key []byte) (value []byte, ok bool) {
	if a.err == nil {
		value, ok, a.err = a.Store.Get(key)
	}
	return value, ok
}

// PurgeMatching is like Store.PurgeMatching, but also stops if leaving causes an error in a.
func (a *ApplyStore) PurgeMatching(pattern, from string, below, keep uint64, most int, spares func(seq uint64) bool, leaving func(seq uint64), removed func(msg.Info)) (next string) {
	if a.err != nil {
		return ""
	}
	next, err := a.Store.PurgeMatching(pattern, from, below, keep, most, spares, func(seq uint64) error {
		if leaving != nil {
			leaving(seq)
		}
		return a.err
	}, removed)
	a.Fail(err)
	return next
}

func appendUint64(dst []byte, v uint64) []byte { return binary.BigEndian.AppendUint64(dst, v) }
