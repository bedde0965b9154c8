// Package jobs answers the requests about job queues. It is the one place that knows refs, the
// subjects of jobs and the records of tracked jobs. It keeps no state of its own: it reads
// replicas, and lets the log of the queue decide every change. See DESIGN.md.
package jobs

import (
	"context"
	"sync"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/jetstream"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/router"
)

// Config gives a Service access to its server.
type Config struct {
	Node   *jetstream.Node
	Router *router.Router
	Clock  base.Clock
	Logger base.Logger
	// MaxPayload returns the server's max_payload.
	MaxPayload func() int
	// Context ends all work. Spawn runs a function on a goroutine that the server waits for when it
	// stops.
	Context context.Context
	Spawn   func(func())
}

// Service is one node's part in the job queues of its cluster.
type Service struct {
	Config
	errands errands
	movers  base.Coalescers[*replica.Stream]
	watches base.Coalescers[*replica.Stream]
	indexes letterIndexes

	mu sync.Mutex
	// rounds has the lanes of each queue whose entries are on their way.
	rounds map[*replica.Stream][]lane
	// stuck has the reason why the entries of a lane cannot move.
	stuck map[lane]error
	// sizes has only outboxes with more than maxStuck.
	sizes map[*replica.Stream]map[target]int
	// stuckFlows has what the last round of each watch has found.
	stuckFlows map[*replica.Stream][]StuckParents
	// looks has what the status has lately asked about the dead letters of each consumer.
	looks map[consumerOf]*look
}

// New returns a Service, and registers its handlers for calls from other nodes.
func New(cfg Config) *Service {
	s := &Service{Config: cfg}
	s.errands.handle(s)
	return s
}

// Request is a client's request about a queue.
type Request struct {
	Account *account.Account
	// Replica is this node's replica of the queue's stream. It is nil for Declare.
	Replica          *replica.Stream
	Stream, Consumer string
	Tenant, Kind     string // tokens of the subject, for Add and Repeat
	Header, Body     []byte
	// Client describes the sender, for the requests that Declare makes in its name.
	Client *api.ClientInfo
}

// Verb answers a request. It may block until ctx ends.
type Verb func(context.Context, *Queue) (*api.JobResponse, error)

// patience bounds a request on near lines, unless it waits on purpose. The libraries repeat one
// that fails with error 10008.
const patience = 10 * time.Second

// Serve runs a verb, and returns its answer in JSON or its error.
func (s *Service) Serve(r *Request, verb Verb) ([]byte, *apierr.Error) {
	q, refused := s.open(r)
	if refused != nil {
		return nil, refused
	}
	ctx, cancel := context.WithTimeout(s.Context, longestWait+patience)
	defer cancel()
	answer, err := verb(ctx, q)
	if err != nil {
		return nil, q.explain(err)
	}
	return encode(answer), nil
}

// pause waits before a step is tried again, and returns an error once ctx has ended.
func (s *Service) pause(ctx context.Context) error {
	base.Sleep(s.Clock, 20*time.Millisecond, ctx.Done())
	return ctx.Err()
}
