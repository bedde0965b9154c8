package jsroute

import (
	"cmp"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/pulls"
)

// Held requests are retried every retryPause, until an attempt fails after they have waited for
// holdLimit on this node. The first pauses are shorter, starting at firstRetryPause, because a
// server learns its leaders a moment after it starts. When very many requests wait (such as the
// pulls of all consumers whose node has just died), the pause is retryShare times the duration of
// the last round, so that the node has time for other work.
const (
	firstRetryPause = time.Millisecond
	retryPause      = 20 * time.Millisecond
	maxRetryPause   = 300 * time.Millisecond
	retryShare      = 3
	holdLimit       = 4 * time.Second
	maxWaiting      = 128 << 10
	// interestTime is the longest that a request stays early. Its client may not be listening at
	// all.
	interestTime = time.Second
)

// waiting holds the requests that are early or held. A single timer retries all of them.
type waiting struct {
	clock base.Clock
	retry func(*Request) // calls add for a request that has to wait longer

	mu      sync.Mutex
	list    []*Request
	timer   base.Timer    // set while list is not empty, except during a retry
	pause   time.Duration // the pause before the current retry
	trying  bool
	stopped bool
}

// add keeps a request for another attempt. It returns false if too many requests are waiting.
func (w *waiting) add(r *Request, as state) bool {
	r.wait(w.clock)
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.list) >= maxWaiting {
		return false
	}
	if w.stopped {
		return true
	}
	r.state = as
	w.list = append(w.list, r)
	if w.timer == nil && !w.trying {
		w.pause = firstRetryPause
		if r.Hops > 0 { // other nodes do not know the leader either
			w.pause = retryPause
		}
		w.timer = w.clock.AfterFunc(w.pause, w.tryAll)
	}
	return true
}

func (w *waiting) tryAll() {
	w.mu.Lock()
	list := w.list
	w.list, w.timer, w.trying = nil, nil, true
	stopped := w.stopped
	w.mu.Unlock()
	if stopped {
		return
	}
	began := w.clock.Now()
	for _, r := range list {
		w.retry(r)
	}
	took := w.clock.Now().Sub(began)
	w.mu.Lock()
	defer w.mu.Unlock()
	w.trying = false
	if len(w.list) > 0 && !w.stopped {
		w.pause = min(2*w.pause, retryPause)
		w.timer = w.clock.AfterFunc(min(max(w.pause, retryShare*took), maxRetryPause), w.tryAll)
	}
}

func (w *waiting) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.stopped, w.list = true, nil
	if w.timer != nil {
		w.timer.Stop()
	}
}

func (d *Dispatcher) retry(r *Request) {
	if d.isOutdated(r) {
		d.giveUpInDoubt(r)
		return
	}
	if r.state == early {
		d.handleFar(r)
		return
	}
	r.state = retried
	if isData(r.Subject) || !d.api.Refuse(r) {
		d.try(r)
	}
}

// Hold keeps a request for another attempt after an attempt has failed. The request is given up
// after holdTime, but only directly after an attempt: if this process or its machine was
// suspended, the responsible node may have been known for a long time.
func (d *Dispatcher) Hold(r *Request) {
	r.wait(d.cfg.Clock)
	if d.cfg.Clock.Now().Sub(r.Since) < holdTime(r) {
		if !d.waiting.add(r, held) {
			d.api.Dropped()
		}
		return
	}
	switch {
	case !isData(r.Subject):
		d.api.GiveUp(r)
	case wantsMessages(r):
		d.giveUpPull(r)
	}
}

// holdTime returns how long a request may be held. A pull must end before its client misses
// heartbeats and sends another one.
func holdTime(r *Request) time.Duration {
	if !wantsMessages(r) {
		return holdLimit
	}
	return min(cmp.Or(pulls.Read(r.Body).Heartbeat, holdLimit), holdLimit)
}

// giveUpPull ends a pull whose consumer cannot be reached, so that its client tries again. A client
// that does not wait would conclude that there are no messages, and gets "no responders" instead.
func (d *Dispatcher) giveUpPull(r *Request) {
	if asked := pulls.Read(r.Body); !asked.Waits() {
		d.noConsumer(r)
	} else if d.ShallDeny(r, consumerOf(r).stream) {
		d.Status(r, pulls.Interrupted(asked.Count, asked.NoWait, asked.Expires > 0))
	}
}

// handleFar handles a request from a client of another cluster. The request arrives over a link
// between nodes, but the interest in its reply subject travels through gateways and may arrive
// later. Until then the request waits in the state early, because its answer would be lost.
func (d *Dispatcher) handleFar(r *Request) {
	if d.lacksInterest(r) && d.waiting.add(r, early) {
		return
	}
	r.Since = time.Time{} // the request counts as arriving now
	d.Handle(r)
}

func (d *Dispatcher) lacksInterest(r *Request) bool {
	if r.Reply == "" || !r.Since.IsZero() && d.cfg.Clock.Now().Sub(r.Since) >= interestTime {
		return false
	}
	acc := d.cfg.Accounts.Expect(r.Account)
	return acc != nil && !d.cfg.Router.HasInterest(acc, r.Reply)
}
