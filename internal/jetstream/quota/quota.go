// Package quota counts the bytes that streams hold, in order to enforce the limits of servers and
// accounts.
//
// The leader of a stream checks a message against these limits before it proposes the message. The
// check cannot happen when the message is applied, because the usage on other servers is not part
// of the stream's replicated state.
//
// A server counts the streams that it leads exactly, including messages that it has accepted but
// not yet stored. While clients publish, it periodically asks the other servers for the usage of
// their streams. Several leaders together may therefore exceed an account's limit by the amount
// that they accept between two such requests.
package quota

import (
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/base"
)

// Bytes holds a byte count for each kind of storage.
type Bytes struct{ memory, store atomic.Int64 }

// Of returns the counter for memory or for file storage.
func (b *Bytes) Of(memory bool) *atomic.Int64 {
	if memory {
		return &b.memory
	}
	return &b.store
}

// Server counts the bytes that the replicas on this server hold, and the bytes of each account.
type Server struct {
	Here     Bytes // held by the replicas on this server
	Incoming Bytes // of the copies that other servers are sending for new replicas

	mu       sync.Mutex
	accounts map[string]*Account
}

// Account returns the usage of an account.
func (s *Server) Account(name string) *Account {
	s.mu.Lock()
	defer s.mu.Unlock()
	a := s.accounts[name]
	if a == nil {
		a = new(Account)
		base.Put(&s.accounts, name, a)
	}
	return a
}

// Account is the usage of an account, with all replicas counted.
type Account struct {
	// tiers holds the usage of the streams, indexed by their number of replicas. Index 0 is unused.
	tiers [maxReplicas + 1]tier

	asking atomic.Bool
	asked  atomic.Int64 // elapsed time when the other servers were last asked
}

// maxReplicas is the largest number of replicas of a stream.
const maxReplicas = 5

type tier struct {
	// led is held by the streams that this server leads, including messages that are not stored
	// yet.
	led Bytes
	// elsewhere is held by the other streams, as last reported. It is negative after this server
	// has taken over streams that no other server has reported yet.
	elsewhere Bytes
}

// Sum returns the bytes that all streams of the account hold.
func (a *Account) Sum(memory bool) int64 {
	var led, elsewhere int64
	for i := range a.tiers {
		led += a.tiers[i].led.Of(memory).Load()
		elsewhere += a.tiers[i].elsewhere.Of(memory).Load()
	}
	return led + max(elsewhere, 0)
}

// OfTier returns the bytes that the streams with the given number of replicas hold.
func (a *Account) OfTier(replicas int64, memory bool) int64 {
	t := a.tier(replicas)
	return t.led.Of(memory).Load() + max(t.elsewhere.Of(memory).Load(), 0)
}

func (a *Account) tier(replicas int64) *tier { return &a.tiers[min(replicas, maxReplicas)] }

// BeginRefresh reports whether the other servers should be asked for their usage now: the last
// request is older than every, and none is in flight. If it returns true, the caller must call
// EndRefresh.
func (a *Account) BeginRefresh(elapsed, every time.Duration) bool {
	if elapsed-time.Duration(a.asked.Load()) < every || a.asking.Swap(true) {
		return false
	}
	a.asked.Store(int64(elapsed))
	return true
}

// EndRefresh records the usage of the streams that the other servers lead.
func (a *Account) EndRefresh(elsewhere *Usage) {
	for replicas := range a.tiers {
		held := elsewhere.Tiers[replicas]
		a.tiers[replicas].elsewhere.memory.Store(int64(held.Memory))
		a.tiers[replicas].elsewhere.store.Store(int64(held.Storage))
	}
	a.asking.Store(false)
}
