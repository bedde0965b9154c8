package stream

import (
	"encoding/binary"
	"hash"
	"time"

	"weir/internal/base"
)

// keyRequest begins the keys of Requests. It is followed by a number that rises with each request
// (8 bytes), and the value has its time, its id and its outcome.
const keyRequest = 'J'

// requestWindow is how long a request is remembered. The job libraries repeat one for 30 seconds.
const requestWindow = 2 * time.Minute

// Requests remembers the outcomes of recent requests by their ids, so that a repeated request
// changes nothing and gets the answer of the first. Unlike the ids of messages, these do not depend
// on the stream's configuration. Only the ids are in memory.
type Requests struct {
	store *ApplyStore
	// ids has the number of a request in place of a sequence.
	ids messageIDs
}

// LoadRequests reads the requests that a store remembers.
func LoadRequests(store *ApplyStore) (*Requests, error) {
	q := &Requests{store: store, ids: messageIDs{window: requestWindow, list: newDedupeIDs()}}
	return q, base.Scan(store, []byte{keyRequest}, func(key, value []byte) error {
		r := base.Decoder{Rest: value}
		used := r.Varint()
		id := r.Block()
		if r.Bad || len(key) != 9 {
			return base.Corruptf("the outcome of a request does not decode")
		}
		q.ids.list.add(string(id), dedupeEntry{binary.BigEndian.Uint64(key[1:]), used})
		return nil
	})
}

func requestKey(number uint64) []byte { return appendUint64([]byte{keyRequest}, number) }

// Outcome returns what Remember was given for an id. Only Apply may call it.
func (q *Requests) Outcome(id string) (outcome []byte, known bool) {
	number := q.ids.list.find(id).seq
	if number == 0 {
		return nil, false
	}
	value, known := q.store.Get(requestKey(number))
	r := base.Decoder{Rest: value}
	r.Varint()
	r.Block()
	return r.Rest, known
}

// Remember stores the outcome of a request whose id is not known, at now (Unix nanoseconds).
func (q *Requests) Remember(now int64, id string, outcome []byte) {
	q.Forget(now, forgetMost)
	number := uint64(1)
	if _, _, any := q.ids.list.first(); any {
		number = q.ids.list.last().seq + 1
	}
	q.ids.list.add(id, dedupeEntry{number, now})
	value := base.AppendBlock(binary.AppendVarint(nil, now), id)
	q.store.Set(requestKey(number), append(value, outcome...))
}

// Forget drops at most most of the requests whose time is over at now.
func (q *Requests) Forget(now int64, most int) {
	for ; most > 0; most-- {
		_, oldest, any := q.ids.list.first()
		if !any || !q.ids.windowOver(oldest.time, now) {
			return
		}
		q.ids.list.dropFirst()
		q.store.Unset(requestKey(oldest.seq))
	}
}

// NextExpiry returns the earlier of next and the time at which Forget is due. Both are Unix
// nanoseconds, and 0 means never.
func (q *Requests) NextExpiry(next int64) int64 {
	if over := q.ids.over(); over != 0 {
		return earlier(next, over)
	}
	return next
}

// Hash adds the remembered ids to h.
func (q *Requests) Hash(h hash.Hash) {
	for id, used := range q.ids.list.all() {
		h.Write(id)
		h.Write(appendUint64(appendUint64(nil, used.seq), uint64(used.time)))
	}
}
