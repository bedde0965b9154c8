package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// WorkOptions are the options of Work.
type WorkOptions struct {
	// Concurrency is how many jobs run at once. The default is the consumer's
	// weir.worker_in_flight, or else 1.
	Concurrency int
	// Timeout is the time limit of an attempt, by default an hour. The attempt then fails, and no
	// longer counts as running, even if its handler ignores the end of its context.
	Timeout time.Duration
	// OnError is told of failed jobs and of trouble with the queue, from several goroutines. The
	// job has its payload as Data, and is nil if the error concerns none. By default, the standard
	// logger prints the errors.
	OnError func(err error, job *Job[[]byte])
}

type consumerConfig struct {
	AckWait  time.Duration `json:"ack_wait"`
	MaxBatch int           `json:"max_batch"`
	Metadata map[string]string
}

const (
	// pullAhead is how many more jobs a worker asks for if the server keeps to the worker's limit.
	// That saves a pull for each job.
	pullAhead = 256
	// confirmFrom is the duration from which a job is worth waiting until its ack has arrived.
	confirmFrom = 100 * time.Millisecond
	// lostAfter is how long after its round a stop waits for the end of a pull.
	lostAfter = time.Second
)

// worker pulls by itself, because the client's Consume keeps jobs in a buffer where nothing can
// keep them alive. It works in rounds of a second. All pulls expire with their round, so the next
// round replaces any pull that was lost with a server or a connection.
type worker struct {
	*Queue
	WorkOptions
	ctx      context.Context // has the caller's values, and never ends
	handlers map[string]Handler
	inbox    string
	round    time.Duration
	ahead    int
	maxBatch int
	jobs     sync.WaitGroup // counts held
	idle     chan bool      // goroutines wait here for their next job
	settled  chan struct{}  // gets a value when the worker stops and has no open pull

	mu       sync.Mutex
	roundEnd time.Time
	asked    int                // jobs that this round's pulls may still bring
	pulled   int                // jobs that this round has asked for
	open     int                // jobs that the pulls of this round and the last may still bring
	held     map[*nats.Msg]bool // jobs that run, or are in backlog; false from their nak on
	backlog  []*nats.Msg        // jobs that have not begun
	waking   bool               // a goroutine is on its way to backlog
	stopping bool
	paused   bool   // jobs wait in backlog until the pulls have ended
	status   string // the last unusual answer to a pull, which is reported once
}

// Work runs jobs until ctx ends. It then asks for no more, finishes those that it has or gets
// within about a second, and returns nil. It returns an error if it cannot read the consumer at its
// start, if the connection is closed, or if no server confirms its last answers. All other trouble
// goes to OnError, and the work continues.
func (q *Queue) Work(ctx context.Context, o WorkOptions, handlers ...Handler) error {
	w, err := q.newWorker(ctx, o, handlers)
	if ctx.Err() != nil {
		return nil
	}
	if err != nil {
		return err
	}
	sub, err := q.nc.Subscribe(w.inbox, w.receive)
	if err != nil {
		return err
	}
	drained, done := make(chan struct{}), make(chan struct{})
	lost := sync.OnceFunc(func() { close(drained) })
	sub.SetClosedHandler(func(string) { lost() })
	var rounds sync.WaitGroup
	rounds.Go(func() { w.runRounds(done) })
	if !sub.IsValid() { // the connection has closed before the handler was set
		lost()
	}
	select {
	case <-ctx.Done():
	case <-drained: // with the connection
	}
	w.endPulls(drained)
	if sub.Drain() == nil {
		<-drained
	}
	w.mu.Lock()
	w.paused = false
	w.wakeLocked()
	w.mu.Unlock()
	w.jobs.Wait()
	close(w.idle)
	close(done)
	rounds.Wait()
	if err := q.nc.FlushTimeout(firstWait); err != nil {
		return fmt.Errorf("no server answers, so the last jobs may run again: %w", err)
	}
	if ctx.Err() == nil {
		return nats.ErrConnectionDraining
	}
	return nil
}

// endPulls stops pulling, and waits until the server has ended the open pulls. Their jobs still
// run: in a cluster, a job can be on its way when a subscription ends, and would lose an attempt.
// They run afterwards, because each answer would make the server send another.
func (w *worker) endPulls(drained <-chan struct{}) {
	w.mu.Lock()
	w.stopping, w.paused = true, true
	w.settleLocked(0)
	end := w.roundEnd.Add(lostAfter)
	w.mu.Unlock()
	select {
	case <-w.settled:
	case <-drained:
	case <-time.After(time.Until(end)):
	}
}

