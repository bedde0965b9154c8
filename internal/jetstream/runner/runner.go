// Package runner delivers the messages of consumers on the node that runs them.
//
// A consumer's replicated state says which messages were delivered and acknowledged. Its runner has
// the volatile state around that: waiting pull requests, redelivery timers and flow control
// windows. A runner reads messages from the stream's replica on its own node, sends them to
// clients, and reports deliveries and acks to the group's leader in numbered deltas. Anything that
// is not replicated yet may be lost with the runner. So delivery is at least once, and a message
// whose ack is committed is never delivered again. See DESIGN.md.
package runner

import (
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/balance"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
)

// Store is the read side of the stream's replica on this node. Header and Data of a message that is
// read point into buf, or into new memory if buf is too small.
type Store interface {
	Load(seq uint64, m *msg.Message, buf []byte) (bool, error)
	Has(seq uint64) (bool, error)
	Next(from uint64, f subject.Filter, m *msg.Message, buf []byte) (bool, error)
	// ReadRun appends the next matching messages to dst, as far as dst and buf have room, and at
	// least one if there is any. Their subjects point into buf, too. left counts the later matches.
	ReadRun(from uint64, f subject.Filter, dst []msg.Message, buf []byte) (run []msg.Message, left uint64, err error)
	// ReadListed is like ReadRun for ascending sequences. It may leave out any of them.
	ReadListed(seqs []uint64, dst []msg.Message, buf []byte) ([]msg.Message, error)
	// NumPending counts the matching messages from a sequence on. It is called in most turns, so it
	// must be cheap to repeat.
	NumPending(from uint64, f subject.Filter) (uint64, error)
	// SkipWhile calls skip with the sequence and subject of each message from a sequence on, until
	// skip returns false. It reads only the subjects. skip must not call the store.
	SkipWhile(from uint64, skip func(seq uint64, literal string) bool) error
	// Lasts finds the messages between from and upTo that are the last of their subject as of upTo.
	// It returns the first limit sequences in ascending order, and the total number.
	Lasts(from, upTo uint64, f subject.Filter, limit int) (seqs []uint64, n uint64, err error)
	State() msg.State
}

// Identity names a consumer and the epoch of its runner.
type Identity struct {
	Stream, Consumer string
	Group            base.GroupID // of the stream
	ID               uint64       // the consumer's ID within its stream
	Epoch            uint64
	// Scope is the part before the stream's name in the consumer's subjects for acks and flow
	// control; see the function Scope. It is empty for subjects of version 1.
	Scope string
}

