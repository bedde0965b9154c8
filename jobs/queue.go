// Package jobs adds, runs and administers the jobs of Weir's queues, on a connection of the stock
// NATS client. A job is a plain message with JSON, so programs without this package can take part.
//
// Begin with [Declare], [Kind.Add] and [Queue.Work]. docs/application.md has a whole application,
// and docs/developers/job-requests.md says what it sends. The folder typescript has the same
// library for TypeScript, and conformance/jobs tests both with real servers.
package jobs

import (
	"cmp"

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
	layout string   // the prefixes of an operator's queue; empty for a named one
	hook   *AddHook // nil without one

	// Only a named queue has these.
	name      string
	isOrdered bool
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
	layout := config.Subject + " " + config.Later + " " + config.Tracked
	return &Queue{nc: nc, link: linkOf(nc, config), config: config, layout: layout}
}

// Kind is the name of a kind of job whose data has the type T:
//
//	const email jobs.Kind[Email] = "email"
type Kind[T any] string

// Subject returns the subject of a tenant's jobs of this kind. With it, [Job.SetResult] adds a
// follow-up to an operator's queue. The empty tenant is "default".
func (k Kind[T]) Subject(q *Queue, tenant string) string {
	return q.config.Subject + tokens(tenant, string(k))
}

// namedPrefix begins the name of a named queue's stream.
const namedPrefix = "QUEUE_"

func (q *Queue) isNamed() bool { return q.layout == "" }

// jobAPI returns the subject of a request about jobs, such as "USE.OPEN".
func (q *Queue) jobAPI(verb string) string {
	return q.config.API + ".JOB." + verb + "." + q.config.Stream + "." + q.config.Consumer
}

func (q *Queue) pullSubject() string {
	return q.config.API + ".CONSUMER.MSG.NEXT." + q.config.Stream + "." + q.config.Consumer
}

// cancelSubject returns the subject of the advisory about a job that has left the queue unfinished.
func (q *Queue) cancelSubject() string {
	return "$JS.EVENT.ADVISORY.CONSUMER.MSG_TERMINATED." + q.config.Stream + "." + q.config.Consumer
}
