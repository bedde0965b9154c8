// Package configured plans the way from the streams and consumers that exist to those that a file
// declares; see MakePlan. A server runs the creations of that plan and reports the rest; see
// Service. weir apply runs all steps.
package configured

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream"
	"weir/internal/jetstream/takeover"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/meta"
	"weir/internal/store/offsite"
)

// Config gives the Service access to its server.
type Config struct {
	Node     *jetstream.Node
	Takeover *takeover.Service // may be nil
	// Backups returns the backups in the currently configured bucket.
	Backups  func() (*offsite.Store, error)
	Router   *router.Router
	Accounts *account.Registry
	Clock    base.Clock
	Logger   base.Logger
}

// Service works through the streams of one server's configuration, in rounds.
//
// It creates a stream or consumer with the request that a client would send, and repeats that until
// it has seen the stream or consumer exist. From then until the next start or reload it only
// compares. So an operator can delete a stream and restore it, and no empty stream gets between.
//
// Servers do not coordinate. The API creates a name once, and a server whose file is different
// reports the difference.
//
// A missing stream is not created while its messages may be elsewhere: see round.hold. A new stream
// loses no message before its consumers exist: see planner.mustAwait.
type Service struct {
	cfg    Config
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup

	current  atomic.Pointer[work]
	findings atomic.Pointer[[]Change] // of the last round
	created  atomic.Int64
	// startEnds is when Starting ends, as an elapsed time of the clock.
	startEnds atomic.Int64
}

// work is what the service knows of its file since the last start or reload. Only the service's
// goroutine uses the maps.
type work struct {
	streams    []config.Stream
	standalone bool
	backups    config.Backups
	tried      atomic.Bool   // a round has ended
	replaced   chan struct{} // closed by the next reload, or by Stop

	seen      map[Name]bool
	first     map[Name]int64               // when the first stream that was seen under a name was created
	consumers map[Name]*api.ConsumerConfig // as they were last seen
	obstacles map[Name]Obstacle
	logged    map[Name]string               // the findings of the last round
	saved     map[Name]bool                 // whether the bucket has a stream, once it has answered
	elsewhere map[string][]api.StreamConfig // by account, see round.restorable
}

// New returns a service whose work begins with Start.
func New(cfg Config, file *config.Config) *Service {
	s := &Service{cfg: cfg}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.findings.Store(new([]Change))
	s.Update(file)
	if len(file.JetStream.Streams) > 0 {
		s.startEnds.Store(math.MaxInt64)
	}
	return s
}

// Update begins again with a configuration that was reloaded.
func (s *Service) Update(file *config.Config) {
	next := &work{
		streams: file.JetStream.Streams, standalone: !file.Cluster.Enabled(), backups: file.Backups, replaced: make(chan struct{}),
		seen: map[Name]bool{}, first: map[Name]int64{}, consumers: map[Name]*api.ConsumerConfig{},
		obstacles: map[Name]Obstacle{}, logged: map[Name]string{}, saved: map[Name]bool{},
	}
	next.tried.Store(len(next.streams) == 0)
	if old := s.current.Swap(next); old != nil {
		close(old.replaced)
	}
}

// Start begins the work. Call it once the API takes requests.
func (s *Service) Start() { s.wg.Go(s.run) }

// Stop ends the work.
func (s *Service) Stop() {
	s.cancel()
	s.Update(&config.Config{})
	s.wg.Wait()
}

// Progress returns how many streams and consumers the service has created or finished, and whether
// it has tried each once since the last start or reload.
func (s *Service) Progress() (created int64, tried bool) {
	return s.created.Load(), s.current.Load().tried.Load()
}

// ErrStarting is why a server is not ready while its streams are created.
var ErrStarting = errors.New("JetStream is creating the streams of the configuration")

// Starting returns ErrStarting from a start until the streams and consumers exist. The wait is
// bounded once JetStream works, because a stream may need a server that starts only when this one
// is healthy, or can never be created. A reload does not begin it again.
func (s *Service) Starting() error {
	if int64(s.cfg.Clock.Elapsed()) < s.startEnds.Load() {
		return ErrStarting
	}
	return nil
}

// Starting lasts for at most firstRoundTime of the first round, and for retryTime after it.
const (
	firstRoundTime = 15 * time.Second
	retryTime      = 5 * time.Second
)

func (s *Service) endStartWithin(d time.Duration) {
	s.startEnds.Store(min(s.startEnds.Load(), int64(s.cfg.Clock.Elapsed()+d)))
}

// Findings lists the streams and consumers that are not as the configuration says. It leaves out a
// missing stream that was restored or created after the last round.
func (s *Service) Findings() []Change {
	list := slices.Clone(*s.findings.Load())
	s.cfg.Node.View(func(m *meta.State) {
		list = slices.DeleteFunc(list, func(f Change) bool {
			return f.Missing != "" && f.Consumer == "" && m.Stream(f.Account, f.Stream) != nil
		})
	})
	return list
}

// The pause between two rounds grows from firstPause to lastPause. While no round can begin, it
// stays below readyPause.
const (
	firstPause = 2 * time.Millisecond
	readyPause = 100 * time.Millisecond
	lastPause  = 5 * time.Second
)

func (s *Service) run() {
	for p := s.current.Load(); s.ctx.Err() == nil; p = s.current.Load() {
		if len(p.streams) == 0 {
			s.findings.Store(new([]Change))
			s.endStartWithin(0)
			<-p.replaced
			continue
		}
		for pause := firstPause; ; {
			r := &round{Service: s, work: p, unanswered: map[Name]bool{}}
			if s.cfg.Node.MetaHealth() == nil && s.cfg.Takeover.Unfinished() == nil {
				s.endStartWithin(firstRoundTime)
				r.run()
				if r.pending {
					s.endStartWithin(retryTime)
				} else {
					s.endStartWithin(0)
				}
				p.tried.Store(true)
				pause = min(max(2*pause, readyPause), lastPause)
			} else {
				pause = min(2*pause, readyPause)
			}
			if !r.pause(pause) {
				break
			}
		}
	}
}