// Runner delivers the messages of one consumer.
//
// Events (pulls, acks, wake-ups, commits) arrive from any goroutine and go to the mailbox. All
// other fields belong to the Scheduler's executor that runs the current turn. No two executors run
// the same runner at a time.
type Runner struct {
	env *Env
	id  Identity
	// ackPrefix is "$JS.ACK.[<scope>]<stream>.<consumer>."
	ackPrefix string
	// takesAcks is false with ack policy none, which no update changes.
	takesAcks bool
	// countsStamps is set once a pull's max_bytes has included a stamp. From then on, no border may
	// leave the stamp out for a delivery without acks, or the client would count fewer bytes.
	countsStamps bool

	mailbox
	status Status // for Status; updated after each turn, under mailbox.mu
	totals Totals

	progressed int64            // see Status.LastProgress
	deleted    *deletedInFlight // nil if there are none
	gaveUp     *gaveUp          // likewise
	keyless    int              // see Status.Keyless

	scheduling runState // guarded by Scheduler.mu

	cfg   *api.ConsumerConfig // shared with the replicated state; never changed
	state State               // without its lists
	jobs  *consumer.Jobs      // of state.Options; never nil
	// isJobQueue means that the consumer has options for jobs, and explicit acks.
	isJobQueue bool
	// gated means that a message is sent only after its delivery is committed or reserved; see
	// needsGate.
	gated       bool
	pausedUntil time.Time // in the cluster's time
	watched     string    // deliver subject whose interest the scheduler watches
	// resubscribed is set by the scheduler when a subscription to that subject begins or ends.
	resubscribed atomic.Bool
	pushesHeld   atomic.Bool      // see HoldPushes
	refusal      *refusedDelivery // the latest one, or nil
	withheld     *withheld        // nil unless a job is being cancelled

	unread
	skipping skipping
	pending  pendingSet
	holds    map[uint64]*hold // by stream sequence; nil: none
	// ended has the messages that recently stopped being pending without a dead letter. It is used
	// only if the consumer has dead letters. Any other message that is not pending may have become
	// a dead letter, so its ack is not confirmed. After a change of runner the set is empty, and a
	// client may miss the confirmation of an ack that counted.
	ended base.Recent[uint64, struct{}]
	// hasLetters means that messages may be waiting for their dead letters. That can be so even
	// after an update has removed the option.
	hasLetters bool
	redeliver  dueQueue // the due messages that have no key
	alone      lastAttempts
	retryLead  retryLead
	sweep      *restSweep // nil unless one is under way
	maxRetries int        // consumer.MaxRetries
	// keys is nil unless the consumer has keys. Its rule is then either order or sharing.
	keys          *keyQueues
	order         *order
	sharing       *sharing
	buffers       *buffers // nil without an order
	workers       *workers
	readers       readers
	receiptsUntil time.Duration // an elapsed time, or 0; see awaitsReceipts
	// returnedUpTo is the last sequence that may be a letter for another consumer, as far as
	// Returned has said.
	returnedUpTo uint64
	// retryAt is when to try again after a read failed, a connection was congested, or a client was
	// missing.
	retryAt        time.Time
	uncheckedBytes int    // bytes delivered since the last check for congestion
	congestedIn    uint64 // the last turn that found a congested connection
	// sentInTurn are the bytes delivered in this turn, and firstInTurn counts its first deliveries.
	sentInTurn, firstInTurn int

	pulls   waitingPulls
	pushing *pushState // nil for a pull consumer
	pace    *rateLimit // nil without a rate limit or replay at the original speed
	rate    bucket
	pin     pin

	// tally finds the node of the workers if follows is set; see mayFollow. isDrawn means that it
	// has found them steady in this turn.
	tally            balance.Tally
	fetches          fetchWatch
	follows, isDrawn bool

	deltas     deltaWriter
	numGated   int // gated deliveries not on the wire yet
	gatedBytes int // their size
	reserved   reservation
	doubts     []doubt // in the order of their sending
	// withdrawsAll means that a delivery was withdrawn that no other may overtake.
	withdrawsAll    bool
	withdrawn       []uint64 // see nextWithdrawn; entries may be stale
	withdrawnSorted uint64   // the last turn that has sorted them

	// drainedUntil is the end of the wait for a successor after Drain. No message is delivered
	// before it.
	drainedUntil time.Time
	succession   succession
	postponed    []*Ack // acks for the successor after Drain, and acks that waited for a hold or a search
	// inCharge means that this is the consumer's only runner as far as this node can tell, and that
	// no successor is about to be appointed. Only then does the runner deliver, or make decisions
	// such as giving a message up.
	inCharge bool

	turnClock
	turn   uint64    // counts turns
	active time.Time // the time of the last sign of use
	// unusedSince is the earliest time from which the inactive threshold counts. If active is
	// later, the threshold counts from active.
	unusedSince time.Time
	done        bool // closed during this turn
	// shrinkAt is when an idle runner gives its memory back.
	shrinkAt time.Time
	// scratch is the memory of the current turn.
	scratch *scratch
}

// Status is a runner's state for info requests and metrics.
type Status struct {
	Began       time.Time
	Waiting     int // pull requests
	PushBound   bool
	AckPending  int
	Redelivered int // pending messages that were delivered more than once
	Due         int // pending messages that are redelivered as soon as a client asks
	HeldBack    api.HeldBack
	// Refused says why the server does not let the next message through, or is empty.
	Refused string
	// LastUsed is the last time that a client pulled, received or acknowledged a message, or was
	// subscribed to the deliver subject.
	LastUsed time.Time
	Totals   Totals
	// LastProgress is when a client last sent "in progress", in unix ns, or 0.
	LastProgress int64
	// Uncommitted counts the deliveries and acks on their way to the log. Deleted counts the
	// messages that have left the stream, and whose acks may still arrive.
	Uncommitted, Deleted int
	// Reason is a frequent reason of the latest dead letters.
	Reason string
	// Keyless counts the latest messages that had no key for weir.order_by. Each message with a key
	// takes ten off.
	Keyless int
	// Workers is empty for a consumer that does not follow its workers.
	Workers balance.Workers
	HasRate bool // weir.rate or weir.tenant_rate
	Gated   bool // its deliveries wait for commits; see needsGate
}

