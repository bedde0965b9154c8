package base

import (
	"context"
	"errors"
	"sync"
)

// SingleFlight makes one call on behalf of all callers that want its result at the same time. The
// zero value is ready for use.
//
// The singleflight of x/sync would not do. It recovers a panic and raises it again without the
// stack of its origin, by which package panics decides whether the process may continue.
type SingleFlight[K comparable, V any] struct {
	mu    sync.Mutex
	calls map[K]*call[V]
}

type call[V any] struct {
	done  chan struct{} // closed when value and err are set
	value V
	err   error
}

var errNoResult = errors.New("the call that was waited for did not return")

// Do calls f and returns its result. If a call with the same key is in progress, Do waits for that
// call's result instead, or until ctx ends.
func (s *SingleFlight[K, V]) Do(ctx context.Context, key K, f func() (V, error)) (V, error) {
	s.mu.Lock()
	c := s.calls[key]
	if c != nil {
		s.mu.Unlock()
		select {
		case <-c.done:
			return c.value, c.err
		case <-ctx.Done():
			var none V
			return none, ctx.Err()
		}
	}
	c = &call[V]{done: make(chan struct{}), err: errNoResult} // the result if f panics
	Put(&s.calls, key, c)
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.calls, key)
		close(c.done)
	}()
	c.value, c.err = f()
	return c.value, c.err
}
