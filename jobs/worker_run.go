package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

var errExited = errors.New("the handler has ended its goroutine")

type timeLimitError time.Duration

func (e timeLimitError) Error() string {
	return fmt.Sprintf("the time limit of %v has passed", time.Duration(e))
}

func (e timeLimitError) Is(target error) bool { return target == context.DeadlineExceeded }

// mayBeginLocked reports whether the next job may begin. If it lacks only the server's
// confirmation, the worker asks for that.
func (w *worker) mayBeginLocked() bool {
	hasRoom := len(w.held)-len(w.backlog) < w.Concurrency
	if w.paused || !hasRoom {
		return false
	}
	next := w.nextLocked()
	if next < 0 || w.returnsJobsLocked() {
		return false
	}
	isDue, isStale := w.doubtLocked(w.backlog[next])
	if isDue {
		w.askSoon()
	}
	return !isStale
}

// nextLocked returns the place of the first job in the backlog that is not in doubt, or -1.
func (w *worker) nextLocked() int {
	return slices.IndexFunc(w.backlog, func(a *attempt) bool { return a.hints == 0 })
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
			next := w.nextLocked()
			a := w.backlog[next]
			copy(w.backlog[1:], w.backlog[:next])
			w.backlog = w.backlog[1:]
			handler := w.beginLocked(a)
			w.wakeLocked()
			w.mu.Unlock()
			w.run(a, handler)
			w.mu.Lock()
		}
		w.mu.Unlock()
	}
}

// beginLocked sets a job's limits, and returns its handler. That is zero if there is none.
func (w *worker) beginLocked(a *attempt) Handler {
	handler, ok := w.handlers[a.kind]
	if !ok {
		handler = w.handlers[""]
	}
	a.hasBegun = true
	a.began = time.Now()
	a.setLimits(handler.options, w.info.Attempts)
	limit := cmp.Or(a.options.Timeout, w.Timeout)
	a.ctx = jobContext{worker: w, attempt: a, limit: limit, deadline: a.began.Add(limit)}
	if limit <= 2*w.round {
		a.ctx.start()
	}
	return handler
}

// run does a job. Either the handler or the end of its context finishes it, whichever comes first.
func (w *worker) run(a *attempt, handler Handler) {
	var result *nats.Msg
	var output json.RawMessage
	err := errExited
	defer func() {
		if p := recover(); p != nil {
			err = newPanicError(p)
		}
		if a.ctx.close() {
			w.finish(a, result, output, err)
		} else if context.Cause(a.ctx.real) == ErrCancelled {
			w.freeGroup(a)
		}
	}()
	if handler.run == nil {
		err = w.noHandler(a)
		return
	}
	err = w.call(&a.ctx, handler, a)
	if err == nil {
		result, output, err = a.encode()
	}
}

func (w *worker) call(ctx context.Context, handler Handler, a *attempt) error {
	own := a.options.Attempts
	if a.ceiling > 0 && own > a.ceiling && own != handler.options.Attempts {
		w.reportRarely("attempts", fmt.Errorf("%s gets only the %d attempts of its queue: raise those", a.Subject, a.ceiling), a)
	}
	if w.Hook == nil {
		return handler.run(ctx, a)
	}
	return w.Hook(ctx, rawJob(a), func(ctx context.Context) error { return handler.run(ctx, a) })
}

func (w *worker) noHandler(a *attempt) error {
	err := fmt.Errorf("this worker has no handler for the kind %q", a.kind)
	if !strings.HasPrefix(a.Subject, w.config.Subject+".") {
		err = fmt.Errorf("%w: the subject does not begin with %q, so set the queue's option Subject", err, w.config.Subject+".")
	}
	return &failure{error: err, misfit: unknownKind}
}

// interrupt finishes a job whose context has ended.
func (w *worker) interrupt(a *attempt, cause error, limit time.Duration) {
	switch cause {
	case ErrCancelled:
		w.mu.Lock()
		defer w.mu.Unlock()
		w.releaseLocked(a)
	case ErrStopped:
		w.finish(a, nil, nil, PutOff(0, cause))
	default:
		w.finish(a, nil, nil, timeLimitError(limit))
	}
}

// encode returns the result and the output of a job that is done. Either may be nil.
func (a *attempt) encode() (result *nats.Msg, output json.RawMessage, err error) {
	if a.tracked && a.output != nil {
		output, err = json.Marshal(a.output)
		if err != nil {
			return nil, nil, Permanent(fmt.Errorf("invalid output: %w", err))
		}
	}
	if a.result == nil {
		return nil, output, nil
	}
	if a.followUp != nil {
		return nil, nil, Permanent(errOneResult)
	}
	data, err := json.Marshal(a.result.value)
	if err := errors.Join(err, checkSubject(a.result.subject)); err != nil {
		return nil, nil, Permanent(fmt.Errorf("invalid result: %w", err))
	}
	return &nats.Msg{Subject: a.result.subject, Data: data}, output, nil
}
