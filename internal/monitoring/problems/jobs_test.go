package problems

import (
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// retrying lets messages of a consumer wait for their retries, after a minute and then after ten.
func retrying(c *Consumer, waiting int) {
	c.Jobs = &api.ConsumerJobs{Retries: &api.ConsumerRetries{Waiting: waiting}}
	c.Plan = &JobPlan{RetryAfter: []time.Duration{time.Minute, 10 * time.Minute}, Options: map[string]string{"weir.retry_after": "1m,10m"}}
}

// growing gives a consumer a backlog that has grown for s seconds while a limit holds it back.
func growing(c *Consumer, s int, limit api.HeldBack) {
	c.NumPending, c.OldestSeq, c.OldestTime = uint64(9*s), 1, noon
	c.Jobs = &api.ConsumerJobs{HeldBack: limit, TenantsWaiting: 2, Tenants: []api.Backlog{{Name: "acme\n", Messages: 7000}}}
	c.Plan = &JobPlan{Options: map[string]string{
		"weir.rate": "5/s", "weir.tenant_rate": "60/m", "weir.tenant_in_flight": "2", "weir.worker_in_flight": "4", "weir.fair_by": "subject:3",
	}}
}

func TestStatesOfJobQueues(t *testing.T) {
	for _, c := range []struct {
		name string
		is   Consumer
		want State
	}{
		{"retries wait", Consumer{LastUsed: noon}, Active},
		{"none is due, and no client asks", Consumer{}, Active},
		{"one is due, and no client asks", Consumer{NumDue: 1}, NoClient},
		{"new messages wait, and no client asks", Consumer{NumPending: 1}, NoClient},
		{"a message is at its ninth retry", Consumer{MostDelivered: &DeliveredMessage{7, 9}}, Active},
		{"a retry has just filled the ack limit", Consumer{LastUsed: noon, NumAckPending: 1, MaxAckPending: 1}, Active},
	} {
		var cs Consumers
		cs.Begin(noon)
		retrying(&c.is, 3)
		cs.Judge(&c.is)
		if c.is.State != c.want {
			t.Errorf("%s: %s, want %s", c.name, c.is.State, c.want)
		}
	}
}

func TestJobQueuesOverTime(t *testing.T) {
	blocked := func(c *Consumer) {
		c.Order = &api.ConsumerOrder{KeysWaiting: 1, Longest: &api.WaitingKey{WaitsFor: 7}}
	}
	for _, c := range []struct {
		name   string
		change func(c *Consumer, s int)
		want   string
		says   string // a part of the cause and the action at the end
	}{
		{"a batch at a rate", func(c *Consumer, s int) { growing(c, 9000-s, api.HeldByRate) }, "", ""},
		{"a rate with long gaps between acks", func(c *Consumer, s int) {
			growing(c, 9000-s, api.HeldByRate)
			c.MaxAckPending, c.LastAcked = 1, at(s/120*120)
			if s%120 >= 100 {
				c.NumAckPending = 1
			}
		}, "", ""},
		{"a rate, and no acks at the limit", func(c *Consumer, s int) {
			growing(c, 1, api.HeldByMaxAckPending)
			c.NumAckPending, c.MaxAckPending, c.LastAcked = 9, 9, time.Time{}
		}, "30: critical consumer_stalled", "no ack arrives"},
		{"a bad message at a rate", func(c *Consumer, s int) {
			growing(c, 1, api.HeldByRate)
			c.MostDelivered, c.LastAcked = &DeliveredMessage{7, 5}, time.Time{}
		}, "0: warning consumer_stalled", "Message 7"},
		{"more than the rate", func(c *Consumer, s int) { growing(c, s, api.HeldByRate) },
			"180: warning backlog_grows", "keeps to weir.rate (5/s). Raise weir.rate"},
		{"a rate that some surveys miss", func(c *Consumer, s int) {
			growing(c, s, api.HeldByRate)
			if s%50 >= 30 && s > 100 {
				c.Jobs.HeldBack = ""
			}
		}, "180: warning backlog_grows", "weir.rate (5/s)"},
		{"slow clients that seldom reach the rate", func(c *Consumer, s int) {
			growing(c, s, "")
			if s%60 == 0 {
				c.Jobs.HeldBack = api.HeldByRate
			}
		}, "180: warning backlog_grows", "Start more clients"},
		{"the rate is raised, and clients are too slow", func(c *Consumer, s int) {
			growing(c, s, "")
			if s < 300 {
				c.Jobs.HeldBack = api.HeldByRate
			}
		}, "180: warning backlog_grows", "Start more clients"},
		{"more than a tenant's rate", func(c *Consumer, s int) { growing(c, s, api.HeldByTenantRate) },
			"180: warning backlog_grows", `weir.tenant_rate (60/m). Tenant "acme\n" has the largest backlog, 7,000 messages. Raise`},
		{"a tenant at its limit", func(c *Consumer, s int) { growing(c, s, api.HeldByTenantInFlight) },
			"180: warning backlog_grows", "weir.tenant_in_flight (2)"},
		{"workers at their limit", func(c *Consumer, s int) { growing(c, s, api.HeldByWorkerInFlight) },
			"180: warning backlog_grows", "weir.worker_in_flight (4). Raise"},
		{"the ack limit", func(c *Consumer, s int) { growing(c, s, api.HeldByMaxAckPending); c.MaxAckPending = 50 },
			"180: warning backlog_grows", "max_ack_pending (50). Raise"},
		{"a backlog that is not read yet", func(c *Consumer, s int) { growing(c, s, api.HeldByReading) },
			"180: warning backlog_grows", "still reads its backlog"},
		{"too many tenants", func(c *Consumer, s int) { growing(c, 1, api.HeldByTooManyTenants) },
			"0: warning too_many_tenants", "Check that weir.fair_by (subject:3) names a tenant"},
		{"steady retries", func(c *Consumer, s int) {
			retrying(c, 50)
			c.MostDelivered, c.LastAcked, c.LastUsed = &DeliveredMessage{7, 9}, time.Time{}, noon
		}, "", ""},
		{"more and more retries", func(c *Consumer, s int) { growing(c, 1, ""); retrying(c, 10+10*s) },
			"180: warning backlog_grows", "9,010 messages have failed and wait for weir.retry_after (1m,10m). Correct the cause"},
		{"retries that are due, and slow clients", func(c *Consumer, s int) { growing(c, 1, ""); retrying(c, 10+10*s); c.NumDue = 10 + 9*s },
			"180: warning backlog_grows", "Start more clients"},
		{"too many retries", func(c *Consumer, s int) {
			retrying(c, 1_000_009)
			c.Jobs.HeldBack, c.Jobs.Retries.OverLimit, c.NumAckPending, c.MaxAckPending = api.HeldByTooManyRetries, 9, 9, 9
		}, "30: critical consumer_stalled", "1,000,009 messages wait for a retry"},
		{"a key waits for a planned retry", func(c *Consumer, s int) { retrying(c, 1); blocked(c) }, "", ""},
		{"a key waits longer than planned", func(c *Consumer, s int) { retrying(c, 1); blocked(c); c.Plan.MaxDeliver = 2 },
			"160: critical keys_blocked", "message 7"},
		{"a key waits, and nothing is retried", func(c *Consumer, s int) { retrying(c, 0); blocked(c) }, "60: critical keys_blocked", "message 7"},
		{"a key waits for the rate", func(c *Consumer, s int) { growing(c, 1, api.HeldByRate); blocked(c); c.NumDue = 1 }, "", ""},
	} {
		last, got := follow(900, c.change)
		if got != c.want {
			t.Errorf("%s: %q, want %q", c.name, got, c.want)
		}
		if p := last.Problem(at(900)); p != nil && !strings.Contains(p.Cause+" "+p.Action, c.says) {
			t.Errorf("%s: %q lacks %q", c.name, p.Cause+" "+p.Action, c.says)
		}
	}
}

func TestUnplannedAge(t *testing.T) {
	const age = 2 * time.Hour
	for _, c := range []struct {
		name   string
		change func(c *Consumer)
		want   time.Duration
	}{
		{"no options", func(c *Consumer) {}, age},
		{"a pause", func(c *Consumer) { c.PauseUntil = new(at(60)) }, 0},
		{"a rate", func(c *Consumer) { growing(c, 1, api.HeldByRate) }, 0},
		{"a tenant's rate", func(c *Consumer) { growing(c, 1, api.HeldByTenantRate) }, 0},
		{"a rate without clients", func(c *Consumer) { growing(c, 1, api.HeldByRate); c.LastUsed, c.Began = at(-600), at(-600) }, age},
		{"a low priority behind busy workers", func(c *Consumer) { growing(c, 1, api.HeldByWorkerInFlight) }, age},
		{"retries, and none waits", func(c *Consumer) { retrying(c, 0) }, age},
		{"one retry", func(c *Consumer) { retrying(c, 1); c.Plan.MaxDeliver = 2 }, age - (66+30)*time.Second},
		{"retries without end", func(c *Consumer) { retrying(c, 1) }, age - (41*66+5*30)*time.Second},
		{"retries for ages", func(c *Consumer) { retrying(c, 1); c.Plan.MaxDeliver = 1<<31 - 1 }, 0},
	} {
		last, _ := follow(0, func(x *Consumer, _ int) {
			c.change(x)
			x.OldestSeq, x.OldestTime = 1, noon.Add(-age)
		})
		if got := last.UnplannedAge(); got != c.want {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
