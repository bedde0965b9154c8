package mqtt

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
)

// admission limits how many clients of one account work on their sessions at a time. If a fleet
// began all sessions at once, nearly every request to JetStream would time out, and the devices
// would try again for ever. With the limit they wait for a turn, where no timeout runs.
//
// The limit follows JetStream's speed. It grows with each turn during which all answers were quick,
// so a fast server soon has hundreds of turns under way, and it shrinks with each turn during which
// an answer was slow. An answer is slow by its time in queues, not by its time on the line (see
// latencies). The limit never jumps to what a long line seems to have room for, because the first
// answers over a narrow line that has stalled look the same. Each account has at least one turn,
// and never waits for the turns of another account.
type admission struct {
	accounts *atomic.Int64 // counts the accounts of the server that have turns under way

	mu      sync.Mutex
	running int
	earned  int                    // turns beyond the account's share of sharedTurns
	waiting [opening + 1][]*waiter // for each task, the newest last
	// answers covers the time since running was last 0, because a line may have changed since.
	answers latencies
}

const (
	// sharedTurns is divided among the accounts that have turns under way. A tenth of a processor
	// completes that many in about a second.
	sharedTurns = 32
	// maxEarnedTurns keeps the requests of an account within JetStream's queues.
	maxEarnedTurns = 480
	// A request on the line is in no queue, so an account may earn one more turn for each
	// distancePerTurn of the round trip.
	distancePerTurn = 250 * time.Microsecond
)

// task is what a client needs a turn for. The earlier tasks go first, so that the server finishes
// what it has begun before it accepts more clients.
type task int

const (
	subscribing task = iota
	opening
)

type waiter struct {
	task   task
	since  time.Duration // in Clock.Elapsed time
	result chan error    // gets nil with a turn, or the reason why there is none
}

// join grants w a turn at once, or queues it.
func (a *admission) join(w *waiter) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.running == 0 {
		a.accounts.Add(1)
		a.answers = latencies{}
	}
	a.waiting[w.task] = append(a.waiting[w.task], w)
	a.grantLocked()
}

// grantLocked grants the free turns. The newest CONNECT goes first: clients give up after some
// seconds and try again, so in the order of arrival each would leave just after its turn has begun.
func (a *admission) grantLocked() {
	most := max(1, sharedTurns/int(a.accounts.Load())) + a.earned
	for task, list := range a.waiting {
		for ; len(list) > 0 && a.running < most; a.running++ {
			if task == int(opening) {
				last := len(list) - 1
				list[last].result <- nil
				list = list[:last]
			} else {
				list[0].result <- nil
				list = list[1:]
			}
		}
		a.waiting[task] = list
	}
}

// begin is called when a turn was granted. It returns the function that ends the turn.
func (a *admission) begin() (end func()) {
	a.mu.Lock()
	defer a.mu.Unlock()
	quick, slow := a.answers.quick, a.answers.slow
	return func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		switch {
		case a.answers.slow != slow:
			a.earned = max(a.earned-1, 0)
		case a.answers.quick != quick && a.numWaitingLocked() > 0:
			a.earned = min(a.earned+1, maxEarnedTurns+int(a.answers.distance/distancePerTurn))
		}
		a.running--
		a.grantLocked()
		if a.running == 0 {
			a.accounts.Add(-1)
			a.earned, a.waiting = 0, [len(a.waiting)][]*waiter{}
		}
	}
}

// backlog returns how many clients wait, and whether slow answers are a reason for that.
func (a *admission) backlog() (numWaiting int, isOverloaded bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.numWaitingLocked(), a.answers.slow > 0
}

func (a *admission) numWaitingLocked() int {
	return len(a.waiting[subscribing]) + len(a.waiting[opening])
}

// noteAnswer records how long a call to JetStream took.
func (s *store) noteAnswer(c *call, isAnswered bool) {
	a, clock, timeout := &s.admission, s.service.cfg.Clock, s.service.apiTimeout()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.running == 0 {
		return
	}
	a.answers.note(c.kind, timeout-c.deadline.Sub(clock.Now()), timeout, isAnswered)
}

// dismiss ends the wait of the waiters that match.
func (a *admission) dismiss(reason error, matches func(*waiter) bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for task, list := range a.waiting {
		a.waiting[task] = slices.DeleteFunc(list, func(w *waiter) bool {
			if !matches(w) {
				return false
			}
			w.result <- reason
			return true
		})
	}
}

// noteOutcome is called with the result of a request that is not repeated any more. While the
// account's streams are unavailable, each turn lasts a whole timeout. Clients do not queue behind
// such turns: a new client is refused, so that it tries another server, and the others continue
// without a turn.
func (s *store) noteOutcome(err error) {
	if isTemporary(err) {
		before := s.service.cfg.Clock.Elapsed() - s.service.apiTimeout()/2
		s.admission.dismiss(err, func(w *waiter) bool { return w.since <= before })
	}
}

// longestWait ends the wait of a CONNECT whose client may have left unnoticed.
const longestWait = 2 * time.Minute

var (
	errLeft = errors.New("the client has left")
	errBusy = errors.New("too many clients connect at once")
)

// awaitTurn waits for a turn. The caller must call end, even after an error. The turn lasts until
// then, and until the requests that the client has begun meanwhile are answered (see extendTurn).
//
// The wait ends with errEnded if the server ends the connection, because a stop or the client's
// next connection, which holds a turn, then waits for this one.
func (c *client) awaitTurn(t task) (end func(), err error) {
	a := &c.store.admission
	w := &waiter{task: t, since: c.service.cfg.Clock.Elapsed(), result: make(chan error, 1)}
	a.join(w)
	if err := c.await(w); err != nil {
		return func() {}, err
	}
	done := sync.OnceFunc(a.begin())
	turn := join(func(error) { done() })
	c.turn.Store(turn)
	return func() { turn.done(nil) }, c.checkWait(w)
}

// await returns the result of a wait.
func (c *client) await(w *waiter) error {
	for len(w.result) == 0 {
		c.wasQueued = true
		var reason error
		due, timer := base.Due(c.service.cfg.Clock, c.service.apiTimeout())
		select {
		case err := <-w.result:
			timer.Stop()
			return err
		case <-c.refused:
			timer.Stop()
			reason = errEnded
		case <-due:
			reason = c.checkWait(w)
		}
		if reason != nil {
			c.store.admission.dismiss(reason, func(other *waiter) bool { return other == w })
		}
	}
	return <-w.result
}

// checkWait returns an error if a CONNECT is no longer worth a turn. A client that has closed the
// connection after a short wait is served, because it may have published without waiting for
// CONNACK.
func (c *client) checkWait(w *waiter) error {
	s := c.service
	waited := s.cfg.Clock.Elapsed() - w.since
	if w.task != opening || waited < s.apiTimeout() {
		return nil
	}
	numWaiting, isOverloaded := c.store.admission.backlog()
	if isOverloaded && s.warned.DueFor(c.Account().Name(), errBusy, s.cfg.Clock.Now()) {
		s.cfg.Logger.Warnf("MQTT clients of account %q connect faster than JetStream opens their sessions: %d wait for their turn",
			c.Account().Name(), numWaiting)
	}
	switch {
	case c.HasLeft():
		return errLeft
	case waited >= longestWait:
		return errBusy
	}
	return nil
}

// extendTurn makes the client's turn, if it has one, last until done is called. Any goroutine may
// call it.
func (c *client) extendTurn() (done func(error)) {
	turn := c.turn.Load()
	if turn == nil {
		return func(error) {}
	}
	turn.add()
	return turn.done
}
