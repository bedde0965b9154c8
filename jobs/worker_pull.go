package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// pullAhead is how many more jobs a worker asks for if the server keeps to the worker's limit.
	// That saves a pull for each job.
	pullAhead = 256
	// silentAfter is how long pulls may go unanswered before the worker reports it.
	silentAfter = 5 * time.Second
	// rereadEvery is how often a worker that gets jobs reads its consumer again.
	rereadEvery = 10 * time.Second
)

// pulls is what a worker knows of its requests for jobs.
type pulls struct {
	roundEnd time.Time
	ahead    int           // pullAhead, or 0
	asked    int           // jobs that this round's pulls may still bring
	pulled   int           // jobs that this round has asked for
	open     int           // jobs that the pulls of this round and the last may still bring
	silent   time.Duration // the rounds that have ended since the last answer to a pull
	gotJobs  bool          // since the consumer was read
	status   string        // the last unusual answer to a pull, which is reported once
}

// prefetchLocked is how many jobs the worker takes ahead. The server's rate limits deliveries, so
// jobs that wait here could begin all at once.
func (w *worker) prefetchLocked() int {
	if w.info.HasRate {
		return 0
	}
	return w.Prefetch
}

// capacityLocked is how many jobs the worker wants to have.
func (w *worker) capacityLocked() int { return w.Concurrency + w.prefetchLocked() }

// surplusLocked returns how many jobs the worker has beyond its capacity.
func (w *worker) surplusLocked() int { return len(w.held) - w.answering - w.capacityLocked() }

func (w *worker) setConsumerLocked(c *queueInfo) {
	w.info, w.ahead = c, 0
	if c.PerWorker > 0 && c.PerWorker <= w.capacityLocked() {
		w.ahead = pullAhead
	}
}

// followConsumer learns of changed attempts and limits.
func (w *worker) followConsumer(ctx context.Context) {
	for sleep(ctx, rereadEvery) {
		w.mu.Lock()
		gotJobs := w.gotJobs
		w.gotJobs = false
		w.mu.Unlock()
		if !gotJobs {
			continue
		}
		c, err := w.readInfo(ctx)
		if err == nil { // the rounds report a missing server or consumer
			w.mu.Lock()
			w.setConsumerLocked(c)
			w.mu.Unlock()
		}
	}
}

// followConcurrency takes the values of ConcurrencyChanges.
func (w *worker) followConcurrency(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case n, isOpen := <-w.ConcurrencyChanges:
			if !isOpen {
				return
			}
			if err := w.setConcurrency(n); err != nil {
				w.OnError(err, nil)
			}
		}
	}
}

func (w *worker) setConcurrency(n int) error {
	if n < 1 {
		return fmt.Errorf("the concurrency stays as it is, because %d is below 1", n)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.Concurrency = n
	w.setConsumerLocked(w.info)
	w.wakeLocked()
	w.pullLocked()
	if most := w.info.PerWorker; most > 0 && most < n {
		return fmt.Errorf(tooFewInFlight, most, w.config.Consumer)
	}
	return nil
}

// sleep reports whether the time has passed before ctx has ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}

// runRounds keeps the jobs alive and pulls, until ctx ends.
func (w *worker) runRounds(ctx context.Context) {
	forgotten := time.Now()
	last := w.nc.LastError()
	for w.beginRound(); sleep(ctx, w.round); w.beginRound() {
		// The client does not say whose message was refused, so this reports those of others, too.
		err := w.nc.LastError()
		if err != last && errors.Is(err, nats.ErrPermissionViolation) {
			w.reportRarely(err.Error(), denied(err), nil)
		}
		last = err
		w.mu.Lock()
		wasSilent := w.silent >= silentAfter
		if !w.stopping && (w.pulled > 0 || !w.nc.IsConnected()) {
			w.silent += w.round
		}
		turnsSilent := !wasSilent && w.silent >= silentAfter
		if time.Since(forgotten) > time.Minute {
			clear(w.reported)
			forgotten = time.Now()
		}
		w.mu.Unlock()
		if turnsSilent {
			w.OnError(fmt.Errorf("no server has answered the worker of the stream %s for %v: "+
				"with a ping interval of 5s, its connection leaves a silent server sooner", w.config.Stream, silentAfter), nil)
		}
	}
}

func (w *worker) beginRound() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.roundEnd, w.asked = time.Now().Add(w.round), 0
	if !w.stopping {
		w.open, w.pulled = min(w.open, w.pulled), 0 // older pulls were lost
	}
	for a := range w.held {
		if a.hasBegun {
			a.ctx.start() // so that its time limit holds even if its handler never uses the context
		}
	}
	if !w.nc.IsConnected() {
		return
	}
	if !w.stopping && w.info.PutsOff { // the pull that has brought them has ended
		w.handBackLocked(w.surplusLocked(), errSurplus)
	}
	for a := range w.held {
		if !a.nakked {
			_ = w.nc.Publish(a.Reply, []byte("+WPI")) // the next round repeats it
		}
		if a.tracked && !a.answering {
			w.publishProgress(a)
		}
	}
	w.pullLocked()
}

func (w *worker) pullLocked() {
	free := w.capacityLocked() + w.ahead - len(w.held) - w.asked
	// So few jobs are not worth a pull. With a third of those that are taken ahead, two pulls are
	// on their way while the jobs of another run.
	tooFew := cmp.Or(w.ahead/2, w.prefetchLocked()/3)
	hasRoom := free > tooFew && len(w.held) <= w.capacityLocked()
	wantsJobs := !w.stopping && len(w.handlers) > 0
	if !hasRoom || !wantsJobs || !w.nc.IsConnected() {
		return
	}
	batch := min(free, cmp.Or(w.info.MaxBatch, free))
	expires := max(time.Until(w.roundEnd), time.Millisecond)
	pull := fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, expires)
	_ = w.nc.PublishRequest(w.pullSubject(), w.inbox, pull) // the next round repeats it
	w.asked += batch
	w.pulled += batch
	w.open += batch
}

func (w *worker) receive(m *nats.Msg) {
	if m.Reply == "" {
		w.receiveStatus(m.Header)
		return
	}
	a := w.newAttempt(m)
	a.stopping = w.stop.Done()
	a.worker = w
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended { // a stop has given up on a silent server, and the job's ack wait returns it
		return
	}
	a.confirmed = time.Now()
	w.jobs.Add(1)
	w.held[a] = true
	w.asked, w.silent, w.gotJobs = max(w.asked-1, 0), 0, true
	if w.surplusLocked() > 0 { // the consumer's limit may have been raised
		w.ahead = 0
	}
	w.settleLocked(1)
	w.backlog = append(w.backlog, a)
	w.wakeLocked()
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
	w.status, w.silent = status, 0
	w.settleLocked(rest)
	w.mu.Unlock()
	if isNew {
		w.OnError(fmt.Errorf("the consumer %s of the stream %s delivers no jobs (%s): if that lasts, see weir status, and that it exists",
			w.config.Consumer, w.config.Stream, status), nil)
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
