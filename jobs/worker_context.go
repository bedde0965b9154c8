package jobs

import (
	"context"
	"sync"
	"time"
)

// jobContext is the context of a handler. Its timer and its links take a sixth of a short job's
// time, so it starts them only when the handler uses it, the job is aborted, or a round finds the
// job running. A job whose time limit is near starts them at once.
type jobContext struct {
	worker   *worker
	attempt  *attempt
	limit    time.Duration
	deadline time.Time

	once   sync.Once // sets the fields below
	real   context.Context
	cancel context.CancelCauseFunc // nil if the handler has returned before the start
	end    context.CancelFunc
	inTime func() bool // keeps the end of the context from finishing the job
}

func (c *jobContext) Deadline() (time.Time, bool) { return c.deadline, true }
func (c *jobContext) Done() <-chan struct{}       { return c.start().Done() }
func (c *jobContext) Err() error                  { return c.start().Err() }
func (c *jobContext) Value(key any) any           { return c.start().Value(key) }

// start makes the end of the context finish the job. The caller may hold the worker's lock.
func (c *jobContext) start() context.Context {
	c.once.Do(func() {
		var ctx context.Context
		ctx, c.cancel = context.WithCancelCause(c.worker.ctx)
		c.real, c.end = context.WithDeadline(ctx, c.deadline)
		c.inTime = context.AfterFunc(c.real, func() { c.worker.interrupt(c.attempt, context.Cause(c.real), c.limit) })
	})
	return c.real
}

func (c *jobContext) abort(cause error) {
	c.start()
	if c.cancel != nil {
		c.cancel(cause)
	}
}

// close ends the context when its handler has returned. It reports whether the handler was first,
// and so has to finish the job.
func (c *jobContext) close() bool {
	c.once.Do(func() { c.real = c.worker.over })
	if c.cancel == nil {
		return true
	}
	defer c.end()
	return c.real.Err() == nil && c.inTime()
}