// Totals count what has become of a consumer's messages since its runner began.
type Totals struct {
	Acked       uint64 // with ack policy none: delivered
	Redelivered uint64
	GivenUp     uint64 // reached max_deliver, or were terminated by a client
}

// New returns a runner for a consumer as of its replicated state. It does
// nothing until it is woken.
func New(env *Env, sched *Scheduler, id Identity, cfg *api.ConsumerConfig, st State) *Runner {
	r := &Runner{
		env: env, id: id,
		ackPrefix: api.AckPrefix + id.Scope + id.Stream + "." + id.Consumer + ".",
		takesAcks: cfg.AckPolicy != api.AckNone,
		unread:    newUnread(env.Store, &st),
		redeliver: dueQueue{state: due},
		alone:     lastAttempts{dueQueue: dueQueue{state: dueAlone}},
		pulls:     waitingPulls{round: 1},
		ended:     newEnded(),
		reserved:  reservation{inherited: st.Reserved},
		jobs:      &noJobs, maxRetries: consumer.MaxRetries,
	}
	r.begin(env)
	r.workers = newWorkers(cfg, &r.pending)
	r.mailbox.of, r.mailbox.sched = r, sched
	r.deltas, r.pulls.r, r.pin.r = deltaWriter{r: r, sent: st.Ticket, committed: st.Ticket, sentAt: r.elapsed - shareTime}, r, r
	if st.Options.HasKeys() {
		r.startKeys(&st)
	} else {
		r.resumeSkip(st.Position)
	}
	r.setOptions(st.Options)
	r.resumeRate(st.LastDelivered)
	r.hasLetters = r.sendsLetters()
	r.active, r.unusedSince = st.LastUsed, r.now
	if r.active.After(r.now) { // a clock is wrong, and its correction must not use up the threshold
		r.active = r.now
	}
	r.status.LastUsed, r.status.Began = r.active, r.now
	r.configure(cfg)
	if st.CameBack {
		r.tally.Defer()
	}
	r.adopt(&st)
	if r.jobs.WorkerInFlight > 0 {
		r.receiptsUntil = r.elapsed + maxPassOnTime
	}
	if st.Pin.ID != "" {
		r.pin.pinState = pinState{id: st.Pin.ID, since: st.Pin.Since, seen: r.now}
	}
	st.Pending, st.Waiting, st.Endings, st.Abandoned, st.LastUsed = nil, nil, nil, nil, r.active
	r.state = st
	return r
}

var noJobs consumer.Jobs

// setOptions applies the consumer's options. The caller must call configure next.
func (r *Runner) setOptions(o *consumer.Options) {
	before := r.jobs
	r.state.Options, r.jobs = o, &noJobs
	if o != nil {
		r.jobs = &o.Jobs
	}
	if r.judgesWorkers() {
		r.workers.listMessages()
	}
	r.rate.change(before.Rate, r.jobs.Rate, r.elapsed)
	if r.keys != nil {
		r.keys.options = o
	}
	if r.sharing != nil {
		for _, t := range r.sharing.tenants {
			t.rate.change(before.TenantRate, r.jobs.TenantRate, r.elapsed)
		}
		r.sharing.reviewAll()
	}
}

