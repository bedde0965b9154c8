// Package jobs adds, runs and administers the jobs of Weir's queues, on a connection of the stock
// NATS client. A job is a plain message with JSON, so programs without this package can take part.
//
// Begin with [Declare], [Kind.Add] and [Queue.Work]. docs/application.md has a whole application,
// and docs/reference/libraries.md says what the package sends. The folder typescript has the same
// library for TypeScript, and conformance/jobs tests both with real servers.
package jobs

import (
	"cmp"
	"context"
	"fmt"

	"github.com/nats-io/nats.go"
)

// Config names the parts of a queue that an operator has created. Its zero value fits the manual's
// queue.conf.
type Config struct {
	Stream   string // "JOBS" by default
	Consumer string // "workers" by default
	Subject  string // how the subjects of jobs begin; "jobs" by default
	Later    string // how the subjects of delayed and repeated jobs begin; "later" by default
	API      string // the prefix of JetStream's API, for a domain or an import; "$JS.API" by default
	Tracked  string // how the subjects of the records of tracked jobs begin; "tracked" by default
}

// Queue is a stream of jobs with its consumer. It is safe for concurrent use.
type Queue struct {
	nc     *nats.Conn
	link   *link
	config Config
	named  *namedQueue // nil for an operator's queue
	hook   *AddHook    // nil without one
}

// New returns a queue that an operator has created, as with queue.conf. It sends nothing, and never
// closes the connection. [Declare] returns a queue that the program owns.
func New(nc *nats.Conn, config Config) *Queue {
	config = Config{
		Stream:   cmp.Or(config.Stream, "JOBS"),
		Consumer: cmp.Or(config.Consumer, "workers"),
		Subject:  cmp.Or(config.Subject, "jobs"),
		Later:    cmp.Or(config.Later, "later"),
		API:      cmp.Or(config.API, "$JS.API"),
		Tracked:  cmp.Or(config.Tracked, "tracked"),
	}
	return &Queue{nc: nc, link: linkOf(nc, config), config: config}
}

// Kind is the name of a kind of job whose data has the type T:
//
//	const email jobs.Kind[Email] = "email"
type Kind[T any] string

// Subject returns the subject of a tenant's jobs of this kind. With it, [Job.SetResult] adds a
// follow-up exactly once. The empty tenant is "default".
func (k Kind[T]) Subject(q *Queue, tenant string) string {
	return q.config.Subject + tokens(tenant, string(k))
}

func (q *Queue) consumerAPI(verb string) string {
	return q.config.API + ".CONSUMER." + verb + "." + q.config.Stream + "." + q.config.Consumer
}

// advisory returns the subject on which the server reports an event of the queue's consumer.
func (q *Queue) advisory(event string) string {
	return "$JS.EVENT.ADVISORY.CONSUMER." + event + "." + q.config.Stream + "." + q.config.Consumer
}

// deadLetters returns where the queue's dead letters are. The stream is empty if it has none.
func (q *Queue) deadLetters(ctx context.Context) (stream, subject string, err error) {
	if q.named != nil {
		return q.named.deadStream(), q.named.deadSubject(), nil
	}
	consumer, err := q.readConsumer(ctx)
	if err != nil || consumer.deadLetter == "" {
		return "", "", err
	}
	stream, err = q.streamWith(ctx, consumer.deadLetter)
	return stream, consumer.deadLetter, err
}

// trackedStream returns the stream with the records of tracked jobs, or "" if there is none.
func (q *Queue) trackedStream(ctx context.Context) (string, error) {
	if q.named != nil {
		return q.named.trackedStream(), nil
	}
	return q.streamWith(ctx, q.config.Tracked+".>")
}

func (q *Queue) streamWith(ctx context.Context, subject string) (string, error) {
	a, err := q.ask(ctx, q.config.API+".STREAM.NAMES", fields{"subject": subject})
	if len(a.Streams) == 0 {
		return "", err
	}
	return a.Streams[0], nil
}

// checkTracking refuses a tracked job whose end could not be stored.
func (q *Queue) checkTracking(ctx context.Context) error {
	stream, err := q.trackedStream(ctx)
	if err == nil && stream == "" {
		return fmt.Errorf("a tracked job needs a stream with the subjects %s.>", q.config.Tracked)
	}
	return err
}
