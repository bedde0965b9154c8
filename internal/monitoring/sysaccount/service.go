// Package sysaccount is a server's part of the system account: requests about servers and accounts,
// events and statistics.
package sysaccount

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/auth/account"
	"weir/internal/auth/resolver"
	"weir/internal/base"
	"weir/internal/monitoring/monitor"
	"weir/internal/router"
)

// Config holds the dependencies of the service.
type Config struct {
	Identity Identity // without the fields that differ from message to message
	// JetStream reports whether JetStream is on.
	JetStream func() bool
	Accounts  *account.Registry
	Router    *router.Router
	Clock     base.Clock
	Logger    base.Logger
	Monitor   *monitor.Monitor // provides the documents for requests
	// Remember keeps an event of an account for later requests.
	Remember func(kind, account, subject string, doc any)
	// Kick ends a client's connection. It reports false if there is no client with that id.
	Kick func(client uint64) bool
	// SendAway asks a client to connect to another server.
	SendAway func(client uint64) bool
	// Reload puts the configuration file in force. It may take seconds.
	Reload func() error
	// Resolver has the accounts' JWTs in operator mode; nil without it.
	Resolver *resolver.Resolver
	// Servers are the ids of the other servers of the cluster.
	Servers func() []string
	// ServerNames are the names of these servers, by id.
	ServerNames func() map[string]string
	// Elsewhere is the number of servers of other clusters that are connected.
	Elsewhere func() int
	// FarNodes is how many of these share JetStream with this server.
	FarNodes func() int
}

// Service is one server's part of the system account: it answers requests on $SYS.REQ, publishes
// statistics, and publishes events for clients that connect and disconnect.
//
// Requests arrive on the goroutines of clients and links, which must not block, so they are queued
// for a worker. Requests of ordinary accounts and profiles have their own queues, so that neither
// keeps operators waiting. When a queue is full, a request is dropped, and its client times out.
type Service struct {
	cfg Config
	acc *account.Account
	// sequence numbers the messages that this server sends on the system account.
	sequence atomic.Uint64
	labels   atomic.Pointer[labels]
	jobs     *jobs
	counts   *jobs         // counts of subscribers
	profiles *jobs         // profiles, which may take seconds
	changes  *jobs         // JWT updates and reloads, which may take seconds
	lookups  *jobs         // lookups of accounts' JWTs
	relayed  *jobs         // requests relayed to all servers, which may take seconds
	quit     chan struct{} // closed by Stop
	running  sync.WaitGroup

	mu   sync.Mutex
	subs map[*account.Account][]*router.Sub // nil after Stop
}

// New returns a service that does nothing before Start.
func New(cfg Config) *Service {
	s := &Service{
		cfg: cfg, acc: cfg.Accounts.System(),
		jobs: newJobs(maxSystemJobs), counts: newJobs(maxSystemJobs), profiles: newJobs(maxProfiles),
		changes: newJobs(maxSystemJobs), lookups: newJobs(maxSystemJobs), relayed: newJobs(maxSystemJobs), quit: make(chan struct{}),
		subs: map[*account.Account][]*router.Sub{},
	}
	s.labels.Store(&labels{cfg.Identity.Tags, cfg.Identity.Metadata})
	return s
}

// Start begins to serve.
func (s *Service) Start() error {
	if err := s.ServeAccounts(s.cfg.Accounts.Accounts()); err != nil {
		return err
	}
	for _, j := range []*jobs{s.jobs, s.counts, s.profiles, s.changes, s.lookups} {
		s.running.Go(func() { j.work(s.quit) })
	}
	for range relays {
		s.running.Go(func() { s.relayed.work(s.quit) })
	}
	s.running.Go(s.publishStats)
	return nil
}

// Stop announces the shutdown to the other servers, and ends what Start began.
func (s *Service) Stop() {
	s.publish("$SYS.SERVER."+s.cfg.Identity.ID+".SHUTDOWN", s.Identity())
	s.mu.Lock()
	subs := s.subs
	s.subs = nil
	s.mu.Unlock()
	if subs == nil {
		return
	}
	for _, list := range subs {
		for _, sub := range list {
			s.cfg.Router.Unsubscribe(sub)
		}
	}
	close(s.quit)
	s.running.Wait()
}

// LameDuck announces lame duck mode to the other servers.
func (s *Service) LameDuck() {
	s.publish("$SYS.SERVER."+s.cfg.Identity.ID+".LAMEDUCK", s.Identity())
}

// statsInterval is the time between two statistics messages. The first messages come sooner,
// starting at firstStats, so that a new server is soon seen.
const (
	firstStats    = 250 * time.Millisecond
	statsInterval = 10 * time.Second
	// countsInterval is the time between two regular messages with the number of each account's
	// clients. Each change is published, too.
	countsInterval = 30 * time.Second
)

