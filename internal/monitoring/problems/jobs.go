package problems

import (
	"fmt"
	"time"

	"weir/internal/protocol/api"
)

// JobPlan has the settings with which an operator makes a consumer's messages wait on purpose.
type JobPlan struct {
	Options    map[string]string // the consumer's metadata; read-only
	RetryAfter []time.Duration
	MaxDeliver int // 0 or less means no limit
}

// mostLead is how many surveys it takes at most until another limit replaces the usual one.
const mostLead = 3

// noteLimit adds the limit of one survey, and returns the limit that most of the last surveys saw.
// A consumer reaches and leaves its limits many times a second, so one survey says little.
func (h *history) noteLimit(limit api.HeldBack) api.HeldBack {
	if limit == h.limit {
		h.limitLead = min(h.limitLead+1, mostLead)
	} else {
		h.limitLead--
		if h.limitLead <= 0 {
			h.limit, h.limitLead = limit, 1
		}
	}
	return h.limit
}

// presentLimit returns what holds the consumer back now. Retries do while they are most of its
// backlog, even if clients have a few other messages to process.
func (c *Consumer) presentLimit() api.HeldBack {
	switch {
	case c.Jobs == nil:
		return ""
	case c.Jobs.HeldBack == "" && 2*uint64(c.Jobs.NumRetries()) > c.backlog() && c.NumDue <= c.Jobs.NumRetries()/2:
		return api.HeldByRetries
	}
	return c.Jobs.HeldBack
}

func (c *Consumer) keepsToRate() bool {
	return c.limit == api.HeldByRate || c.limit == api.HeldByTenantRate
}

// hasRetries reports whether the consumer has the option weir.retry_after.
func (c *Consumer) hasRetries() bool { return c.Jobs != nil && c.Jobs.Retries != nil }

// retryTime returns how long the planned retries of a message take at most, or 0 if no message is
// being retried. Without max_deliver retries never end. The plan is then the listed times, and at
// least oftenDelivered retries.
func (c *Consumer) retryTime() time.Duration {
	if !c.hasRetries() || c.Plan == nil || len(c.Plan.RetryAfter) == 0 || c.Jobs.Retries.Waiting+c.NumRedelivered == 0 {
		return 0
	}
	times := c.Plan.RetryAfter
	retries := max(len(times), oftenDelivered)
	if c.Plan.MaxDeliver > 0 {
		retries = c.Plan.MaxDeliver - 1
	}
	seconds := float64(max(retries-len(times), 0)) * times[len(times)-1].Seconds()
	for _, d := range times[:min(retries, len(times))] {
		seconds += d.Seconds()
	}
	// Each wait is up to a tenth longer at random, and each failed delivery may take the ack wait.
	seconds += seconds/10 + float64(retries)*c.AckWait.Seconds()
	return time.Duration(min(seconds, longestTime.Seconds()) * float64(time.Second))
}

// isKeyBlocked reports whether a key has waited too long for the same message. Planned retries of
// that message do not count, and neither does a redelivery that waits for the rate.
func (c *Consumer) isKeyBlocked(waited time.Duration) bool {
	return waited >= 2*c.workTime()+c.retryTime() && !(c.keepsToRate() && c.NumDue > 0)
}

// UnplannedAge returns OldestAge of a judged consumer without the wait that an operator asked for,
// with a pause, a rate, retries or MaxWait.
func (c *Consumer) UnplannedAge() time.Duration {
	if c.flow == Paused || c.OldestAge <= c.MaxWait || c.keepsToRate() && c.flow != NoClient {
		return 0
	}
	return max(c.OldestAge-c.retryTime(), 0)
}

