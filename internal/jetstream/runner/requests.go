package runner

import (
	"bytes"
	"math"
	"slices"
	"strconv"
	"time"

	"weir/internal/jetstream/pulls"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/wire"
)

// CloseReason is the reason why a runner ends. It is the text of the status that waiting clients
// get, except that CloseLeadership gives them pulls.Ended.
type CloseReason string

// Statuses (409) for waiting clients when a runner ends.
const (
	CloseSilent     CloseReason = ""
	CloseDeleted    CloseReason = "Consumer Deleted"
	CloseLeadership CloseReason = "Leadership Change"
	CloseShutdown   CloseReason = "Server Shutdown"
)

// request is a pull that waits for messages.
type request struct {
	reply          string
	to             []byte // reply as bytes
	batch          int    // messages still wanted
	maxBytes       int    // bytes still wanted, if limited
	limited        bool
	stampBytes     uint8     // what a border adds to each message
	expires        time.Time // zero: never
	heartbeat      time.Duration
	beatAt         time.Time // when the next heartbeat is due
	noWait         bool      // the pull ends as soon as no message is left
	end            *pullEnd  // the status that is about to end it, or nil
	owed           int       // see requestQueue.owe
	served         bool      // the pull has got at least one message
	foundNone      bool      // it has no_wait and an expiry, and once no message was left for it
	uncheckedBytes int       // bytes sent since its connection was last found to keep up
	unreported     int       // bytes sent since the last call of Clients.Congested
	skippedIn      uint64    // the pull gets no message while this equals waitingPulls.round
	seenTurn       uint64    // the last turn in which its client's subscription was checked
	halted         bool      // the result of Clients.IsHalted in that turn
	goneAt         time.Time // when its client was first found missing; zero while it is subscribed
	resumeAt       time.Time // see returnGrace; zero until its client has come back
	inbox          string
	leafLink       uint64
	from           PullSource
	came           time.Time
	client         Client
	conn           Connection
	worker         *worker    // nil unless the connection is watched
	recipient      *recipient // of its last message

	// For priority groups.
	id                        string // the pin that the request names
	pinned                    bool   // id was the current pin when the request was last checked
	priority                  int
	minPending, minAckPending int64
}

// wasCut reports whether the client's own server may have ended the pull.
func (w *request) wasCut() bool { return w.from != nil && w.from.Cut() }

// maxPassOnTime is an upper bound for the time that a pull needs to pass from one runner to the
// next.
const maxPassOnTime = 250 * time.Millisecond

// precedes reports whether req replaces this request because the same client has reconnected and
// pulled again. The client has no room for the messages of both requests. A request that arrived
// within maxPassOnTime is kept, because it may be the newer of the two if a runner has passed req
// on. That cannot be if it came through a node that stops, and req did not.
func (w *request) precedes(req *PullRequest, now time.Time) bool {
	return (w.client != req.Client || w.leafLink != req.LeafLink) && w.client != Client{} && req.Client != Client{} &&
		pulls.IsPrivate(w.inbox) && (now.Sub(w.came) > maxPassOnTime || drains(w.from) && !drains(req.From))
}

func drains(from PullSource) bool { return from != nil && from.Drains() }

// waitingPulls holds the pulls that wait for messages. A pull ends when it has its messages or when
// it expires.
type waitingPulls struct {
	r     *Runner
	queue requestQueue
	round uint64 // see request.skippedIn
	// stalled means that the runner was not in charge in its last turn, or could not read.
	stalled bool
	// pollsEndAt is when the waiting polls end; see endPolls. It is zero while the replica may
	// deliver, or no poll waits.
	pollsEndAt time.Time
}

// requestQueue holds waiting pulls, sorted by priority. Pulls of the same priority take turns: each
// gets one message, and then goes to the end.
type requestQueue struct {
	list []*request
	// wakeAt is at or before the earliest expiry or heartbeat of any request. It is zero if no
	// request has either.
	wakeAt time.Time
}

func (q *requestQueue) len() int { return len(q.list) }

// present counts the requests whose client is not known to be gone.
func (q *requestQueue) present() (n int) {
	for _, w := range q.list {
		if w.goneAt.IsZero() {
			n++
		}
	}
	return n
}