// publishStats publishes statistics until Stop, while there are subscribers, and keeps them for the
// history.
func (s *Service) publishStats() {
	counted := s.cfg.Clock.Now()
	for wait := firstStats; ; wait = min(2*wait, statsInterval) {
		if !base.Sleep(s.cfg.Clock, wait, s.quit) {
			return
		}
		s.cfg.Monitor.Remember()
		s.publishStatsNow()
		if now := s.cfg.Clock.Now(); now.Sub(counted) >= countsInterval {
			counted = now
			s.publishAllCounts()
		}
	}
}

func (s *Service) publishStatsNow() {
	subject := "$SYS.SERVER." + s.cfg.Identity.ID + ".STATSZ"
	if s.cfg.Router.HasInterest(s.acc, subject) {
		s.publish(subject, statszReply{s.Identity(), s.statsz()})
	}
}

// publish sends a document in the system account.
func (s *Service) publish(subject string, doc any) {
	if s.cfg.Router.HasInterest(s.acc, subject) {
		s.send(s.acc, subject, doc)
	}
}

func (s *Service) send(acc *account.Account, subject string, doc any) {
	s.cfg.Router.Publish(acc, router.Internal, &router.Msg{Subject: []byte(subject), Payload: base.JSON(doc)})
}

// Bits of Identity.Flags.
const flagJetStream = 1

// Identity is the block that identifies the sending server. JetStream, Flags, Sequence and Time are
// set for each message.
type Identity struct {
	Name      string            `json:"name"`
	Host      string            `json:"host"`
	ID        string            `json:"id"`
	Cluster   string            `json:"cluster,omitempty"`
	Domain    string            `json:"domain,omitempty"`
	Version   string            `json:"ver"`
	Tags      []string          `json:"tags,omitempty"`
	Metadata  map[string]string `json:"metadata,omitempty"`
	Features  map[string]bool   `json:"feature_flags,omitempty"`
	JetStream bool              `json:"jetstream"`
	Flags     uint64            `json:"flags"`
	Sequence  uint64            `json:"seq"`
	Time      time.Time         `json:"time"`
}

// Identity returns the Identity for one message of this server.
func (s *Service) Identity() *Identity {
	id := s.cfg.Identity
	l := s.labels.Load()
	id.Tags, id.Metadata = l.tags, l.metadata
	id.Sequence, id.Time = s.sequence.Add(1), s.cfg.Clock.Now().UTC()
	id.JetStream = s.cfg.JetStream()
	if id.JetStream {
		id.Flags |= flagJetStream
	}
	return &id
}

// ServeAccounts starts to answer the system requests of the given accounts' clients, also for
// accounts that are added while the server runs. It stops answering for accounts that were removed.
func (s *Service) ServeAccounts(accounts []*account.Account) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.subs == nil {
		return nil // stopped
	}
	for _, acc := range accounts {
		if s.cfg.Accounts.Account(acc.Name()) != acc {
			for _, sub := range s.subs[acc] {
				s.cfg.Router.Unsubscribe(sub)
			}
			delete(s.subs, acc)
			continue
		}
		if s.subs[acc] != nil {
			continue
		}
		var err error
		if acc == s.acc {
			err = s.serveSystemLocked()
		} else {
			err = s.serveAccountLocked(acc)
		}
		if err != nil {
			return fmt.Errorf("serve the system requests of account %s: %w", acc.Name(), err)
		}
	}
	return nil
}

// labels are the fields of Identity that a reload may change.
type labels struct {
	tags     []string
	metadata map[string]string
}

// SetLabels changes what the server is labelled with. Subscribers to statistics hear of it at
// once.
func (s *Service) SetLabels(tags []string, metadata map[string]string) {
	old := s.labels.Swap(&labels{tags, metadata})
	if !slices.Equal(old.tags, tags) || !maps.Equal(old.metadata, metadata) {
		s.publishStatsNow()
	}
}

// reload answers RELOAD, which makes this server read its configuration file again.
func (s *Service) reload(body []byte) (any, error) {
	if err := s.filter(body); err != nil {
		return nil, err
	}
	if err := s.cfg.Reload(); err != nil {
		return refusedReply{s.Identity(), replyError{http.StatusInternalServerError, err.Error()}}, nil
	}
	return doneReply{s.Identity()}, nil
}

// Bounds of the requests that wait for one worker.
const (
	maxSystemJobs = 1024
	maxProfiles   = 16
	maxJobBytes   = 16 << 20
)

// jobs is work that waits for a worker.
type jobs struct {
	waiting chan func()
	bytes   atomic.Int64 // the size of the waiting jobs
}

func newJobs(most int) *jobs { return &jobs{waiting: make(chan func(), most)} }

// add queues a job that holds the given number of bytes. It reports false if the queue is full.
func (j *jobs) add(bytes int, job func()) bool {
	size := int64(bytes)
	if j.bytes.Add(size) <= maxJobBytes {
		select {
		case j.waiting <- func() {
			j.bytes.Add(-size)
			job()
		}:
			return true
		default:
		}
	}
	j.bytes.Add(-size)
	return false
}

func (j *jobs) work(quit <-chan struct{}) {
	for {
		select {
		case <-quit:
			return
		case job := <-j.waiting:
			job()
		}
	}
}
