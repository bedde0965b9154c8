package replica

import (
	"context"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/quota"
)

// AccountUsage sums the usage of an account's streams, counting every replica. Nodes that do not
// answer in time are left out.
func (set *Set) AccountUsage(ctx context.Context, account string) quota.Usage {
	sum := set.localUsages(ctx, account)[0]
	sum.Add(set.env.usageElsewhere(ctx, account))
	return sum
}

// UsageOfAccounts is AccountUsage for many accounts, with one call to each node. A call may take
// the time limit.
func (set *Set) UsageOfAccounts(accounts []string, limit time.Duration) []quota.Usage {
	ctx, calls := set.env.Context, set.env.Calls
	sums := set.localUsages(ctx, accounts...)
	methodUsages.Within(limit).CallAll(ctx, calls, accounts, func(_ base.NodeID, used []quota.Usage, _ error) {
		for i := range min(len(used), len(sums)) { // a node without an answer is left out
			sums[i].Add(used[i])
		}
	})
	return sums
}

// localUsages returns the localUsage of each account. The waits of several accounts add up, so they
// share a short time.
func (set *Set) localUsages(ctx context.Context, accounts ...string) []quota.Usage {
	wait := syncTime
	if len(accounts) > 1 {
		wait /= 10
	}
	ctx, cancel := context.WithTimeout(ctx, wait)
	defer cancel()
	used := make([]quota.Usage, len(accounts))
	for i, account := range accounts {
		used[i] = set.localUsage(ctx, account)
	}
	return used
}

// localUsage returns the usage of an account's streams that this node leads, and the number of the
// account's API requests that this node has answered.
func (set *Set) localUsage(ctx context.Context, account string) (u quota.Usage) {
	u.Requests, u.Failed = set.env.Events.Answered(account)
	for _, s := range set.StreamsOf(account) {
		if !s.lead.Load().Self {
			continue
		}
		s.debug("wait for messages", s.awaitPublished(ctx))
		copies := s.copies()
		bytes := s.store.Reader().State().Bytes * uint64(copies)
		var t quota.Tier
		if s.memory {
			t.Memory = bytes
		} else {
			t.Storage = bytes
		}
		u.Add(quota.Usage{Memory: t.Memory, Storage: t.Storage, Streams: 1})
		u.AddTier(int(copies), t)
		s.countConsumers(&u)
	}
	return u
}