func (r *Runner) configure(cfg *api.ConsumerConfig) {
	switch {
	case cfg.DeliverSubject == "":
		r.pushing = nil
	case cfg.DeliverSubject != r.watched:
		r.pushing = &pushState{r: r, subscribers: r.subscribersRecipient(firstSubscribers)}
	}
	switch paced := cfg.RateLimit > 0 || cfg.ReplayPolicy == api.ReplayOriginal; {
	case !paced:
		r.pace = nil
	case r.pace == nil:
		r.pace = new(rateLimit)
	}
	group := ""
	if r.cfg != nil {
		group = r.group()
	}
	r.cfg = cfg
	r.follows = r.mayFollow()
	if !r.follows {
		r.tally = balance.Tally{}
	}
	r.filter = subject.NewFilter(cfg.Filters()...)
	r.gated, r.isJobQueue = r.needsGate(), r.state.Options.HasJobs() && cfg.AckPolicy == api.AckExplicit
	r.ahead, r.lasts = run{}, lastPerSubject{}
	r.pausedUntil = time.Time{}
	if cfg.PauseUntil != nil && cfg.PauseUntil.After(r.wall) {
		r.pausedUntil = *cfg.PauseUntil
	}
	if !cfg.Pins(group) {
		r.pin.pinState = pinState{} // as the replicated state does
	}
}

// watch makes the scheduler wake the runner when interest in subj changes. Only a turn may call it,
// because a runner that is still being built must not be woken.
func (r *Runner) watch(subj string) {
	if r.watched == subj {
		return
	}
	if r.watched != "" {
		r.sched.interest.Remove(r.watched, "", r)
	}
	r.watched = subj
	if subj != "" {
		r.sched.interest.Insert(subj, "", r)
	}
}

// Epoch returns the epoch in which the runner was appointed.
func (r *Runner) Epoch() uint64 { return r.id.Epoch }

// Identity names the consumer.
func (r *Runner) Identity() Identity { return r.id }

// ConsumerID is the ID of the runner's consumer, within its stream.
func (r *Runner) ConsumerID() uint64 { return r.id.ID }

// Status returns the figures of the last turn.
func (r *Runner) Status() Status {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.status
}

// step runs one turn: it handles events, delivers messages, and sends a delta. more is true if
// further messages could be delivered at once. Otherwise wake is the clock's elapsed time at which
// the runner needs its next turn without an event.
func (r *Runner) step(s *scratch) (more bool, wake time.Duration) {
	in, ok := r.takeInbox()
	if !ok {
		return false, forever
	}
	r.scratch = s
	if by, keepsAdopted := r.begin(r.env); by != 0 {
		r.pending.shift(by.Round(time.Microsecond), keepsAdopted, r.recordShifted) // see ownTime
	}
	now := r.now
	r.retryAt = time.Time{}
	r.turn++
	r.lasts.deleted = 0
	r.pulls.expire(now) // first, so that expired pulls do not count against new ones
	r.inheritReserved() // before the acks of these messages
	r.handle(&in)
	if len(s.confirmed) > 0 {
		r.env.Confirm(s.confirmed)
		clear(s.confirmed)
		s.confirmed = s.confirmed[:0]
	}
	if r.done {
		s.batch.Flush()
		r.sendLastDelta()
		r.closeNow()
		s.callSynced()
		return false, forever
	}
	was, isLive := r.inCharge, r.env.Live()
	r.inCharge = isLive && !r.isDrained(now)
	if r.inCharge {
		if !was {
			r.buffers.restart(r.elapsed)
		}
		r.takePostponed()
		r.endPause()
		r.expireAckWaits()
	}
	r.pulls.expire(now)
	r.pulls.endPolls(isLive, now)
	r.pin.expire(now)
	r.pushing.checkInterest(now)
	r.firstInTurn, r.pulls.stalled = 0, !r.inCharge
	more = r.inCharge && r.work()
	r.reserve(r.firstInTurn)
	r.endDoubts(r.elapsed)
	r.pushing.repeatLast()
	s.batch.Flush()
	r.pulls.beat(now)
	r.pushing.beat(now)
	r.skipUnmatched()
	r.deltas.flush(now)
	r.checkInactive(now)
	r.expireDeleted()
	r.publishStatus()
	if r.isDrawn {
		r.isDrawn = false
		r.env.Drawn(r)
	}
	r.scratch, r.ahead = nil, run{}
	s.callSynced()
	if more {
		return true, 0
	}
	r.shrink(now)
	if at := r.nextWake(now); !at.IsZero() {
		return false, time.Duration(base.After(int64(r.elapsed), at.Sub(now)))
	}
	return false, forever
}

