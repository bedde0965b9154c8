package runner

import (
	"slices"

	"weir/internal/base"
)

// keyOrder is what an order by key adds to a keyQueue.
type keyOrder struct {
	msgs   []pendingOfKey // pending messages, ascending
	client string         // the reply subject of the pull that got the last pending message
	in     *line          // the list in which the key waits for a client, or nil
	lobby  *lobby         // the lobby that has this list
	stamp  uint64         // identifies the key's current entry in that list
}

// pendingOfKey is a pending message of a key.
type pendingOfKey struct {
	seq   uint64
	state msgState
}

// atClient reports whether a client works on messages of the key. Meanwhile no other client may get
// a message of the key.
func (q *keyQueue) atClient() bool {
	return slices.ContainsFunc(q.msgs, func(m pendingOfKey) bool { return m.state == inFlight })
}

// again returns the key's message that may be redelivered now, or 0. A failed message must be
// delivered before all later messages of its key. So again waits while a client still works on a
// later message. Then all messages that are still pending are redelivered in order.
func (q *keyQueue) again() uint64 {
	i := slices.IndexFunc(q.msgs, func(m pendingOfKey) bool { return m.state != inFlight })
	if i < 0 || q.msgs[i].state != due {
		return 0
	}
	for _, later := range q.msgs[i:] {
		if later.state == inFlight {
			return 0
		}
	}
	return q.msgs[i].seq
}

// mayGetMore reports whether the key's next undelivered message may be delivered. limit is the most
// messages of a key that may be pending.
func (q *keyQueue) mayGetMore(limit int) bool {
	return len(q.msgs) < limit && !slices.ContainsFunc(q.msgs, func(m pendingOfKey) bool { return m.state != inFlight })
}

// line lists keys that wait for a client, in the order in which they are served.
type line struct {
	client string
	list   []lineEntry
	live   int // entries of list that are not stale
}

// lineEntry is an entry of line. It is stale if its key has left the list or has a newer stamp.
type lineEntry struct {
	q     *keyQueue
	stamp uint64
}

// lobby holds the keys that have a message to deliver. Every client may get a message of the keys
// in any. A key whose messages a client works on is in only, under that client.
type lobby struct {
	any  line
	only map[string]*line
}

// enter appends a key to the list that it belongs in, unless it is there already.
func (l *lobby) enter(q *keyQueue) {
	t := &l.any
	if q.atClient() {
		if t = l.only[q.client]; t == nil {
			t = &line{client: q.client}
			base.Put(&l.only, q.client, t)
		}
	}
	if q.in == t {
		return
	}
	q.leave()
	q.stamp++
	q.in, q.lobby = t, l
	t.live++
	t.list = append(t.list, lineEntry{q, q.stamp})
}

func (q *keyQueue) leave() {
	t := q.in
	if t == nil {
		return
	}
	q.in = nil
	t.live--
	if t.live > 0 {
		return
	}
	t.list = nil
	if t != &q.lobby.any {
		delete(q.lobby.only, t.client)
	}
}

// first returns the key that is served next, or nil if no key waits.
func (t *line) first() *keyQueue {
	for t != nil && len(t.list) > 0 {
		if head := t.list[0]; head.q.in == t && head.q.stamp == head.stamp {
			return head.q
		}
		t.list = t.list[1:]
	}
	return nil
}

// first returns the next key to serve to a client. onlyFirst says whether the keys that are
// reserved for this client come before the other keys.
func (l *lobby) first(client string, onlyFirst bool) *keyQueue {
	a, b := l.only[client].first(), l.any.first()
	if a == nil || b != nil && !onlyFirst {
		return b
	}
	return a
}
