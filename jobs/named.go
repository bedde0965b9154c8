package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
)

// Settings are those of a named queue, which all its instances share. The zero value has safe
// defaults. Concurrency and time limits belong to each worker: see [WorkOptions].
type Settings struct {
	// Attempts is how often a job is tried before it is dead, 5 by default. A kind or a job can
	// have fewer.
	Attempts int
	// RetryAfter has the waits after the first failure, the second, and so on. The last is
	// repeated. The default is a second, 30 seconds, and 10 minutes.
	RetryAfter []time.Duration
	// Rate limits the jobs that all workers begin, as in "200/s", "600/m" or "10/h". TenantRate
	// does so for each tenant.
	Rate, TenantRate string
	// MaxRunning limits the jobs that all workers have at once, 1,000 by default. TenantMaxRunning
	// does so for each tenant, and has no default.
	MaxRunning, TenantMaxRunning int
	// MaxJobs is the number of jobs at which the queue refuses more, a million by default. As many
	// dead jobs are kept.
	MaxJobs int
	// MaxBytes limits the size of the jobs, of the dead jobs, and of the records of tracked jobs.
	// The servers reserve that room three times. By default, only their disks limit the size.
	MaxBytes int64
	// Priorities are the names that jobs can choose, the most urgent first. They have to include
	// "normal". The default is high, normal and low.
	Priorities []string
	// Track makes all jobs tracked. KeepTracked is how long a tracked job is known after its end,
	// a day by default.
	Track       bool
	KeepTracked time.Duration
	// DuplicateWindow is how long the queue remembers the id of a job. It is at least a minute, and
	// two by default.
	DuplicateWindow time.Duration
	// Replicas is by default 3 in a cluster and 1 on a single server, or what the queue has.
	Replicas int
	// API is the prefix of JetStream's API, for a domain or an import; "$JS.API" by default.
	API string
}

const (
	normalPriority = "normal"
	trackKey       = "jobs.track" // in the consumer's metadata, so that Open finds it
	maxName        = 200
)

// namedQueue has what adding a job needs to know of a queue's settings.
type namedQueue struct {
	name       string
	attempts   int
	priorities []string
	track      bool
}

func (n *namedQueue) prefix() string        { return "queue." + Token(n.name) }
func (n *namedQueue) deadSubject() string   { return n.prefix() + ".dead" }
func (n *namedQueue) deadStream() string    { return "DEAD_" + Token(n.name) }
func (n *namedQueue) trackedStream() string { return "TRACKED_" + Token(n.name) }

func newNamed(nc *nats.Conn, name, api string) (*Queue, error) {
	if name == "" || len(Token(name)) > maxName {
		return nil, fmt.Errorf("a queue needs a name, of at most %d bytes when it is escaped", maxName)
	}
	n := &namedQueue{name: name}
	prefix := n.prefix()
	q := New(nc, Config{
		Stream: "QUEUE_" + Token(name), API: api,
		Subject: prefix + ".jobs", Later: prefix + ".later", Tracked: prefix + ".tracked",
	})
	q.named = n
	return q, nil
}

// OpenOptions are the options of Open.
type OpenOptions struct {
	API string // as in Settings
}

// Open returns a named queue that another program has declared, and changes nothing. It reads the
// queue's settings once, and fails if the queue does not exist.
func Open(ctx context.Context, nc *nats.Conn, name string, o OpenOptions) (*Queue, error) {
	q, err := newNamed(nc, name, o.API)
	if err != nil {
		return nil, err
	}
	c, err := q.readConsumer(ctx)
	if err != nil {
		return nil, err
	}
	q.named.attempts, q.named.priorities, q.named.track = c.MaxDeliver, c.priorities(), c.Metadata[trackKey] != ""
	return q, nil
}

// withDefaults returns the settings that count, or says why they are invalid.
func (s Settings) withDefaults() (Settings, error) {
	s.Attempts, s.MaxRunning, s.MaxJobs = cmp.Or(s.Attempts, 5), cmp.Or(s.MaxRunning, 1000), cmp.Or(s.MaxJobs, 1_000_000)
	s.KeepTracked, s.DuplicateWindow = cmp.Or(s.KeepTracked, 24*time.Hour), cmp.Or(s.DuplicateWindow, 2*time.Minute)
	if len(s.RetryAfter) == 0 {
		s.RetryAfter = []time.Duration{time.Second, 30 * time.Second, 10 * time.Minute}
	}
	if len(s.Priorities) == 0 {
		s.Priorities = []string{"high", normalPriority, "low"}
	}
	isOdd := func(name string) bool { return name == "" || Token(name) != name }
	switch {
	case min(s.Attempts, s.MaxRunning, s.TenantMaxRunning, s.MaxJobs, s.Replicas) < 0 || s.MaxBytes < 0 || slices.Min(s.RetryAfter) < 0:
		return s, errors.New("no setting can be negative")
	case s.KeepTracked < time.Second:
		return s, errors.New("tracked jobs are kept for at least a second")
	case s.DuplicateWindow < time.Minute:
		return s, errors.New("the duplicate window is at least a minute, so that it outlasts the repeats of a request")
	case !slices.Contains(s.Priorities, normalPriority) || slices.ContainsFunc(s.Priorities, isOdd):
		return s, errors.New(`priorities have only letters, digits, - and _, and include "normal"`)
	}
	return s, nil
}

// waits spells the waits as the library for TypeScript does, so that neither rewrites the other's.
func (s Settings) waits() string {
	var texts []string
	for _, wait := range s.RetryAfter {
		ms := max(wait.Milliseconds(), 1)
		text := strconv.FormatInt(ms, 10) + "ms"
		if ms%1000 == 0 {
			text = strconv.FormatInt(ms/1000, 10) + "s"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ",")
}
