package runner

import (
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// Connection is the way from a runner to the connection of a client, on any node of the cluster.
type Connection interface {
	Client() Client
	// Watch calls tell with the news about the connection, from any goroutine, until stop is
	// called. stop is nil if the client's node cannot give news.
	Watch(tell func(News)) (stop func())
	// PassOnAck sends an ack to the consumer's next runner, as if it came over the connection.
	PassOnAck(subject, reply string, header, payload []byte)
}

// News is what a client's node says about a connection.
type News struct {
	Name string // as the client has given it; may be empty
	// Ended means that the connection has ended while its server works. Lost means that the link to
	// that server is lost, so that nothing is known of the client. No news follows either.
	Ended, Lost bool
}

// maxWorkerName bounds the name of a client that is kept, in bytes.
const maxWorkerName = 128

// workers has the connections that take the messages. It is nil for a consumer whose messages have
// no ack wait. Unlike buffers, it never takes two connections for one client, because the end of
// one must not take messages from the other.
type workers struct {
	byKey   map[workerKey]*worker
	pending *pendingSet
	// lists means that each worker has its seqs. That costs time for each message, and pays only if
	// very many are pending, as in a job queue.
	lists bool
	known int // messages whose worker is known
	// silent has the workers that have let an ack wait end and have not answered since, with the
	// elapsed time until which retries wait for other workers.
	silent base.Recent[workerKey, time.Duration]
	// copies has the recipients of stale copies, by consumer sequence; see buffers.go.
	copies base.Recent[uint64, *recipient]
}

// workerKey identifies a worker by its connection. If that is not known, as behind a leaf node, the
// inbox of its pulls takes its place. The subscribers of a deliver subject count as one worker.
type workerKey struct {
	Client
	unwatched bool
	inbox     string
	// subscribers is 0 for a worker that pulls; see pushState.subscribers.
	subscribers uint32
}

// worker is a connection that takes the consumer's messages. A watched worker is listed until its
// connection ends, the subscribers of a deliver subject never, and any other while it has messages.
type worker struct {
	key      workerKey
	reader   workerKey // see covers.go
	name     string
	conn     Connection // nil if it is not watched
	stop     func()     // ends the watch
	messages int
	seqs     []uint64 // of its messages; entries may be stale or repeated
	endedAt  int64    // when its connection ended, unix ns; 0 if that is not known to have happened
	alone    int      // how many of its messages are last attempts that run alone
	silentIn uint64   // the last turn in which one of its ack waits has ended
	covered  coverage
	progress
	subscriptions []*subscription // the latest ones; the last has pulled last
}

// newWorkers returns nil if the messages of a consumer have no ack wait.
func newWorkers(cfg *api.ConsumerConfig, pending *pendingSet) *workers {
	if cfg.AckPolicy == api.AckNone || cfg.AckPolicy == api.AckFlowControl {
		return nil
	}
	ws := &workers{pending: pending}
	ws.silent.Keep, ws.silent.Max = time.Hour, 1<<12
	ws.copies.Keep = 6 * time.Hour
	ws.copies.Max = 1 << 13
	return ws
}

// listMessages begins to keep worker.seqs.
func (ws *workers) listMessages() {
	if ws == nil || ws.lists {
		return
	}
	ws.lists = true
	for seq, p := range ws.pending.msgs {
		if x := p.worker(); x != nil {
			x.seqs = append(x.seqs, seq)
		}
	}
}

// judgesWorkers reports whether the consumer has options that need to know how each attempt of a
// worker ends. Other consumers only ask which messages are in the same buffer.
func (r *Runner) judgesWorkers() bool { return r.state.Options.HasJobs() || r.sendsLetters() }

// with returns the message as one that a worker has, or an unknown client if x is nil.
func (p pendingMsg) with(x *worker) pendingMsg {
	was := p.recipient()
	p.to = &recipient{worker: x, subscription: was.subscription, buffer: was.buffer, since: was.since}
	if x != nil {
		p.to.client = x.key.Client
	}
	return p
}

// workerOf returns the worker of a connection, and begins to watch a new one. It returns nil if the
// connection cannot be watched.
func (r *Runner) workerOf(conn Connection) *worker {
	if r.workers == nil || conn == nil {
		return nil
	}
	key := workerKey{Client: conn.Client()}
	if x := r.workers.byKey[key]; x != nil {
		return x
	}
	x := &worker{key: key, reader: key.reader(), conn: conn}
	x.stop = conn.Watch(func(n News) { r.post(func(r *Runner) { r.hear(x, n) }) })
	if x.stop == nil {
		return nil
	}
	base.Put(&r.workers.byKey, key, x)
	return x
}

// workerKey returns the key of the pull's worker.
func (w *request) workerKey() workerKey {
	if w.client.ID != 0 {
		return workerKey{Client: w.client, unwatched: w.worker == nil}
	}
	return workerKey{inbox: lastingInbox(w.reply, w.inbox), unwatched: true}
}

// uniqueTokenLen is the length of the token that makes the inbox of a stock client unique.
const uniqueTokenLen = 22

// lastingInbox returns the part of a reply subject that is the same in all pulls of a subscription.
// The subscription's subject tells, if this server knows it. Otherwise the form does: after their
// inbox, the clients for Java and C count their pulls, and the older one for Go has a random token.
// The prefix before the unique token may have any number of tokens. Reply subjects that a server
// has made for an import say nothing of the client.
func lastingInbox(reply, subscription string) string {
	end := strings.LastIndexByte(reply, '.')
	begin := strings.LastIndexByte(reply[:max(end, 0)], '.') + 1
	if begin == 0 || strings.HasPrefix(reply, "_R_.") {
		return reply
	}
	isNumber := strings.Trim(reply[end+1:], "0123456789") == ""
	isWildcard := len(subscription) == end+2 && subscription[:end] == reply[:end] && subscription[end+1] == '*'
	if isWildcard || isNumber || end-begin == uniqueTokenLen && !strings.ContainsAny(reply[begin:end], "-_") {
		return reply[:end]
	}
	return reply
}

// workerRoom returns how many more messages the worker of a pull may get, or math.MaxInt.
func (r *Runner) workerRoom(w *request) int {
	limit := r.jobs.WorkerInFlight
	if limit == 0 && !r.jobs.WatchesClients {
		return math.MaxInt
	}
	if w.worker != nil && limit > 0 && w.worker.messages >= limit {
		return 0 // without a lookup, because most pulls of a busy pool end here
	}
	room, watched, key := limit, w.worker, w.workerKey()
	if watched == nil { // a later pull may have begun to watch it again
		watched = r.workers.byKey[workerKey{Client: w.client}]
	}
	key.unwatched = true // it may have messages from a time when it was not watched
	for _, x := range [...]*worker{watched, r.workers.byKey[key]} {
		if x == nil {
			continue
		}
		if x.alone > 0 {
			return 0
		}
		room -= x.messages
	}
	if limit == 0 {
		return math.MaxInt
	}
	return max(room, 0)
}

// of returns the worker of a pull that is about to get a message.
func (ws *workers) of(w *request) *worker {
	if ws == nil || w.worker != nil {
		return w.worker
	}
	return ws.unwatched(w.workerKey())
}

// move takes a message from one worker to another. Either may be nil.
func (ws *workers) move(seq uint64, from, to *worker) {
	if to != nil {
		ws.known++
		to.messages++
	}
	if to != nil && ws.lists {
		to.seqs = append(to.seqs, seq)
		if len(to.seqs) > 2*to.messages+minKeySeqs {
			to.seqs = ws.messagesOf(to)
		}
	}
	if from == nil {
		return
	}
	ws.known--
	from.messages--
	switch {
	case from.messages == 0 && from.conn == nil && from.key.subscribers == 0:
		delete(ws.byKey, from.key)
	case !ws.lists:
	case from.messages == 0:
		from.seqs = from.seqs[:0]
	case from.seqs[0] == seq: // most workers answer in order, and so leave no stale entries
		from.seqs = from.seqs[1:]
	}
}

// messagesOf returns the sequences of a worker's messages, in ascending order.
func (ws *workers) messagesOf(x *worker) []uint64 {
	if x.messages == 0 {
		return nil
	}
	seqs := slices.Clone(x.seqs)
	if !ws.lists {
		seqs = slices.Collect(maps.Keys(ws.pending.msgs))
	}
	seqs = slices.DeleteFunc(seqs, func(seq uint64) bool {
		p, _ := ws.pending.get(seq)
		return p.worker() != x
	})
	slices.Sort(seqs)
	return slices.Compact(seqs)
}

func (ws *workers) unwatched(key workerKey) *worker {
	if ws.byKey[key] == nil {
		base.Put(&ws.byKey, key, &worker{key: key, reader: key.reader()})
	}
	return ws.byKey[key]
}

// hear takes news about the connection of a worker.
func (r *Runner) hear(x *worker, n News) {
	if n.Name != "" {
		x.name = strings.ToValidUTF8(n.Name[:min(len(n.Name), maxWorkerName)], "")
	}
	if !n.Ended && !n.Lost || r.workers.byKey[x.key] != x {
		return
	}
	x.stop()
	delete(r.workers.byKey, x.key)
	if n.Lost {
		r.stopFollowing(x)
		return
	}
	x.endedAt = r.wall.UnixNano()
	if r.acksAll() {
		r.repeatMessagesOf(x)
	}
	if !r.jobs.WatchesClients {
		return
	}
	// If the client has reconnected, its old pulls would get messages that count as lost at once.
	r.pulls.queue.keep(func(w *request) bool { return w.worker != x })
	seqs, withoutBuffer := r.workers.messagesOf(x), &recipient{client: x.key.Client, worker: x}
	for i, seq := range seqs {
		p, _ := r.pending.get(seq)
		next := p
		if p.state == inFlight {
			next = r.inFlightUntil(p, p.deadline)
			next.deadline -= int64(len(seqs) - i)  // the nanoseconds keep their order
			next.alone = p.alone && len(seqs) == 1 // it may have been delivered beside long jobs
		}
		next.to = withoutBuffer
		r.change(seq, p, next)
	}
}

// stopFollowing turns a worker whose node is lost into one that is not watched. Its messages still
// count for weir.worker_in_flight, because the connection may be the same when the node is back.
// With the ack policy all they have no worker, because they may have been lost with the link.
func (r *Runner) stopFollowing(x *worker) {
	for _, seq := range r.workers.messagesOf(x) {
		var to *worker
		if !r.acksAll() {
			to = r.workers.unwatched(workerKey{Client: x.key.Client, unwatched: true})
			to.name = x.name
		}
		p, _ := r.pending.get(seq)
		r.change(seq, p, p.with(to))
	}
	for _, w := range r.pulls.queue.list {
		if w.worker == x {
			w.worker = nil
		}
	}
	for _, a := range r.deltas.onCommit { // these pulls may wait again
		if g := a.gated; g != nil && g.pull != nil && g.pull.worker == x {
			g.pull.worker = nil
		}
	}
}

// inFlightUntil returns a message in flight whose ack wait ends at a time, or earlier if its client
// has disconnected.
func (r *Runner) inFlightUntil(p pendingMsg, at int64) pendingMsg {
	if x := p.worker(); x != nil && x.endedAt != 0 && r.jobs.WatchesClients {
		at = min(at, base.After(x.endedAt, r.jobs.AfterDisconnect))
	}
	return p.in(inFlight, at)
}

// stopWatching ends the watches of all workers.
func (ws *workers) stopWatching() {
	if ws == nil {
		return
	}
	for _, x := range ws.byKey {
		if x.conn != nil {
			x.stop()
		}
	}
}
