package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// WorkOptions are the options of Work.
type WorkOptions struct {
	// Concurrency is how many jobs run at once. The default is the consumer's
	// weir.worker_in_flight, or else 1, as in every named queue.
	Concurrency int
	// ConcurrencyChanges changes Concurrency while the worker runs, to each value that it receives.
	// If that is lower, the jobs that run still finish.
	ConcurrencyChanges <-chan int
	// OnDead gets each dead job of a named queue, in one of the workers that have it, and one at a
	// time. If it returns an error or panics, it is called again later. Timeout and StopTimeout
	// count for it, too. With OnDead, a worker needs no handlers.
	OnDead func(ctx context.Context, job JobInfo) error
	// Timeout is the time limit of an attempt, by default an hour. The attempt then fails, and no
	// longer counts as running, even if its handler ignores the end of its context.
	Timeout time.Duration
	// OnError is told of failed jobs and of trouble with the queue, from several goroutines. The
	// job has its payload as Data, and is nil if the error concerns none. By default, the standard
	// logger prints the errors.
	OnError func(err error, job *Job[[]byte])
	// StopTimeout gives a stop a deadline. No job begins after the stop, and those that still run
	// at the deadline are aborted. They all return to the queue without using an attempt.
	StopTimeout time.Duration
	// Prefetch is how many jobs the worker takes ahead of those that run, which makes short jobs
	// much faster. A stop returns them without using an attempt, but a crash costs each of them
	// one. Other workers and urgent jobs cannot overtake them. In a queue with a rate, no jobs are
	// taken ahead.
	Prefetch int
	// Hook runs around each handler, which next calls. The job has its payload as Data.
	Hook func(ctx context.Context, job *Job[[]byte], next func(context.Context) error) error
	// Cancellable ends the context of a job that is cancelled. In a named queue, that is always so.
	Cancellable bool
}

const defaultTimeout = time.Hour

// worker pulls by itself, because the client's Consume keeps jobs in a buffer where nothing can
// keep them alive. It works in rounds of a second. All pulls expire with their round, so the next
// round replaces any pull that was lost with a server or a connection.
type worker struct {
	*Queue
	WorkOptions
	stop     context.Context // ends when the worker is told to stop
	ctx      context.Context // has the caller's values, and never ends
	over     context.Context // has them, too, and has ended
	answers  context.Context // ends when a stop has waited long enough for confirmations
	handlers map[string]Handler
	inbox    string
	round    time.Duration
	hears    bool           // it listens to the advisories about cancels
	hinted   chan struct{}  // gets a value when there is a job to ask about
	jobs     sync.WaitGroup // counts held
	idle     chan bool      // goroutines wait here for their next job
	settled  chan struct{}  // gets a value when the worker stops and has no open pull

	keepsOrder    bool            // its consumer is ordered, which never changes
	untilDeadline context.Context // ends at the deadline of a stop
	passDeadline  context.CancelCauseFunc

	mu   sync.Mutex // also guards Concurrency
	info *queueInfo
	pulls
	held      map[*attempt]bool // jobs that run, or are in backlog
	answering int               // how many of them have ended
	backlog   []*attempt        // jobs that have not begun
	waking    bool              // a goroutine is on its way to backlog
	stopping  bool
	paused    bool            // jobs wait in backlog until the pulls have ended
	ended     bool            // the worker takes no more deliveries
	overdue   bool            // the deadline of the stop has passed
	reported  map[string]bool // troubles that were reported in this minute
}

// Work runs jobs until ctx ends. It then asks for no more, finishes those that it has or gets
// within about a second, and returns nil. StopTimeout and Prefetch change that. Work returns an
// error if it cannot read the consumer at its start, if the connection is closed, or if no server
// confirms its last answers. All other trouble goes to OnError, and the work continues.
func (q *Queue) Work(ctx context.Context, o WorkOptions, handlers ...Handler) error {
	w, err := q.newWorker(ctx, o, handlers)
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	changes := q.nc.StatusChanged(nats.RECONNECTING, nats.CONNECTED)
	defer q.nc.RemoveStatusListener(changes)
	w.hears = w.wantsAdvisories()
	if w.hears {
		stop, err := q.link.listen(q.nc, q.cancelSubject(), w.hint)
		if err != nil {
			return err
		}
		defer stop()
	}
	answers, giveUp := context.WithCancel(w.ctx)
	defer giveUp()
	w.answers = answers
	sub, err := q.nc.Subscribe(w.inbox, w.receive)
	if err != nil {
		return err
	}
	drained := make(chan struct{})
	lost := sync.OnceFunc(func() { close(drained) })
	sub.SetClosedHandler(func(string) { lost() })
	working, done := context.WithCancel(w.ctx)
	var background sync.WaitGroup
	background.Go(func() { w.runRounds(working) })
	background.Go(func() { w.followConsumer(working) })
	background.Go(func() { w.followCancels(working) })
	background.Go(func() { w.followConnection(working, changes) })
	background.Go(func() { w.followConcurrency(working) })
	polling, endPolls := context.WithCancel(ctx)
	var handlingDead sync.WaitGroup
	if w.OnDead != nil {
		handlingDead.Go(func() { w.followDead(polling) })
	}
	if !sub.IsValid() { // the connection has closed before the handler was set
		lost()
	}
	select {
	case <-ctx.Done():
	case <-drained: // with the connection
	}
	endPolls()
	if w.StopTimeout > 0 {
		background.Go(func() { w.keepDeadline(working, giveUp) })
	}
	w.drain(sub, drained)
	handlingDead.Wait()
	done()
	background.Wait()
	err = answers.Err()
	if err == nil {
		err = q.nc.FlushTimeout(firstWait)
	}
	if err != nil {
		return fmt.Errorf("no server answers, so the last jobs may run again: %w", err)
	}
	if ctx.Err() == nil {
		return nats.ErrConnectionDraining
	}
	return nil
}

