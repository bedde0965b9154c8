package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"
)

// consumer is what the package reads from the info of a queue's consumer.
type consumer struct {
	AckWait    time.Duration `json:"ack_wait"`
	MaxBatch   int           `json:"max_batch"`
	MaxDeliver int           `json:"max_deliver"` // below 1 without a limit
	Filter     string        `json:"filter_subject"`
	Filters    []string      `json:"filter_subjects"`
	Metadata   map[string]string

	perWorker  int // weir.worker_in_flight, or 0
	deadLetter string
	paused     bool
	isForJobs  bool // it has an option for jobs, and the server is Weir
	putsOff    bool // a nak can put a job off without using an attempt
}

func (q *Queue) readConsumer(ctx context.Context) (*consumer, error) {
	a, err := q.ask(ctx, q.consumerAPI("INFO"), nil)
	if err != nil {
		return nil, err
	}
	c := &consumer{paused: a.Paused, isForJobs: a.Jobs != nil, putsOff: a.Jobs != nil && a.Jobs.UncountedNaks}
	if err := json.Unmarshal(a.Config, c); err != nil {
		return nil, fmt.Errorf("the answer on %s describes no consumer: %w", q.consumerAPI("INFO"), err)
	}
	c.perWorker, _ = strconv.Atoi(c.Metadata["weir.worker_in_flight"]) // 0 without the option
	c.deadLetter = c.Metadata["weir.dead_letter"]
	return c, nil
}

// filtersWithoutKeys returns the filters that match a kind, but not its jobs with a key or an id.
func (c *consumer) filtersWithoutKeys(prefix string) (narrow []string) {
	filters := append([]string{c.Filter}, c.Filters...)
	for _, filter := range filters {
		if !covers(prefix+".*.*", filter) {
			continue
		}
		hasKeys := false
		for _, other := range filters {
			hasKeys = hasKeys || covers(other, filter+".*")
		}
		if !hasKeys {
			narrow = append(narrow, filter)
		}
	}
	return narrow
}

// waitsAside reports whether a job can be put off, and then holds up no other. Without
// weir.retry_after it would count for max_ack_pending. With an order, the jobs of its key would
// wait for it.
func (c *consumer) waitsAside() bool {
	return c.putsOff && c.has("weir.retry_after") && !c.has("weir.order_by")
}

// hasRate reports whether each delivery takes the place of another.
func (c *consumer) hasRate() bool { return c.has("weir.rate") || c.has("weir.tenant_rate") }

func (c *consumer) has(option string) bool { return c.Metadata[option] != "" }

// pausesRetries reports whether weir.retry_after ends with a time above 0.
func (c *consumer) pausesRetries() bool {
	times := strings.Split(c.Metadata["weir.retry_after"], ",")
	return strings.ContainsAny(times[len(times)-1], "123456789")
}

// priorities returns the consumer's priorities, the most urgent first.
func (c *consumer) priorities() []string {
	return strings.Split(c.Metadata["weir.priorities"], ",")
}
