package runner

import (
	"fmt"
	"slices"
)

// Inconsistency checks the parts of the runner against each other, and describes the first fault
// that it finds, or returns "". Each index must know exactly the messages that it should, and each
// counter must equal a recount. It visits everything, so only tests and simulations call it, while
// all goroutines wait. A runner that waits in the middle of a turn is not checked.
func (r *Runner) Inconsistency() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed || r.scratch != nil {
		return ""
	}
	a := audit{Runner: r}
	a.checkMessages()
	a.checkIndexes()
	a.checkGate()
	if r.workers != nil {
		a.checkWorkers()
	}
	if r.buffers != nil {
		a.checkBuffers()
	}
	if r.keys != nil {
		a.checkQueues()
	}
	if r.order != nil {
		a.checkOrder()
	}
	if r.sharing != nil {
		a.checkSharing()
	}
	a.want(len(r.ahead.msgs) == 0, "a run outlives turn", r.turn)
	return a.fault
}

// audit is one run of Inconsistency.
type audit struct {
	*Runner
	fault string
}

// want notes a fault unless ok is true. of is the message, key or client concerned.
func (a *audit) want(ok bool, fault string, of uint64) {
	if !ok && a.fault == "" {
		a.fault = fmt.Sprint(fault, " ", of)
	}
}

// recounted notes a fault unless a counter equals its recount.
func (a *audit) recounted(what string, counter, recount int) {
	if counter != recount && a.fault == "" {
		a.fault = fmt.Sprintf("the runner counts %d %s, and has %d", counter, what, recount)
	}
}

func (a *audit) checkMessages() {
	var count [numStates]int
	redelivered := 0
	for seq, p := range a.pending.msgs {
		count[p.state]++
		if p.deliveries > 1 {
			redelivered++
		}
		timed := p.state == resting || p.state == inFlight && a.deadline(1, 1) != 0
		a.want(p.state != notPending && p.deliveries > 0, "no delivery of pending message", seq)
		a.want(timed == (p.deadline != 0), "the deadline does not fit the state of message", seq)
		a.want(!timed || p.sending == wasSent, "a deadline for the unsent message", seq)
		a.want((p.state == onHold) == (a.holds[seq] != nil), "the hold does not fit the state of message", seq)
	}
	for state := atGate; state < numStates; state++ {
		a.recounted("messages in one state", a.pending.count[state], count[state])
	}
	a.recounted("redelivered messages", a.pending.redelivered, redelivered)
	a.recounted("holds", len(a.holds), count[onHold])
}

// checkIndexes checks that each message is in the lists by which the runner finds it again.
func (a *audit) checkIndexes() {
	s := &a.pending
	listed, timed, queued := map[uint64]int{}, map[uint64]bool{}, map[uint64]int{}
	for seq := range s.all() {
		listed[seq]++
	}
	for _, d := range slices.Concat(s.rising[s.risingHead:], s.odd) {
		if !s.stale(d) {
			timed[d.Value] = true
		}
	}
	for _, q := range []*dueQueue{&a.redeliver, &a.alone.dueQueue} {
		for _, e := range q.list {
			if !q.isStale(e, s) {
				queued[e.seq]++
			}
		}
	}
	for seq, p := range s.msgs {
		hasKey := a.sharing != nil || a.order != nil && a.order.pending[seq] != nil
		a.want(listed[seq] == 1 || p.state == givenUp, "the order of deliveries lacks or repeats message", seq)
		a.want(!a.keepsPlace(p) || slices.Contains(a.withdrawn, seq), "the withdrawn messages lack", seq)
		a.want(timed[seq] == (p.deadline != 0), "no timer for message", seq)
		a.want((queued[seq] == 1) == (p.state == due && !hasKey || p.state == dueAlone), "the queue of due messages is wrong about message", seq)
	}
}

// checkGate checks what waits for commits.
func (a *audit) checkGate() {
	var gated, current, size, ops, rated int
	for _, action := range a.deltas.onCommit {
		ops += action.ops
		g := action.gated
		if g == nil {
			continue
		}
		gated, size = gated+1, size+g.size
		if p := a.pending.msgs[g.seq]; p.state == atGate && p.delivery == g.delivery {
			current++
		}
		if g.rates.reserved {
			rated++
		}
	}
	a.recounted("gated deliveries", a.numGated, gated)
	a.recounted("gated bytes", a.gatedBytes, size)
	a.recounted("messages at the gate", a.pending.count[atGate], current)
	a.recounted("uncommitted operations", a.deltas.uncommitted, ops)
	a.recounted("deliveries that have not paid their rate", a.rate.reserved, rated)
	a.want(!a.withdrawsAll || gated > 0, "a withdrawal outlasts the gated messages in turn", a.turn)
}

func (a *audit) checkWorkers() {
	ws, messages, alone, known := a.workers, map[*worker]int{}, map[*worker]int{}, 0
	for _, x := range ws.byKey {
		messages[x] = 0
	}
	for _, w := range a.pulls.queue.list {
		if w.worker != nil {
			messages[w.worker] = 0
		}
	}
	for _, p := range a.pending.msgs {
		if x := p.worker(); x != nil {
			messages[x]++
			known++
			if p.alone {
				alone[x]++
			}
		}
	}
	a.recounted("messages with known workers", ws.known, known)
	for x, n := range messages {
		a.recounted("messages of a worker", x.messages, n)
		a.recounted("last attempts of a worker", x.alone, alone[x])
		a.recounted("listed messages of a worker", len(ws.messagesOf(x)), n)
		if x.key.subscribers != 0 {
			continue // they are not listed
		}
		a.want((ws.byKey[x.key] == x) == (x.endedAt == 0), "the list of workers is wrong about connection", x.key.ID)
		a.want(x.conn != nil || n > 0, "an unwatched worker stays without messages: connection", x.key.ID)
	}
}