func (q *Queue) newWorker(ctx context.Context, o WorkOptions, handlers []Handler) (*worker, error) {
	w := &worker{
		Queue: q, WorkOptions: o, stop: ctx, ctx: context.WithoutCancel(ctx), inbox: q.nc.NewInbox(),
		handlers: map[string]Handler{}, held: map[*attempt]bool{}, reported: map[string]bool{},
		idle: make(chan bool), settled: make(chan struct{}, 1), hinted: make(chan struct{}, 1),
	}
	over, end := context.WithCancel(w.ctx)
	end()
	w.over = over
	w.untilDeadline, w.passDeadline = context.WithCancelCause(w.ctx)
	for _, h := range handlers {
		w.handlers[h.kind] = h
		if err := h.check(); err != nil {
			return nil, err
		}
	}
	hasNegative := o.Concurrency < 0 || o.Prefetch < 0 || o.Timeout < 0 || o.StopTimeout < 0
	isIdle := len(handlers) == 0 && o.OnDead == nil
	if isIdle || len(w.handlers) < len(handlers) || hasNegative {
		return nil, errors.New("a worker needs handlers of different kinds or OnDead, and no negative options")
	}
	c, err := q.readInfo(ctx)
	if err != nil {
		return nil, err
	}
	if o.Prefetch > 0 && o.Concurrency == 0 && c.PerWorker > 0 {
		return nil, errors.New("set Concurrency beside Prefetch, because weir.worker_in_flight counts the jobs of both")
	}
	if o.OnDead != nil {
		if _, err := q.ask(ctx, "USE.DEAD", fields{"start": true}); err != nil {
			return nil, err
		}
	}
	w.keepsOrder = c.Ordered
	w.Concurrency, w.Timeout = cmp.Or(o.Concurrency, c.PerWorker, 1), cmp.Or(o.Timeout, defaultTimeout)
	w.Cancellable = o.Cancellable || q.isNamed()
	w.round = min(time.Second, cmp.Or(time.Duration(c.AckWait)*time.Millisecond/3, time.Second))
	if w.OnError == nil {
		w.OnError = func(err error, _ *Job[[]byte]) { log.Print(err) }
	}
	w.setConsumerLocked(c)
	w.checkConsumer(c)
	return w, nil
}

// checkConsumer reports the settings of the consumer that keep the worker from doing as it is told.
func (w *worker) checkConsumer(c *queueInfo) {
	report := func(format string, args ...any) { w.OnError(fmt.Errorf(format, args...), nil) }
	name := w.config.Consumer
	switch {
	case c.PerWorker > 0 && c.PerWorker < w.Concurrency:
		report(tooFewInFlight, c.PerWorker, name)
	case w.Prefetch > 0 && c.HasRate:
		report("the worker takes no jobs ahead, because its queue has a rate: leave out Prefetch")
	case c.PerWorker > 0 && c.PerWorker < w.Concurrency+w.Prefetch:
		report("only %d jobs are taken ahead: raise weir.worker_in_flight of the consumer %s, "+
			"once all its workers set their concurrency", c.PerWorker-w.Concurrency, name)
	}
	for _, warning := range c.Warnings {
		report("%s", warning)
	}
	for kind, h := range w.handlers {
		if c.Attempts > 0 && h.options.Attempts > c.Attempts {
			report("the kind %q gets only the %d attempts of its queue: raise those", kind, c.Attempts)
		}
	}
	if (w.StopTimeout > 0 || w.Prefetch > 0) && !c.PutsOff {
		report("a stop will run the jobs that have not begun, and those that its deadline ends use an attempt: %w", errCounted)
	}
}

const tooFewInFlight = "only %d jobs run at once: raise weir.worker_in_flight of the consumer %s"

var errCounted = errors.New("this consumer cannot put jobs off: set weir.retry_after on it")

// reportRarely reports a trouble once a minute, however many jobs have it. a may be nil.
func (w *worker) reportRarely(trouble string, err error, a *attempt) {
	const mostTroubles = 100
	w.mu.Lock()
	isNew := !w.reported[trouble] && len(w.reported) < mostTroubles
	if isNew {
		w.reported[trouble] = true
	}
	w.mu.Unlock()
	if isNew {
		w.OnError(err, rawJob(a))
	}
}

// report tells OnError what has become of a job.
func (w *worker) report(a *attempt, what string, err error) {
	w.OnError(fmt.Errorf("%s %s: %w", a.Subject, what, err), rawJob(a))
}
