package takeover

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/jetstream"
	"weir/internal/state/meta"
	"weir/internal/store/natsstore"
)

// Config gives the Service access to its server. All fields except Cluster and HasLeaves are
// required.
type Config struct {
	Node *jetstream.Node
	Name string // the server's name, the same as under nats-server
	// Cluster is empty for a standalone server.
	Cluster string
	From    *natsstore.Store
	// FS and Dir are Weir's own store.
	FS   vfs.FS
	Dir  string
	Room func() Space
	// IsTemporary means that Dir is deleted with the container.
	IsTemporary bool
	// HasLeaves is set for a server with leaf node connections.
	HasLeaves bool
	// Account returns an error for an account that cannot have streams.
	Account func(name string) error
	Clock   base.Clock
	Logger  base.Logger
}

// Service takes over the streams of a nats-server.
//
// Until the set of old streams is known, the meta group's leader holds all requests that would
// create a stream (Node.Hold), because an application that creates its streams at startup must not
// get an empty stream in place of its old one. Each server reports the content of its old store
// (report). The leader takes the newest list of streams, chooses the server with the newest replica
// as each stream's source, and proposes one command that assigns all streams (meta.Takeover). From
// then on their names are taken, and requests for them get an error that clients retry on.
//
// The source of a stream becomes its leader, and the node passes the stream to the Service (take).
// Two streams are filled at a time, smallest first. Each consumer comes from the server that has
// its newest position. After a crash, the node drops the half-filled streams and passes them to the
// Service again, because the list is in the meta group's log.
//
// A problem that blocks the takeover, such as a wrong key, a lack of room or a missing server, is
// logged and checked again, and no stream is taken over until it is solved. A takeover happens only
// if the Weir store has never had a stream. The exception is an account without JetStream: its
// streams are taken over once it has JetStream (takeLeft).
//
// Each server records the takeover in a file (mark), together with the state of its old store and
// all losses. From the mark it can tell whether the old store may be deleted (conclude), and
// whether nats-server has used the old store again (FindConflict).
type Service struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	reporter

	assigning sync.Mutex  // held while this server assigns streams
	marking   sync.Mutex  // held while the mark changes
	skipped   atomic.Bool // see Skipped

	mu      sync.Mutex
	waiting []job
	running int // number of running workers
	taken   map[streamName]bool
	ended   bool
	status  Status
	told    time.Time // when progress was logged last

	waits    error              // what status.Waits is the text of
	settled  bool               // see settle
	failures map[streamName]int // how often each stream could not be filled
	failure  error              // of a stream that has failed stallingFailures times
}

// Status is the progress of a takeover.
type Status struct {
	From  string // the directory of nats-server
	Waits string // why the takeover is waiting, or empty
	// Streams is how many streams were begun since the server started, and Completed is how many of
	// them are complete.
	Streams, Completed int
	// Messages and Bytes count the data read since the server started. TotalBytes is the
	// approximate size of all begun streams.
	Messages, Bytes, TotalBytes uint64
	// Lost counts the items that were damaged in the old store and were not taken over. The log
	// names them.
	Lost int
}

// New returns a service whose work begins with Start. Call it before the node starts.
func New(cfg Config) *Service {
	s := &Service{cfg: cfg, status: Status{From: cfg.From.Path()}}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	cfg.Node.SetTaker(s.take)
	methodReport.Handle(cfg.Node.Calls(), s.handleReport)
	methodConsumers.Handle(cfg.Node.Calls(), s.handleConsumers)
	methodOutset.Handle(cfg.Node.Calls(), s.handleOutset)
	methodMark.Handle(cfg.Node.Calls(), s.handleMark)
	if cfg.Cluster != "" || !cfg.From.IsEmpty() {
		cfg.Node.Hold(errLooking)
	}
	return s
}

var errLooking = errors.New("it looks for streams of nats-server")

// Start begins the work. Call it once the server listens for clients: until then, a nats-server may
// still be running and hold the port.
func (s *Service) Start() { s.wg.Go(s.run) }

// Stop ends the work. Incomplete streams are taken over again at the next start.
func (s *Service) Stop() {
	s.cancel()
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.wg.Wait()
}

// Status returns the progress of the takeover, or nil if there is no takeover or s is nil.
func (s *Service) Status() *Status {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.status.Streams == 0 && s.status.Waits == "" && s.status.Lost == 0 {
		return nil
	}
	status := s.status
	return &status
}

func (s *Service) run() {
	defer s.settle()
	defer s.cfg.Node.Hold(nil)
	if s.awaitBeginning() {
		s.follow()
	}
}

