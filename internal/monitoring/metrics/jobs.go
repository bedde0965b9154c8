package metrics

import (
	"maps"
	"slices"
	"strings"

	"weir/internal/protocol/api"
)

// maxBacklogName bounds the label with the name of a tenant or a priority.
const maxBacklogName = 128

// Queue has the totals of a declared queue.
type Queue struct {
	Name       string
	Done, Dead uint64
}

func queueSeries(p *Page, q *Queue, labels Labels) {
	const maxName = 200 // no declaration has a longer one
	labels = labels.With("queue", cut(strings.ToValidUTF8(q.Name, "\uFFFD"), maxName))
	p.Counter("weir_queue_jobs_done_total", "Jobs that workers have finished since the queue was declared.", labels, float64(q.Done))
	p.Counter("weir_queue_jobs_dead_total", "Jobs that have died since the queue was declared. One that is retried can count again.", labels, float64(q.Dead))
}

// jobSeries adds the series of a consumer with options for jobs. Each option has only its own.
func jobSeries(p *Page, c *api.ConsumerInfo, labels Labels) {
	name, j := p.jetStream+"consumer_", c.Jobs
	if j.HeldBack != "" {
		p.Gauge(name+"held_back", "1, with the rate or limit that keeps the consumer from delivering its next message.", labels.With("reason", string(j.HeldBack)), 1)
	}
	if j.Retries != nil {
		p.Gauge(name+"retries_waiting", "Messages that have failed and wait for their retries.", labels, float64(j.Retries.Waiting))
	}
	backlogSeries(p, name+"priority_backlog", "Undelivered messages of a priority.", labels, "priority", j.Priorities)
	if c.Config != nil && c.Config.Metadata["weir.fair_by"] != "" {
		p.Gauge(name+"tenants_waiting", "Tenants with undelivered messages.", labels, float64(j.TenantsWaiting))
		backlogSeries(p, name+"tenant_backlog", "Undelivered messages of a tenant, for the ten largest backlogs.", labels, "tenant", j.Tenants)
	}
}

// backlogSeries adds a series for each name. Backlogs whose labels are equal are added up, because
// Prometheus refuses a series that comes twice.
func backlogSeries(p *Page, name, help string, labels Labels, label string, list []api.Backlog) {
	sums := make(map[string]uint64, len(list))
	for _, b := range list {
		sums[cut(strings.ToValidUTF8(b.Name, "\uFFFD"), maxBacklogName)] += b.Messages
	}
	for _, value := range slices.Sorted(maps.Keys(sums)) {
		p.Gauge(name, help, labels.With(label, value), float64(sums[value]))
	}
}