// settleLocked notes that the pulls have brought n jobs, or have ended without them.
func (w *worker) settleLocked(n int) {
	w.open = max(w.open-n, 0)
	if w.open == 0 && w.stopping {
		select {
		case w.settled <- struct{}{}:
		default:
		}
	}
}

func (q *Queue) newWorker(ctx context.Context, o WorkOptions, handlers []Handler) (*worker, error) {
	w := &worker{
		Queue: q, WorkOptions: o, ctx: context.WithoutCancel(ctx), inbox: q.nc.NewInbox(),
		handlers: map[string]Handler{}, held: map[*nats.Msg]bool{}, idle: make(chan bool),
		settled: make(chan struct{}, 1),
	}
	for _, h := range handlers {
		w.handlers[h.kind] = h
	}
	if len(handlers) == 0 || len(w.handlers) < len(handlers) || o.Concurrency < 0 || o.Timeout < 0 {
		return nil, errors.New("a worker needs handlers of different kinds, and no negative options")
	}
	a, err := q.request(ctx, &nats.Msg{Subject: w.consumerAPI("INFO")}, false)
	if err != nil {
		return nil, err
	}
	if a.Jobs == nil {
		if err := w.checkServer(ctx); err != nil {
			return nil, err
		}
	}
	config := cmp.Or(a.Config, &consumerConfig{})
	limit, _ := strconv.Atoi(config.Metadata["weir.worker_in_flight"]) // 0 without the option
	w.Concurrency, w.Timeout = cmp.Or(o.Concurrency, limit, 1), cmp.Or(o.Timeout, time.Hour)
	w.round, w.maxBatch = min(time.Second, cmp.Or(config.AckWait/3, time.Second)), config.MaxBatch
	if w.OnError == nil {
		w.OnError = func(err error, _ *Job[[]byte]) { log.Print(err) }
	}
	if limit > 0 && limit <= w.Concurrency {
		w.ahead = pullAhead
	}
	if limit > 0 && limit < w.Concurrency {
		w.OnError(fmt.Errorf("only %d jobs run at once: raise weir.worker_in_flight of the consumer %s", limit, q.config.Consumer), nil)
	}
	return w, nil
}

// checkServer sends a request that only Weir answers.
func (w *worker) checkServer(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, firstWait+laterWait)
	defer cancel()
	m := &nats.Msg{Subject: w.consumerAPI("PENDING"), Data: []byte(`{"limit":1}`)}
	_, err := w.request(ctx, m, false)
	if errors.Is(err, ErrUnknownOutcome) {
		return fmt.Errorf("a worker needs Weir, and this server does not answer %s: "+
			"nats-server would ignore the delays of retries, and store results more than once", m.Subject)
	}
	return err
}

func (w *worker) consumerAPI(verb string) string {
	return w.config.API + ".CONSUMER." + verb + "." + w.config.Stream + "." + w.config.Consumer
}

// runRounds keeps the jobs alive and pulls, until done is closed.
func (w *worker) runRounds(done <-chan struct{}) {
	reported := ""
	for {
		w.mu.Lock()
		w.roundEnd, w.asked = time.Now().Add(w.round), 0
		if !w.stopping {
			w.open, w.pulled = min(w.open, w.pulled), 0 // older pulls were lost
		}
		if w.nc.IsConnected() {
			for m, inProgress := range w.held {
				if inProgress {
					_ = w.nc.Publish(m.Reply, []byte("+WPI")) // the next round repeats it
				}
			}
		}
		w.pullLocked()
		w.mu.Unlock()
		select {
		case <-time.After(w.round):
		case <-done:
			return
		}
		err := w.nc.LastError()
		if isDenial(err, w.consumerAPI("MSG.NEXT"), "$JS.ACK.", w.inbox) && err.Error() != reported {
			reported = err.Error()
			w.OnError(denied(err), nil)
		}
	}
}

func (w *worker) pullLocked() {
	free := w.Concurrency + w.ahead - len(w.held) - w.asked
	if free <= w.ahead/2 || w.stopping || len(w.held) > w.Concurrency || !w.nc.IsConnected() {
		return
	}
	batch, expires := min(free, cmp.Or(w.maxBatch, free)), max(time.Until(w.roundEnd), time.Millisecond)
	pull := fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, expires)
	_ = w.nc.PublishRequest(w.consumerAPI("MSG.NEXT"), w.inbox, pull) // the next round repeats it
	w.asked += batch
	w.pulled += batch
	w.open += batch
}