// These are the polling intervals of a takeover that is blocked (retryEvery), that waits for the
// meta group (lookEvery), and that waits for streams or accounts (watchEvery).
const (
	retryEvery = 2 * time.Second
	lookEvery  = 5 * time.Millisecond
	watchEvery = 200 * time.Millisecond
)

// awaitBeginning returns when the streams are assigned, by this server or by another. It returns
// false if there is no old store, or if the service has stopped.
func (s *Service) awaitBeginning() bool {
	defer s.wait(nil)
	for told := ""; !s.hasHadStreams(); {
		leads := s.cfg.Node.LeadsMeta()
		if !leads && (s.cfg.Cluster == "" || s.cfg.Node.Meta().GroupID() == "") {
			if !base.Sleep(s.cfg.Clock, lookEvery, s.ctx.Done()) {
				return false
			}
			continue
		}
		// All servers make the plan, so that each can say why the takeover waits.
		a, err := s.plan(nil)
		if err == nil && len(a.reports) > 0 && leads {
			err = s.begin(a)
		}
		switch m, _ := s.mark(); {
		case s.ctx.Err() != nil:
			return false
		case err == nil && len(a.reports) == 0:
			return false
		case err == nil && (leads || len(a.cmd.Streams) == 0 && m != nil):
			return true
		case err == nil && len(a.cmd.Streams) == 0:
			s.settle() // no stream will come, whenever the leader says so
		case err != nil && !leads && !s.knowsLeader():
			// This server may not yet have the log entries that show that the takeover is done.
			err = nil
		case err != nil && err.Error() != told && !s.hasHadStreams():
			told = err.Error()
			s.cfg.Logger.Errorf("JetStream cannot take over the streams of nats-server, and waits: %v. To start without these streams, move %s away", err, s.cfg.From.Path())
		}
		s.wait(err)
		if err != nil {
			s.cfg.Node.Hold(err)
		}
		for end := s.cfg.Clock.Now().Add(retryEvery); s.cfg.Clock.Now().Before(end) && !s.hasHadStreams() && s.cfg.Node.LeadsMeta() == leads; {
			if !base.Sleep(s.cfg.Clock, 10*lookEvery, s.ctx.Done()) {
				return false
			}
		}
	}
	return true
}

// knowsLeader reports whether the meta group has a leader, and this server has applied its log.
func (s *Service) knowsLeader() bool { return s.cfg.Node.LeadsMeta() || s.cfg.Node.MetaHealth() == nil }

// follow waits until all streams are complete, and then logs whether the old store can be deleted.
// It does not start the filling: the node passes the streams to take, also after a restart. follow
// keeps running for as long as accounts are left out.
func (s *Service) follow() {
	concluded, told := false, ""
	for pause := time.Duration(0); base.Sleep(s.cfg.Clock, pause, s.ctx.Done()); {
		m, err := s.mark()
		hasLeft := m != nil && len(m.Left) > 0
		if hasLeft && !s.knowsLeader() {
			pause = 10 * lookEvery
			continue
		}
		if hasLeft {
			err = s.takeLeft(m)
		}
		s.cfg.Node.Hold(nil)
		concluded = concluded && (m == nil || !m.Ended.IsZero())
		_, filling := s.assigned()
		if filling == 0 && !concluded && (err == nil || hasLeft) {
			failed := s.conclude()
			concluded, err = failed == nil, cmp.Or(err, failed)
		}
		pause = watchEvery
		conflict := errors.As(err, new(*Conflict))
		if filling == 0 && err != errFilling && !conflict {
			s.settle()
		}
		switch {
		case err == nil && concluded && !hasLeft:
			s.wait(nil)
			return
		case err == nil || err == errFilling || s.ctx.Err() != nil:
			continue
		case err.Error() == told:
		case conflict:
			s.wait(err)
			s.cfg.Logger.Errorf("JetStream waits: %v", err)
		default:
			s.cfg.Logger.Warnf("JetStream cannot finish with the store of nats-server, and tries again: %v", err)
		}
		told, pause = err.Error(), retryEvery
	}
}

// wait records why the takeover cannot continue, or nil if it can.
func (s *Service) wait(why error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.waits, s.status.Waits = why, ""
	if why != nil {
		s.status.Waits = why.Error()
	}
}

func (s *Service) hasHadStreams() (yes bool) {
	s.cfg.Node.View(func(st *meta.State) { yes = st.Knows(base.MetaGroup + 1) })
	return yes
}

// assigned counts the streams that were taken over, and those that are still being filled.
func (s *Service) assigned() (complete, filling int) {
	s.cfg.Node.View(func(st *meta.State) {
		st.All(func(a *meta.Assignment) bool {
			if a.TakenOver() {
				filling++
			} else if a.Source != 0 {
				complete++
			}
			return true
		})
	})
	return complete, filling
}