// wantedUpTo returns how many messages the requests wait for, but at most limit.
func (q *requestQueue) wantedUpTo(limit int) (n int) {
	for i := 0; i < len(q.list) && n < limit; i++ {
		n += min(max(q.list[i].batch, 1), limit-n)
	}
	return n
}

func (q *requestQueue) add(w *request) {
	i := len(q.list)
	for i > 0 && q.list[i-1].priority > w.priority {
		i--
	}
	q.list = slices.Insert(q.list, i, w)
	q.noteWake(w)
}

func (q *requestQueue) noteWake(w *request) {
	for _, t := range [2]time.Time{w.expires, w.beatAt} {
		if !t.IsZero() && (q.wakeAt.IsZero() || t.Before(q.wakeAt)) {
			q.wakeAt = t
		}
	}
}

// due reports whether some request may have expired or want a heartbeat.
func (q *requestQueue) due(now time.Time) bool {
	return !q.wakeAt.IsZero() && !now.Before(q.wakeAt)
}

func (q *requestQueue) remove(w *request) {
	if q.list[0] == w {
		q.list[0] = nil
		q.list = q.list[1:]
	} else if i := slices.Index(q.list, w); i >= 0 {
		q.list = slices.Delete(q.list, i, i+1)
	}
	if len(q.list) == 0 {
		*q = requestQueue{}
	}
}

// rotate puts a request that was served behind the others of its priority, so
// that clients that pull at the same time share the messages.
func (q *requestQueue) rotate(w *request) {
	w.owed = max(w.owed-1, 0)
	if len(q.list) > 1 && w.owed == 0 {
		q.remove(w)
		q.add(w)
	}
}

// owe puts a request whose delivery was withdrawn before the others of its priority, until it has
// that message back. Otherwise a client that keeps leaving could get ahead of it each time.
func (q *requestQueue) owe(w *request) {
	w.owed++
	for i := slices.Index(q.list, w); i > 0 && q.list[i-1].priority == w.priority; i-- {
		q.list[i-1], q.list[i] = w, q.list[i-1]
	}
}

// putLast puts the requests from one inbox behind the others of their priority.
func (q *requestQueue) putLast(reply string) {
	var last []*request
	q.list = slices.DeleteFunc(q.list, func(w *request) bool {
		if w.reply != reply {
			return false
		}
		last = append(last, w)
		return true
	})
	for _, w := range last {
		q.add(w)
	}
}

// keep drops the requests for which f is false.
func (q *requestQueue) keep(f func(*request) bool) {
	q.list = slices.DeleteFunc(q.list, func(w *request) bool { return !f(w) })
	if len(q.list) == 0 {
		*q = requestQueue{}
	}
}

// absence is how long a pull waits for a disconnected client to return: clients that lost their
// connection subscribe to the same inbox on the next one.
const absence = 5 * time.Second

// returnPause is how often the runner checks for the return of such clients while it has messages
// to deliver.
const returnPause = 250 * time.Millisecond

// returnGrace is how long the pull of a client that has come back gets no messages. Most clients
// replace it meanwhile, and have no room for the messages of both pulls.
const returnGrace = pulls.ReturnTime + 200*time.Millisecond

// clientConnected reports whether the client of a request is still subscribed. It checks once per
// turn.
func (wp *waitingPulls) clientConnected(w *request) bool {
	if w.seenTurn != wp.r.turn {
		w.seenTurn, w.halted = wp.r.turn, wp.r.env.IsHalted(w.to)
		switch {
		case w.from != nil && w.from.Ended():
			w.goneAt = wp.r.now.Add(-absence) // gone for good, because the client has pulled again
		case wp.r.env.HasInterest(w.reply):
			if !w.goneAt.IsZero() || w.resumeAt.IsZero() && (w.wasCut() || wp.hasMoved(w)) {
				w.resumeAt = wp.r.now.Add(returnGrace)
			}
			w.goneAt = time.Time{}
		case w.goneAt.IsZero():
			w.goneAt = wp.r.now
		}
	}
	return w.goneAt.IsZero()
}

