package conn

import (
	"context"
	"slices"
	"time"

	"weir/internal/base"
)

// lameDuckPause is the pause between two disconnections. It is long enough for a client to connect
// elsewhere. It is no shorter with many clients, which are disconnected in groups, because each
// disconnection interrupts the deliveries to all for a round trip to the farthest server.
const lameDuckPause = 500 * time.Millisecond

// LameDuck empties the server before it shuts down. It stops accepting clients and sends INFO with
// "ldm", which makes clients connect elsewhere. After the grace period it gives the remaining
// clients to disconnect, a few at a time and within two thirds of the rest of duration, so that the
// server can shut down in time.
//
// It returns when no client is left, when all have been disconnected, or when ctx ends. Shutdown
// is still to be called.
func (s *Server) LameDuck(ctx context.Context, grace, duration time.Duration, disconnect func(Leaving)) error {
	s.mu.Lock()
	s.lameDuck = true
	emptied := s.emptiedLocked()
	s.mu.Unlock()
	s.closeListeners()
	s.logger.Noticef("Entering lame duck mode, stop accepting new clients")
	s.pushInfo()

	next := s.clock.Now().Add(grace)
	if left, err := s.waitUntil(ctx, next, emptied); !left || err != nil {
		return err
	}
	s.logger.Noticef("Closing existing clients")
	clients := s.snapshot()
	pause := min((duration-grace)*2/3/time.Duration(max(len(clients), 1)), lameDuckPause)
	for {
		var due Leaving
		for now := s.clock.Now(); len(clients) > 0 && !next.After(now); clients = clients[1:] {
			if !clients[0].ending() {
				due, next = append(due, clients[0]), next.Add(pause)
			}
		}
		if len(due) > 0 {
			disconnect(due)
		}
		if !slices.ContainsFunc(clients, func(t *transport) bool { return !t.ending() }) {
			return nil
		}
		if left, err := s.waitUntil(ctx, s.clock.Now().Add(lameDuckPause), emptied); !left || err != nil {
			return err
		}
	}
}

// waitUntil waits until t. If emptied is closed first, it returns at once with left false, which
// means that no client is left.
func (s *Server) waitUntil(ctx context.Context, t time.Time, emptied <-chan struct{}) (left bool, err error) {
	due, timer := base.Due(s.clock, t.Sub(s.clock.Now()))
	defer timer.Stop()
	select {
	case <-emptied:
		return false, nil
	case <-due:
		return true, nil
	case <-ctx.Done():
		return true, ctx.Err()
	}
}
