package conn

import (
	"maps"
	"slices"
)

// Leaving is a group of clients that the server is about to disconnect, because it stops.
type Leaving []*transport

// Withdraw ends the interest of the clients' subscriptions, and of those that they make later. The
// clients still get the messages that reach this server.
func (l Leaving) Withdraw() {
	for _, t := range l {
		t.leaving.Store(true)
		s := t.attached()
		if s == nil {
			continue
		}
		s.subsMu.Lock()
		subs := slices.Collect(maps.Values(s.subs))
		s.subsMu.Unlock()
		for _, sub := range subs {
			s.router.Leave(sub)
		}
	}
}

// End ends the connections, without waiting. Each client gets its queued data, and the server reads
// what the client sends until it closes its side; see transport.parting.
func (l Leaving) End() {
	for _, t := range l {
		t.end(ReasonServerShutdown, nil)
	}
}

// StopAccepting closes the listeners, and returns all clients. emptied is closed when the last one
// is gone.
func (s *Server) StopAccepting() (all Leaving, emptied <-chan struct{}) {
	s.mu.Lock()
	s.shutdown = true
	emptied = s.emptiedLocked()
	s.mu.Unlock()
	s.closeListeners()
	s.handshakes.stop()
	return s.snapshot(), emptied
}

// emptiedLocked returns a channel that is closed when the server has no connection.
func (s *Server) emptiedLocked() <-chan struct{} {
	if len(s.connections) == 0 {
		none := make(chan struct{})
		close(none)
		return none
	}
	if s.emptied == nil {
		s.emptied = make(chan struct{})
	}
	return s.emptied
}