// hasMoved reports whether the client of a request has left a draining node for another one. It
// may have done so between two turns, so that it was never found missing.
func (wp *waitingPulls) hasMoved(w *request) bool {
	if !drains(w.from) || w.client == (Client{}) || !pulls.IsPrivate(w.inbox) {
		return false
	}
	node := wp.r.env.ListenerNode(w.inbox, "")
	return node != 0 && node != w.client.Node
}

// hasResumed reports whether the client of a request has come back, and has not replaced it.
func (wp *waitingPulls) hasResumed(w *request) bool {
	return wp.clientConnected(w) && !wp.r.now.Before(w.resumeAt)
}

// goneFor reports whether the client of a request has been gone for at least d.
func (wp *waitingPulls) goneFor(w *request, d time.Duration) bool {
	return !wp.clientConnected(w) && wp.r.now.Sub(w.goneAt) >= d
}

// wanted is how many messages all requests of connected clients wait for together, as far as their
// workers have room.
func (wp *waitingPulls) wanted() (n uint64) {
	counted := map[workerKey]int{}
	for _, w := range wp.queue.list {
		if !wp.clientConnected(w) || w.skippedIn == wp.round {
			continue
		}
		batch := max(w.batch, 1)
		if room := wp.r.workerRoom(w); room != math.MaxInt {
			batch = min(batch, room-counted[w.workerKey()])
			counted[w.workerKey()] += batch
		}
		n += uint64(batch)
	}
	return n
}

// takesMore reports whether the worker of a pull may get another message now.
func (wp *waitingPulls) takesMore(w *request) bool {
	return w.skippedIn != wp.round && wp.r.workerRoom(w) > 0
}

func (wp *waitingPulls) dropUninterested() { wp.queue.keep(wp.clientConnected) }

// next returns the pull that gets the next message, or nil. It drops the pulls whose client has
// gone for good.
func (wp *waitingPulls) next(now time.Time) *request {
	away := false
	for i := 0; i < len(wp.queue.list); {
		w := wp.queue.list[i]
		switch {
		case !wp.takesMore(w):
			i++
		case wp.goneFor(w, absence):
			wp.queue.remove(w)
		case !wp.hasResumed(w):
			away = true
			i++
		case wp.r.pin.isLostBy(w):
			wp.queue.remove(w)
			wp.endStatus(w, 423, "Nats-Wrong-Pin-Id")
		case wp.r.eligible(w, now) && !wp.r.congested(w, now):
			return w
		default:
			i++
		}
	}
	if away && (wp.r.numDue() > 0 || wp.r.pendingCount() > 0) {
		wp.r.retryAt = now.Add(returnPause)
	}
	return nil
}

// served accounts for a message of size bytes given to w.
func (wp *waitingPulls) served(w *request, size int, now time.Time) {
	w.served = true
	w.uncheckedBytes += size
	w.unreported += size
	w.batch--
	if w.heartbeat > 0 {
		w.beatAt = now.Add(w.heartbeat)
	}
	if w.limited {
		w.maxBytes -= size
	}
	full := w.limited && w.maxBytes <= 0
	if w.batch > 0 && !full {
		wp.queue.rotate(w)
		return
	}
	wp.queue.remove(w)
	if w.limited {
		wp.endStatus(w, 409, "Batch Completed")
	}
}

// giveBack returns a gated message's share of the batch to its pull, because the message was not
// delivered.
func (wp *waitingPulls) giveBack(g *gatedMsg) {
	w := g.pull
	if w == nil || w.worker != nil && w.worker.endedAt != 0 && wp.r.jobs.WatchesClients {
		return
	}
	w.batch = max(w.batch, 0) + 1
	if w.limited {
		w.maxBytes += g.size
	}
	w.end = nil // a pull that has expired ends again, with the right counts
	if !slices.Contains(wp.queue.list, w) {
		wp.queue.add(w)
	}
}

// recall resolves the actions that wait for commits, because the runner is ending and will see no
// more commits. Pulls get back the share of their gated messages, and statuses that end pulls are
// sent. It returns the unconfirmed acks.
func (wp *waitingPulls) recall() (acks []*Ack) {
	for _, a := range wp.r.deltas.onCommit {
		switch {
		case a.ack != nil:
			acks = append(acks, a.ack)
		case a.gated != nil:
			wp.giveBack(a.gated)
		case a.end != nil:
			wp.publishPullEnd(a.end)
		}
	}
	return append(acks, wp.r.acksOnHold()...)
}