// work delivers messages, and continues the passes that take several turns. It reports whether it
// has more to do at once.
func (r *Runner) work() (more bool) {
	sweeps := r.sweep != nil && r.sweepOn()
	more = !r.awaitsStore && r.deliver(r.now)
	switch {
	case r.awaitsStore:
	case r.sharing != nil && r.sharing.caughtUp:
		more = r.prune() || more
	case r.order != nil && !more:
		more = r.finishScans()
	}
	return more || sweeps
}

// recordShifted replicates a deadline that has moved, for a runner that takes over.
func (r *Runner) recordShifted(seq uint64, p pendingMsg) {
	if p.state == resting {
		r.recordRest(seq, p, p.deadline)
		return
	}
	since := p.deadline - int64(r.ackWait(uint64(p.deliveries)))
	if r.jobs.WatchesClients && !p.postdated { // the next runner begins the wait again, and no later
		since = min(since, r.wall.UnixNano())
	}
	r.deltas.recordTouch(seq, since)
}

// shrink frees memory when a consumer that once had many pending messages has been idle for
// idleShrink.
func (r *Runner) shrink(now time.Time) {
	switch {
	case !r.pending.large():
		r.shrinkAt = time.Time{}
	case r.shrinkAt.IsZero() || r.active.Equal(now):
		r.shrinkAt = now.Add(idleShrink)
	case !now.Before(r.shrinkAt):
		r.pending, r.deltas.onCommit, r.shrinkAt = pendingSet{}, append([]commitAction(nil), r.deltas.onCommit...), time.Time{}
	}
}

// idleShrink is how long an idle runner keeps its memory.
const idleShrink = 10 * time.Second

func (r *Runner) handle(in *inbox) {
	for _, seq := range in.tooLate {
		r.takeBackAck(seq)
	}
	// Before the commits, so that a message which has left the stream does not pass the gate.
	for _, seq := range in.gone {
		if p, ok := r.pending.get(seq); ok {
			r.lose(seq, p)
		}
	}
	r.deltas.commitTo(in.committed)
	if in.stored {
		r.dropGone()
	}
	if in.acks != nil {
		for i := range in.acks.list {
			if r.isDrained(r.now) {
				r.postpone(in.acks.list[i])
				continue
			}
			r.handleAck(&in.acks.list[i], r.now)
		}
		in.acks.release()
	}
	for _, e := range in.events {
		if r.done {
			return
		}
		e(r)
	}
}

// closeNow ends the runner and frees its memory. Operations that were not sent are lost, and
// uncommitted deltas may be lost, too.
func (r *Runner) closeNow() {
	r.watch("")
	r.workers.stopWatching()
	r.abortRequests()
	r.sweep, r.alone, r.doubts = nil, lastAttempts{}, nil
	r.keys, r.order, r.sharing, r.workers = nil, nil, nil, nil
	r.pulls.queue, r.deltas.onCommit, r.pending, r.redeliver = requestQueue{}, nil, pendingSet{}, dueQueue{}
	r.scratch, r.ahead, r.postponed, r.buffers = nil, run{}, nil, nil
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed, r.in, r.status = true, inbox{}, Status{}
	r.listAcksLocked()
}

func (r *Runner) publishStatus() {
	s := Status{
		Waiting: r.pulls.queue.present(), PushBound: r.pushing.isBound(), AckPending: r.numAckPending(), Redelivered: r.pending.redelivered, Due: r.numDue(),
		LastUsed: r.active, Totals: r.totals, HeldBack: r.throttledBy(), Refused: r.refusal.current(r.now),
		LastProgress: r.progressed, Uncommitted: r.deltas.uncommitted + r.deltas.rec.count, Deleted: r.deleted.len(), Keyless: r.keyless,
		Workers: r.tally.Workers, HasRate: r.jobs.Rate.Interval > 0 || r.jobs.TenantRate.Interval > 0, Gated: r.gated,
	}
	if r.gaveUp != nil {
		s.Reason = r.gaveUp.reason
	}
	r.mu.Lock()
	s.Began = r.status.Began
	r.status, r.acking = s, r.deltas.uncommitted > 0 || r.deltas.rec.urgency != patient
	r.listAcksLocked()
	r.mu.Unlock()
}