func (a *audit) checkBuffers() {
	messages := map[*buffer]int{&a.buffers.unknown: 0}
	for _, p := range a.pending.msgs {
		if b := p.recipient().buffer; b != nil {
			messages[b]++
		}
	}
	for b, n := range messages {
		a.recounted("messages in a buffer", b.messages, n)
	}
	for c, b := range a.buffers.byConnection {
		a.want(messages[b] > 0 && b.connection == c, "a stale buffer of connection", c.ID)
	}
	for inbox, b := range a.buffers.byInbox {
		a.want(messages[b] > 0 && b.inbox == inbox, "a stale inbox of connection", b.connection.ID)
	}
}

func (a *audit) checkQueues() {
	var waiting, lagging, queued int
	for key, q := range a.keys.keys {
		waiting, queued = waiting+int(q.count), queued+len(q.seqs)
		if q.count > 0 {
			lagging++
		}
		a.want(q.count > 0 || len(q.msgs)+q.share.pending > 0, "no message is left of key", uint64(key))
		a.want((q.count > 0) == (q.first() != 0), "the count does not fit the queue of key", uint64(key))
		a.want(slices.IsSorted(q.seqs), "disorder in the queue of key", uint64(key))
		for _, seq := range q.seqs {
			a.want(seq < a.next && a.pending.msgs[seq].state == notPending, "a queue has the unread or pending message", seq)
		}
	}
	a.recounted("waiting messages", int(a.keys.waiting), waiting)
	a.recounted("keys with waiting messages", a.keys.lagging, lagging)
	a.recounted("queued sequences", a.keys.queued, queued)
}

func (a *audit) checkOrder() {
	o, messages, keys := a.order, 0, map[*line]int{}
	for key, q := range o.keys {
		messages += len(q.msgs)
		for _, m := range q.msgs {
			a.want(o.pending[m.seq] == q && m.state == a.pending.msgs[m.seq].state.forKey(), "its key is wrong about message", m.seq)
		}
		var in *line
		switch l := o.lobbyOf(q); {
		case l != nil && q.atClient():
			in = l.only[q.client]
			a.want(in != nil, "no line for the client of key", uint64(key))
		case l != nil:
			in = &l.any
		}
		a.want(q.in == in && (in == nil || slices.Contains(in.list, lineEntry{q, q.stamp})), "the lobbies are wrong about key", uint64(key))
		keys[in]++
	}
	a.recounted("pending messages with keys", len(o.pending), messages)
	for _, l := range []*lobby{&o.again, &o.ready} {
		a.recounted("keys in a lobby", l.any.live, keys[&l.any])
		for _, only := range l.only {
			a.recounted("keys that wait for one client", max(only.live, 1), keys[only])
		}
	}
}

func (a *audit) checkSharing() {
	s, states := a.sharing, map[*keyQueue][numStates]int{}
	for seq, p := range a.pending.msgs { // takeBackAck leaves a message without its key
		a.want(s.pending[seq].q != nil || p.state == givenUp, "no tenant has message", seq)
	}
	for seq, m := range s.pending {
		a.want(m.state == a.pending.msgs[seq].state.forKey() && s.keys[m.q.key] == m.q, "its tenant is wrong about message", seq)
		a.want(m.state != due || slices.Contains(m.q.share.due, dueEntry{seq, m.stamp}), "its tenant has not queued message", seq)
		count := states[m.q]
		count[m.state]++
		states[m.q] = count
	}
	keys := 0
	for key, t := range s.tenants {
		flying := 0
		for _, q := range t.queues {
			x, count := &q.share, states[q]
			keys, flying = keys+1, flying+count[inFlight]
			a.recounted("pending messages of a key", x.pending, count[inFlight]+count[resting]+count[due])
			a.recounted("due messages of a key", x.numDue, count[due])
			admitted := t.reviewAt == 0 && s.admits(t)
			a.checkRanked(s.fresh, x.fresh, q, admitted && q.count > 0)
			a.checkRanked(s.again, x.again, q, admitted && x.numDue > 0)
		}
		a.recounted("messages in flight of a tenant", t.inFlight, flying)
		a.want(len(t.queues) > 0 || t.reviewAt != 0 || t.rate.reserved > 0, "nothing is left of tenant", uint64(key))
	}
	a.recounted("keys of tenants", len(s.keys), keys)
	for _, e := range slices.Concat(s.fresh, s.again) {
		a.want(s.keys[e.q.key] == e.q, "a ranking has the forgotten key", uint64(e.q.key))
	}
}

// checkRanked checks whether a key is in a ranking, and that it has its present standing there.
func (a *audit) checkRanked(h ranking, place int, q *keyQueue, isIn bool) {
	st := standing{int32(a.keys.options.Rank(q.key)), int32(q.share.tenant.inFlight), q.share.since}
	a.want(isIn == (place > 0) && (!isIn || h[place-1].q == q && h[place-1].standing == st), "a ranking is wrong about key", uint64(q.key))
}