// passOn sends unconfirmed acks to the next runner on another node, so that it confirms them.
// Repeating an ack or a termination is harmless. Naks and progress reports would count twice, so
// they are sent only if they were postponed. Receipts go first, and say who has which message.
func (wp *waitingPulls) passOn(acks []*Ack) {
	again := func(a *Ack) {
		header := wp.r.headerForSuccessor(a)
		if a.From != nil {
			a.From.PassOnAck(a.Subject(wp.r.ackPrefix), a.Reply, header, a.Payload)
		} else {
			wp.r.env.Ack(a.Subject(wp.r.ackPrefix), a.Reply, header, a.Payload)
		}
	}
	for _, a := range wp.r.receipts() {
		again(a)
	}
	for _, a := range acks {
		if IsPlainAck(a.Payload) || bytes.HasPrefix(a.Payload, termWord) {
			again(a)
		}
	}
	for _, a := range wp.r.postponed {
		again(a)
	}
}

// isStalled reports whether pulls may wait for another reason than that no message is left.
func (wp *waitingPulls) isStalled() bool { return wp.stalled || wp.r.awaitsStore }

// expire ends the pulls whose time is up. To one with no_wait, 408 says that no message was left.
func (wp *waitingPulls) expire(now time.Time) {
	if !wp.queue.due(now) {
		return
	}
	wp.queue.keep(func(w *request) bool {
		if w.expires.IsZero() || now.Before(w.expires) {
			return true
		}
		wp.r.active = now
		if w.noWait && (w.served || !w.foundNone) && wp.isStalled() {
			wp.interrupt(w)
		} else {
			wp.endStatus(w, 408, "Request Timeout")
		}
		return false
	})
}

// isPoll reports whether a pull has no_wait and no expiry, and shares its subscription with other
// requests. Its client gives up after a time, and nothing tells the server when. A pull with a
// subscription of its own may wait, because its client unsubscribes when it gives up.
func (w *request) isPoll() bool { return w.noWait && w.expires.IsZero() && w.inbox != w.reply }

// pollPatience is how long a poll waits for a replica that may not deliver. A planned change of
// leader takes less, and clients wait for a second or more.
const pollPatience = 400 * time.Millisecond

// endPolls ends the polls with 409 while the replica has no contact with its group. If they stayed,
// they would take messages after the outage, when their clients no longer wait for them.
func (wp *waitingPulls) endPolls(isLive bool, now time.Time) {
	switch {
	case isLive || !slices.ContainsFunc(wp.queue.list, (*request).isPoll):
		wp.pollsEndAt = time.Time{}
	case wp.pollsEndAt.IsZero():
		wp.pollsEndAt = now.Add(pollPatience)
	case !now.Before(wp.pollsEndAt):
		wp.pollsEndAt = time.Time{}
		wp.queue.keep(func(w *request) bool {
			// A leaf node that runs nats-server passes a status on to any client, and some take it
			// for the end of the messages. Without one, the request times out.
			if w.isPoll() && w.leafLink == 0 {
				wp.interrupt(w)
			}
			return !w.isPoll()
		})
	}
}

// interrupt ends a pull with a status that does not say that no message is left.
func (wp *waitingPulls) interrupt(w *request) {
	rest := pulls.Count{Messages: int64(max(w.batch, 1)), Bytes: int64(max(w.maxBytes, 0))}
	wp.endPull(w, w.reply, pulls.Interrupted(rest, w.noWait, !w.expires.IsZero()))
}

