package replica

import (
	"context"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/quota"
	"weir/internal/protocol/apierr"
	"weir/internal/state/msg"
)

// While clients publish, this server asks the others for an account's usage every usageEvery. It
// asks every usageEveryWhenFull while messages are refused.
const (
	usageEvery         = 500 * time.Millisecond
	usageEveryWhenFull = 50 * time.Millisecond
)

// quotaUsage returns the figures with which the replica counts towards quotas.
func (s *Stream) quotaUsage() quota.Replica {
	return quota.Replica{Bytes: int64(s.store.Reader().State().Bytes), Replicas: s.copies(), Leads: s.lead.Load().Self}
}

// StoredBytes returns the size of the replica's messages.
func (s *Stream) StoredBytes() int64 { return s.usage.Bytes() }

// CheckStorage returns an error if there is no room for a message. subject and data are
// lengths in bytes. As with nats-server, one message may exceed the server's limit, but no message
// may exceed the account's.
func (s *Stream) CheckStorage(subject int, header []byte, data int) *apierr.Error {
	if e := s.refusesStalled(); e != nil {
		return e
	}
	if e := s.refusesFull(); e != nil && !(isDeletion(header, data) && s.canDelete()) {
		return e
	}
	if s.acc.JetStreamOff() {
		return apierr.JSNotEnabledForAccountErr
	}
	limit := s.env.room.Load().MaxStore
	if s.memory {
		limit = s.env.room.Load().MaxMemory
	}
	if s.env.Usage.Here.Of(s.memory).Load() > limit {
		return apierr.JSInsufficientResourcesErr
	}
	copies := s.copies()
	limits, tiered := s.acc.JetStreamFor(int(copies))
	switch {
	case limits == nil && tiered:
		return apierr.JSNoLimitsErr
	case limits == nil:
		return nil
	}
	limit = limits.MaxStore
	if s.memory {
		limit = limits.MaxMemory
	}
	if limit < 0 {
		return nil
	}
	size := int64(msg.Size(s.memory, subject, len(header), data))
	var used int64
	account := s.usage.Account()
	if tiered {
		used = account.OfTier(copies, s.memory) / copies
	} else {
		used, size = account.Sum(s.memory), size*copies
	}
	if used+size > limit {
		s.env.refreshUsage(s.account, account, usageEveryWhenFull)
		return apierr.JSAccountResourcesExceededErr
	}
	s.env.refreshUsage(s.account, account, usageEvery)
	return nil
}

// refreshUsage asks the other servers for an account's usage in the background, unless the last
// request is more recent than every.
func (env *Services) refreshUsage(name string, account *quota.Account, every time.Duration) {
	if !account.BeginRefresh(env.Clock.Elapsed(), every) {
		return
	}
	env.Spawn(func() {
		sum := env.usageElsewhere(env.Context, name)
		account.EndRefresh(&sum)
	})
}

// usageElsewhere sums the usage of an account's streams that other nodes lead. Nodes that do not
// answer in time are left out.
func (env *Services) usageElsewhere(ctx context.Context, account string) (sum quota.Usage) {
	methodUsage.CallAll(ctx, env.Calls, account, func(_ base.NodeID, u quota.Usage, err error) {
		if err == nil {
			sum.Add(u)
		}
	})
	return sum
}

// CheckSpace returns an error if there is no room for size more bytes.
func (s *Stream) CheckSpace(size int) *apierr.Error { return s.CheckStorage(0, nil, size) }
