package quota

import "sync"

// Stream tracks one replica's contribution to the totals of its server and account.
type Stream struct {
	server  *Server
	account *Account
	memory  bool
	read    func() Replica

	mu      sync.Mutex
	waiting int64 // bytes accepted but not stored yet
	closed  bool
	counted counted
}

// Replica is the current size and role of a stream's replica.
type Replica struct {
	Bytes    int64
	Replicas int64 // the stream's configured number of replicas
	Leads    bool
}

// counted is the replica's current contribution to the totals.
type counted struct {
	Replica
	led int64
}

// NewStream adds an empty replica to the totals. read returns the replica's current state.
func NewStream(s *Server, account string, memory bool, read func() Replica) *Stream {
	return &Stream{server: s, account: s.Account(account), memory: memory, read: read}
}

// Account returns the usage of the stream's account.
func (s *Stream) Account() *Account { return s.account }

// Update adjusts the totals to the replica's current state.
func (s *Stream) Update() {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := s.counted
	now := counted{Replica: Replica{Replicas: was.Replicas, Leads: was.Leads}}
	if !s.closed {
		now.Replica = s.read()
		if now.Leads {
			now.led = (now.Bytes + s.waiting) * now.Replicas
		}
		if now.Leads != was.Leads { // a change of leader must not change the account's total
			held := now.Bytes * now.Replicas
			if now.Leads {
				held = -held
			}
			s.account.tier(now.Replicas).elsewhere.Of(s.memory).Add(held)
		}
	}
	s.server.Here.Of(s.memory).Add(now.Bytes - was.Bytes)
	s.account.tier(was.Replicas).led.Of(s.memory).Add(-was.led)
	s.account.tier(now.Replicas).led.Of(s.memory).Add(now.led)
	s.counted = now
}

// Reserve counts bytes that were accepted but are not stored yet. A negative number releases the
// reservation, after Update has counted the bytes that were stored.
func (s *Stream) Reserve(bytes int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waiting += int64(bytes)
	if s.closed || !s.counted.Leads {
		return
	}
	change := int64(bytes) * s.counted.Replicas
	s.account.tier(s.counted.Replicas).led.Of(s.memory).Add(change)
	s.counted.led += change
}

// Close removes the replica from the totals.
func (s *Stream) Close() {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	s.Update()
}

// Bytes returns the size with which the replica counts towards the server's total.
func (s *Stream) Bytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.counted.Bytes
}