func (w *worker) receive(m *nats.Msg) {
	if m.Reply == "" {
		w.receiveStatus(m.Header)
		return
	}
	w.jobs.Add(1)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.held[m] = true
	w.asked = max(w.asked-1, 0)
	w.settleLocked(1)
	w.backlog = append(w.backlog, m)
	w.wakeLocked()
}

func (w *worker) mayBeginLocked() bool {
	return !w.paused && len(w.backlog) > 0 && len(w.held)-len(w.backlog) < w.Concurrency
}

// wakeLocked makes sure that a goroutine is on its way while a job may begin. One at a time is
// enough, because each calls this again before it begins a job. So short jobs run in a row, and
// their acks share a write to the connection.
func (w *worker) wakeLocked() {
	if w.waking || !w.mayBeginLocked() {
		return
	}
	w.waking = true
	select {
	case w.idle <- true:
	default:
		go w.serve()
	}
}

// serve runs jobs until idle is closed.
func (w *worker) serve() {
	for woken := true; woken; woken = <-w.idle {
		w.mu.Lock()
		w.waking = false
		for w.mayBeginLocked() {
			m := w.backlog[0]
			w.backlog = w.backlog[1:]
			w.wakeLocked()
			w.mu.Unlock()
			w.run(m)
			w.mu.Lock()
		}
		w.mu.Unlock()
	}
}

func (w *worker) receiveStatus(header nats.Header) {
	code, description := header.Get("Status"), header.Get("Description")
	rest, _ := strconv.Atoi(header.Get("Nats-Pending-Messages")) // 0 without the header
	status := code + " " + cmp.Or(description, "No Responders")
	if code == "408" || description == "Leadership Change" || description == "Server Shutdown" {
		status = ""
	}
	w.mu.Lock()
	isNew := status != "" && status != w.status
	w.status = status
	w.settleLocked(rest)
	w.mu.Unlock()
	if isNew {
		w.OnError(fmt.Errorf("the consumer %s of the stream %s delivers no jobs (%s): if that lasts, see weir status, and that it exists",
			w.config.Consumer, w.config.Stream, status), nil)
	}
}

// run does a job. Either the handler or the time limit finishes it, whichever comes first.
func (w *worker) run(m *nats.Msg) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(w.ctx, w.Timeout)
	defer cancel()
	inTime := context.AfterFunc(ctx, func() {
		w.finish(m, began, nil, fmt.Errorf("the time limit of %v has passed", w.Timeout))
	})
	var result *nats.Msg
	err := errors.New("the handler has ended its goroutine")
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("panic: %v\n%s", p, debug.Stack())
		}
		if ctx.Err() == nil && inTime() {
			w.finish(m, began, result, err)
		}
	}()
	d := w.parse(m)
	handler, ok := w.handlers[d.kind]
	if !ok {
		handler, ok = w.handlers[""]
	}
	if !ok { // not permanent, because a newer worker may have it
		err = fmt.Errorf("this worker has no handler for the kind %q", d.kind)
		if !strings.HasPrefix(m.Subject, w.config.Subject+".") {
			err = fmt.Errorf("%w: the subject does not begin with %q, so set the queue's option Subject", err, w.config.Subject+".")
		}
		return
	}
	result, err = handler.run(ctx, d)
}

// finish answers a job, and gives its place to the next one.
func (w *worker) finish(m *nats.Msg, began time.Time, result *nats.Msg, err error) {
	if err := w.answer(m, began, result, err); err != nil {
		w.report(m, "may run again", err)
	}
	defer w.jobs.Done()
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.held, m)
	w.wakeLocked()
	w.pullLocked()
}

func (w *worker) answer(m *nats.Msg, began time.Time, result *nats.Msg, err error) error {
	if result != nil {
		_, err = w.request(w.ctx, result, true)
		if err == nil || code(err) == codeNotPending { // another attempt has ended the job
			return nil
		}
		err = fmt.Errorf("cannot store the result: %w", err)
	}
	body := []byte("+ACK")
	if err != nil {
		w.report(m, "has failed", err)
		body = failed(err)
		w.mu.Lock()
		w.held[m] = false // "in progress" would replace the delay of the retry with the ack wait
		w.mu.Unlock()
	} else if time.Since(began) < confirmFrom && w.nc.IsConnected() {
		return w.nc.Publish(m.Reply, body)
	}
	_, err = w.request(w.ctx, &nats.Msg{Subject: m.Reply, Data: body}, false)
	return err
}

// report tells OnError what has become of a job.
func (w *worker) report(m *nats.Msg, what string, err error) {
	job := newJob[[]byte](w.parse(m))
	job.Data = m.Data
	w.OnError(fmt.Errorf("%s %s: %w", m.Subject, what, err), job)
}