// beat sends the heartbeats that are due, and recomputes the queue's wakeAt.
func (wp *waitingPulls) beat(now time.Time) {
	if !wp.queue.due(now) {
		return
	}
	wp.queue.wakeAt = time.Time{}
	wp.queue.keep(func(w *request) bool {
		if w.heartbeat > 0 && !now.Before(w.beatAt) {
			if wp.goneFor(w, absence) {
				return false
			}
			if w.noWait && w.served && !wp.isStalled() { // max_ack_pending blocks the rest, and the client may not ack before the pull ends
				wp.endPull(w, w.reply, wire.StatusBlock(404, "No Messages"))
				return false
			}
			w.beatAt = now.Add(w.heartbeat)
			if wp.clientConnected(w) {
				wp.r.publishInOrder(w.reply, wp.r.heartbeat())
			}
		}
		wp.queue.noteWake(w)
		return true
	})
}

// endNoWait ends the pulls with no_wait, because no message is left for them. A pull with an expiry
// waits for its first message until it expires. If only max_ack_pending blocks further messages,
// the pulls stay, because acks make room; beat ends them at their next heartbeat.
func (wp *waitingPulls) endNoWait() {
	awaitsAcks := wp.r.ackRoom() == 0 && !wp.r.paused() && wp.r.pendingCount() > 0
	if awaitsAcks || wp.r.awaitsStore {
		return
	}
	wp.queue.keep(func(w *request) bool {
		if !w.noWait || !w.expires.IsZero() && !w.served {
			w.foundNone = w.noWait
			return true
		}
		wp.endPull(w, w.reply, wire.StatusBlock(404, "No Messages"))
		return false
	})
}

// endAll ends all pulls with a status. Each inbox gets only one status, because some clients
// answer every status with a pull for their whole buffer.
func (wp *waitingPulls) endAll(reason CloseReason) {
	if reason == CloseSilent {
		return
	}
	ended := map[string]*request{}
	for _, w := range wp.queue.list {
		if first := ended[w.reply]; first != nil {
			first.batch += max(w.batch, 0)
			first.maxBytes += max(w.maxBytes, 0)
			first.noWait, first.expires = w.noWait, w.expires // the latest pull counts, as in package pulls
		} else if reason == CloseDeleted || !w.wasCut() || wp.hasResumed(w) { // else the client's node has told it
			ended[w.reply] = w
		}
	}
	for _, w := range wp.queue.list {
		if ended[w.reply] != w {
			continue
		}
		hdr := wire.StatusBlock(409, string(reason))
		switch reason {
		case CloseLeadership:
			hdr = pulls.Interrupted(pulls.Count{Messages: int64(max(w.batch, 0)), Bytes: int64(max(w.maxBytes, 0))}, w.noWait, !w.expires.IsZero())
		case CloseShutdown:
			hdr = endBlock(w, 409, string(reason))
		}
		wp.r.env.Publish(w.reply, "", hdr, nil)
	}
}

// endStatus ends a pull with a status that says how many messages and bytes were left of it.
func (wp *waitingPulls) endStatus(w *request, code int, text string) {
	wp.endPull(w, w.reply, endBlock(w, code, text))
}

// pullEnd is a status that ends a pull. It waits until the gated messages are sent.
type pullEnd struct {
	pull *request // nil if the request was refused at once
	to   string
	hdr  []byte
}

func (wp *waitingPulls) endPull(w *request, to string, hdr []byte) {
	switch {
	case wp.r.numGated == 0:
		wp.r.env.Publish(to, "", hdr, nil)
	case len(wp.r.deltas.onCommit) < maxAwaited:
		end := &pullEnd{w, to, hdr}
		if w != nil {
			w.end = end
		}
		wp.r.deltas.whenCommitted(commitAction{end: end})
	}
}

// publishPullEnd publishes the status that ends a pull. It does not if the pull is waiting again
// because a gated message was given back.
func (wp *waitingPulls) publishPullEnd(e *pullEnd) {
	if e.pull == nil || e.pull.end == e {
		wp.r.env.Publish(e.to, "", e.hdr, nil)
	}
}

func endBlock(w *request, code int, text string) []byte {
	return wire.StatusBlock(code, text,
		"Nats-Pending-Messages", strconv.Itoa(max(w.batch, 0)),
		"Nats-Pending-Bytes", strconv.Itoa(max(w.maxBytes, 0)))
}

func (wp *waitingPulls) sendStatus(reply string, code int, text string) {
	wp.endPull(nil, reply, wire.StatusBlock(code, ascii.Escape(text)))
}
