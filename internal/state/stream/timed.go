package stream

import (
	"encoding/binary"
	"math"

	"weir/internal/base"
)

// timed is a sequence for which something is due at a time (Unix nanoseconds). Its store key starts
// with a kind byte, and keys of the same kind sort by time.
type timed struct {
	at  int64
	seq uint64
}

func timedKey(dst []byte, kind byte, at int64, seq uint64) []byte {
	return appendUint64(appendUint64(append(dst[:0], kind), uint64(at)), seq)
}

// listDue returns at most most keys of a kind with a time between from and upTo, earliest first.
func listDue(store *ApplyStore, kind byte, from, upTo int64, most int) []timed {
	return listFrom(store, kind, timed{at: from}, upTo, most)
}

// listFrom is listDue from a key on.
func listFrom(store *ApplyStore, kind byte, from timed, upTo int64, most int) (list []timed) {
	bad, begin := false, timedKey(nil, kind, from.at, from.seq)
	if from.at == 0 {
		begin = begin[:1] // a damaged key may be shorter
	}
	store.Fail(store.ScanKeysFrom([]byte{kind}, begin, func(key, _ []byte) bool {
		if bad = len(key) != 17; bad {
			return false
		}
		t := timed{int64(binary.BigEndian.Uint64(key[1:])), binary.BigEndian.Uint64(key[9:])}
		if t.at > upTo {
			return false
		}
		list = append(list, t)
		return len(list) < most
	}))
	if bad {
		store.Fail(base.Corruptf("key %q of a time", kind))
	}
	return list
}

// nextDue returns the earliest time among the keys of a kind, starting at from, or false if there
// is none.
func nextDue(store *ApplyStore, kind byte, from int64) (at int64, ok bool) {
	first := listDue(store, kind, from, math.MaxInt64, 1)
	if len(first) == 0 {
		return 0, false
	}
	return first[0].at, true
}