// describeLimit returns how its limit holds a consumer back, and what helps. Both are empty if the
// consumer only waits for its clients.
func (c *Consumer) describeLimit() (cause, action string) {
	if c.Jobs == nil {
		return "", ""
	}
	retries := 0
	if c.hasRetries() {
		retries = c.Jobs.Retries.Waiting
	}
	switch c.limit {
	case api.HeldByRate:
		return "The consumer keeps to " + c.option("weir.rate") + ".", "Raise weir.rate, or publish fewer messages. More clients do not help."
	case api.HeldByTenantRate:
		return "Its tenants keep to " + c.option("weir.tenant_rate") + "." + c.largestTenant(),
			"Raise weir.tenant_rate, or let these tenants publish fewer messages. More clients do not help."
	case api.HeldByTenantInFlight:
		return "Its tenants are at " + c.option("weir.tenant_in_flight") + "." + c.largestTenant(),
			"Raise weir.tenant_in_flight, or make these tenants' jobs faster. More clients do not help."
	case api.HeldByWorkerInFlight:
		return "Each client that asks is at " + c.option("weir.worker_in_flight") + ".",
			"Raise weir.worker_in_flight if a client can process more messages at once. Otherwise add clients."
	case api.HeldByMaxAckPending:
		return fmt.Sprintf("The consumer is at max_ack_pending (%s).", number(c.MaxAckPending)),
			"Raise max_ack_pending if clients are idle. Otherwise make them faster, or add clients."
	case api.HeldByRetries:
		if c.PutOff.Count > c.numFailed() {
			return "Workers have put off " + counted(c.PutOff.Count, "job", "jobs") + ".", putOffAdvice
		}
		return counted(c.numFailed(), "message has failed and waits", "messages have failed and wait") + " for " + c.option("weir.retry_after") + "." + c.lastFailure(),
			"Correct the cause of the failures. More clients do not help."
	case api.HeldByTooManyRetries:
		return counted(retries, "message waits", "messages wait") + " for a retry. So many count for max_ack_pending, so the consumer delivers no new messages." + c.lastFailure(),
			"Correct the cause of the failures. Then shorten weir.retry_after, or set max_deliver and weir.dead_letter so that retries end."
	case api.HeldByTooManyTenants:
		return counted(c.Jobs.TenantsWaiting, "tenant has", "tenants have") + " a backlog, and the consumer has no room for more. Messages of further tenants, even urgent ones, wait in the order of the stream.",
			"Check that " + c.option("weir.fair_by") + " names a tenant, and not a single job. If it does, work off the backlog, or split the tenants among several consumers."
	case api.HeldByReading:
		return "The consumer still reads its backlog to find the tenants and priorities.", "Wait until it has read the backlog. Subjects are read faster than headers."
	}
	return "", ""
}

// manyFailures is how many deliveries must fail without an ack in between to be a problem.
const manyFailures = 50

// failures grows with each failed delivery of a consumer with retries: the message then either
// waits, or was delivered again.
func (c *Consumer) failures() uint64 {
	if !c.hasRetries() {
		return 0
	}
	return uint64(c.numFailed()) + c.Totals.Redelivered
}

// numFailed counts the messages that wait for a retry, without those that were put off.
func (c *Consumer) numFailed() int {
	if !c.hasRetries() {
		return 0
	}
	return max(c.Jobs.Retries.Waiting-c.PutOff.Count, 0)
}

// onlyFails reports whether clients fail all of many messages, before that shows in another way.
func (h *history) onlyFails(c *Consumer, now time.Time) bool {
	isActiveWithoutAlarm := c.State == Active && c.MaxWait == 0
	failsMany := c.failures() >= h.failuresAtAck+manyFailures && c.numFailed() >= manyGivenUp
	acksNone := now.Sub(c.Began) >= leastWorkTime && now.Sub(c.LastAcked) >= leastWorkTime
	return isActiveWithoutAlarm && failsMany && acksNone
}

func (c *Consumer) failingProblem() Problem {
	return c.problem(MessagesFail, Warning, c.failsSince, "fails all its messages",
		counted(c.numFailed(), "message waits", "messages wait")+" for a retry, and clients acknowledge none."+c.lastFailure(),
		"Correct the cause. Pause the consumer until then, so that the messages keep their attempts.").withJobs("retrying")
}

// lastFailure returns a space and a sentence about Failure, or "".
func (c *Consumer) lastFailure() string {
	if c.Failure == "" {
		return ""
	}
	return fmt.Sprintf(" The oldest has failed with %q.", c.Failure)
}

// option writes the key of an option with its value.
func (c *Consumer) option(key string) string {
	if c.Plan == nil || c.Plan.Options[key] == "" {
		return key
	}
	return key + " (" + c.Plan.Options[key] + ")"
}

// largestTenant returns a space and a sentence about the tenant with the largest backlog, or "".
func (c *Consumer) largestTenant() string {
	if len(c.Jobs.Tenants) == 0 || c.Jobs.Tenants[0].Name == "" {
		return ""
	}
	t := c.Jobs.Tenants[0]
	if c.Queue() != "" {
		t.Name = api.JobText(t.Name)
	}
	return fmt.Sprintf(" Tenant %q has the largest backlog, %s.", t.Name, counted(t.Messages, "message", "messages"))
}
