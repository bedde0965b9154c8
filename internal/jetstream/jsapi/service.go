// Package jsapi answers the requests of the JetStream API. Each API subject has its own file, which
// documents what is supported. Requests come from a jsroute.Dispatcher, which receives them from
// this node's clients or from other nodes. Each request is decoded and authorised, and then
// answered here or forwarded to the responsible node. The package also publishes JetStream's
// advisories.
package jsapi

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/fair"
	"weir/internal/base/panics"
	"weir/internal/config"
	"weir/internal/host/limits"
	"weir/internal/jetstream"
	"weir/internal/jetstream/backups"
	"weir/internal/jetstream/jobs"
	"weir/internal/jetstream/jsroute"
	"weir/internal/router"
	"weir/internal/store/offsite"
)

// Config gives the API access to its server. All fields except Cluster and Domain are required.
type Config struct {
	Name     string // the server's name
	ServerID string // the server ID that clients see
	Cluster  string // empty on a standalone server
	Domain   string
	// JetStream holds the limits that apply to every account. 0 means no limit, or the default.
	JetStream config.JetStream

	Router   *router.Router
	Accounts *account.Registry
	Logger   base.Logger
	Clock    base.Clock
	// MaxPayload returns the server's max_payload.
	MaxPayload func() int
	// Remember stores an account's advisory for the monitoring. It may be nil.
	Remember func(kind, account, subject string, doc any)
	// Backups returns the backups in the currently configured bucket.
	Backups func() (*offsite.Store, error)
	// SaveNow backs up the streams that this server leads to that bucket.
	SaveNow func(*backups.Now) (backups.Outcomes, error)
}

// Service answers API requests on one node.
//
// # The path of a request
//
// The dispatcher passes every request that arrives at this node to Take, except pulls, acks and
// answers to flow control. Take puts the request into a queue, and a worker routes it (route): the
// request is answered here, sent to another node, or held by the dispatcher and retried while no
// responsible node is known.
//
// Requests that change something go to a writer that is chosen by the stream's name, so that a
// client's requests about a stream are proposed in the order in which it sent them. Requests that
// only read go to separate readers and may overtake. Requests that wait for other nodes go to a
// larger pool of waiters, so that they do not delay the others. Reads that turn out to be slow move
// on to the scanners or the fetchers (slow_reads.go). In every queue, the accounts take turns.
//
// # Lifetime
//
// Stop cancels ctx, which ends all work, including requests that wait for other nodes or for a
// majority.
type Service struct {
	cfg      Config
	node     *jetstream.Node
	requests *jsroute.Dispatcher

	writers  []*fairQueue // indexed by a hash of the stream's name
	readers  *fairQueue
	scanners *fairQueue
	fetchers *fairQueue
	waiters  *fairQueue
	creates  keyedQueue // orders the creation of push consumers
	limits   limitAdvisor
	allowed  atomic.Pointer[config.JetStreamLimits] // the currently configured limits
	unknown  unknownFields
	stats    stats
	restorer *backups.Restorer
	jobs     *jobs.Service
	jobCalls jobCalls

	placements placements

	queued    atomic.Int64 // bytes of the requests in the queues
	snapshots atomic.Int32 // backups being sent

	ctx      context.Context
	cancel   context.CancelCauseFunc
	wg       sync.WaitGroup
	stopping sync.Mutex // held to cancel ctx or to add to wg
}

var (
	_ jetstream.Events = (*Service)(nil)
	_ jsroute.API      = (*Service)(nil)
)

type fairQueue = fair.Queue[func()]

// These are the numbers of workers and the sizes of their queues.
const (
	numWriters = 4
	numWaiters = 20
	// accountsPerWriter is the number of workers of each writers' queue. An account occupies only
	// one of them, which keeps its requests in order.
	accountsPerWriter = 3
	// One account may occupy only this share of the waiters. limits.Sizes has the other pools.
	waitersOfAccount = numWaiters - 4

	waitBacklog = 1000
	// defaultBacklog is the default size of all writers' queues together, and of each queue
	// for reads.
	defaultBacklog = 10_000
	// maxQueued limits the total bytes of the requests in all queues. Without it, queues full of
	// large requests could use up the memory.
	maxQueued = 256 << 20
	// smallRequest is the size in bytes up to which a request is accepted beyond maxQueued, so that
	// large requests do not keep out the usual ones.
	smallRequest = 4 << 10
)

