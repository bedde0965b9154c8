package jobs

import (
	"context"
	"time"
)

// withDeadline returns when ctx ends, also if call does not. Nearly each method of the client waits
// for its lock, which a write to a silent server holds for up to a minute. call must end by itself
// once it has that lock. It gets a moment to do so, because its own error says more.
func withDeadline[T any](ctx context.Context, call func() (T, error)) (T, error) {
	if ctx.Done() == nil {
		return call()
	}
	var value T
	var err error
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		value, err = call()
	}()
	select {
	case <-ended:
		return value, err
	case <-ctx.Done():
	}
	select {
	case <-ended:
		return value, err
	case <-time.After(50 * time.Millisecond):
		return *new(T), errLeft{ctx.Err()}
	}
}

// errLeft is the error of a context whose call still runs.
type errLeft struct{ error }

func (e errLeft) Unwrap() error { return e.error }