// New starts the API of a node and registers it for the node's requests and events. Call it before
// the node starts, and end it with Stop.
func New(node *jetstream.Node, requests *jsroute.Dispatcher, cfg Config) *Service {
	s := newService(requests, cfg)
	s.node = node
	s.restorer = backups.NewRestorer(backups.RestorerConfig{
		Backups: cfg.Backups, View: node.View, Linked: node.Linked, Router: cfg.Router, Accounts: cfg.Accounts, Clock: cfg.Clock, Logger: cfg.Logger,
	})
	s.jobs = jobs.New(jobs.Config{
		Node: node, Router: cfg.Router, Clock: cfg.Clock, Logger: cfg.Logger, MaxPayload: cfg.MaxPayload,
		Context: s.ctx, Spawn: func(f func()) { s.spawn(f) },
	})
	methodWatchRestore.Handle(node.Calls(), s.handleWatchRestore)
	methodSaveNow.Handle(node.Calls(), s.handleSaveNow)
	requests.Serve(s)
	node.SetEvents(s)
	s.start()
	return s
}

// SetLimits changes the limits for consumers and streams that are created or updated from now on.
// The queue sizes do not change.
func (s *Service) SetLimits(l *config.JetStreamLimits) { s.allowed.Store(l) }

func newService(requests *jsroute.Dispatcher, cfg Config) *Service {
	requestBacklog := cmp.Or(cfg.JetStream.RequestQueueLimit, defaultBacklog)
	infoBacklog := cmp.Or(cfg.JetStream.InfoQueueLimit, requestBacklog)
	sizes := limits.Sizes()
	s := &Service{
		cfg: cfg, requests: requests,
		readers:  fair.NewQueue[func()](infoBacklog, sizes.Readers.OfAccount),
		scanners: fair.NewQueue[func()](infoBacklog, sizes.Scanners.OfAccount),
		fetchers: fair.NewQueue[func()](infoBacklog, sizes.Fetchers.OfAccount),
		waiters:  fair.NewQueue[func()](waitBacklog, waitersOfAccount),
	}
	s.allowed.Store(&s.cfg.JetStream.Limits)
	s.SetStrict(cfg.JetStream.Strict)
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	perWriter := (requestBacklog + numWriters - 1) / numWriters
	for range numWriters {
		s.writers = append(s.writers, fair.NewQueue[func()](perWriter, 1))
	}
	s.creates.limit = perWriter
	return s
}

func (s *Service) start() {
	sizes := limits.Sizes()
	pools := map[*fairQueue]int{s.readers: sizes.Readers.Size, s.scanners: sizes.Scanners.Size, s.fetchers: sizes.Fetchers.Size, s.waiters: numWaiters}
	for _, q := range s.writers {
		pools[q] = accountsPerWriter
	}
	for q, workers := range pools {
		context.AfterFunc(s.ctx, q.Close)
		for range workers {
			s.wg.Go(func() { q.Work(s.contain) })
		}
	}
}

// Stop ends all work; requests that wait are dropped.
func (s *Service) Stop() {
	s.stopping.Lock()
	s.cancel(errStopped)
	s.stopping.Unlock()
	s.wg.Wait()
	if s.restorer != nil {
		s.restorer.Stop()
	}
}

// contain calls f for one request or advisory, and recovers if f panics. If a client is waiting for
// an answer, use call.contain instead.
func (s *Service) contain(f func()) {
	_ = panics.ContainRequest(s.cfg.Logger, func() error {
		f()
		return nil
	}) // ContainRequest has logged the error
}

// Take puts a request into the queue of its endpoint.
func (s *Service) Take(r *jsroute.Request) {
	if r.Origin != 0 && r.Hops == 0 && !r.Retried() {
		stripMarker(r)
	}
	c := s.newCall(r)
	if c == nil {
		return
	}
	if c.acc.Pending() { // the client's node knows the account, and this node soon will
		s.requests.Hold(r)
		return
	}
	if !c.enqueue(c.endpoint.queue(s, c), c.routeNow) {
		s.Dropped()
	}
}

// Dropped counts a request that was dropped because the queues were full.
func (s *Service) Dropped() { s.limits.dropped(s) }

// ownWork stands for an account in the queues, for the answers and advisories of the server itself.
const ownWork = ""

// later runs f on a reader goroutine, for work that should not run on a Raft group's goroutine. If
// the readers' queue is full, f runs on the caller's goroutine.
func (s *Service) later(f func()) { s.laterFor(ownWork, f) }

// laterFor is later for work that counts against the share of an account.
func (s *Service) laterFor(account string, f func()) {
	if !s.readers.Push(account, f) {
		s.contain(f)
	}
}

// spawn runs f on a new goroutine that Stop waits for. f must return when ctx is cancelled. After
// Stop, spawn does nothing and returns false.
func (s *Service) spawn(f func()) bool {
	s.stopping.Lock()
	defer s.stopping.Unlock()
	if s.ctx.Err() != nil {
		return false
	}
	s.wg.Go(func() { s.contain(f) })
	return true
}
