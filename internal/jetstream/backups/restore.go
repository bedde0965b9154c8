package backups

import (
	"context"
	"errors"
	"slices"
	"sync"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/meta"
	"weir/internal/store/offsite"
)

// RestorerConfig gives the Restorer access to its server.
type RestorerConfig struct {
	// Backups returns the backups in the currently configured bucket.
	Backups  func() (*offsite.Store, error)
	View     func(func(*meta.State)) bool
	Linked   func(base.NodeID) bool // reports whether a server is online
	Router   *router.Router
	Accounts *account.Registry
	Clock    base.Clock
	Logger   base.Logger
}

// Restorer restores streams at the request of clients. Across all requests, at most atOnce streams
// are restored at a time.
//
// A restore continues when its client disconnects, and a client that repeats the request follows
// the running restore. When the server stops, the completed streams stay, and the next request
// restores the rest.
type Restorer struct {
	cfg    RestorerConfig
	ctx    context.Context
	cancel context.CancelCauseFunc
	wg     sync.WaitGroup
	slots  chan struct{} // holds a token for each stream that is being restored

	mu   sync.Mutex
	jobs []*restoreJob
}

// atOnce is how many streams are restored at a time. Each restore keeps a few parts of a backup in
// memory.
const atOnce = 2

// NewRestorer returns a service that Stop ends.
func NewRestorer(cfg RestorerConfig) *Restorer {
	s := &Restorer{cfg: cfg, slots: make(chan struct{}, atOnce)}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	return s
}

// Stop ends all restores.
func (s *Restorer) Stop() {
	s.mu.Lock()
	s.cancel(errStopping)
	s.mu.Unlock()
	s.wg.Wait()
}

// Request is a validated restore request, with the role of its sender.
type Request struct {
	api.BackupsRestoreRequest
	// Operator is true for a user of the system account. Other users do not see the bucket's
	// errors, nor the backups from before a purge of their account.
	Operator bool
}

// Answer receives the answers to a request, one at a time.
type Answer func(*api.BackupsRestoreResponse)

var errStopping = errors.New("the server is stopping. Repeat the command to restore the rest")

var errBusy = errors.New("another restore of this account is running. Wait for its end, or repeat its request to follow it")

// Restore starts to restore the streams that a request names. If an identical request is already
// running, the caller follows that restore instead.
func (s *Restorer) Restore(req *Request, to Answer) error {
	from, err := s.cfg.Backups()
	if err != nil {
		return err
	}
	if req.AllowUnencrypted {
		from = from.AllowingUnencrypted()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return context.Cause(s.ctx)
	}
	for _, j := range s.jobs {
		switch {
		case j.req.Account != req.Account:
		case !j.follow(req, to):
			return errBusy
		default:
			return nil
		}
	}
	j := &restoreJob{Restorer: s, from: from, req: *req, followers: []Answer{to}}
	s.jobs = append(s.jobs, j)
	s.wg.Go(func() { j.run(s.ctx) })
	return nil
}

// forget removes a finished job, so that its account can make the next request. A client may do so
// as soon as it has the last answer.
func (s *Restorer) forget(j *restoreJob) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.jobs = slices.DeleteFunc(s.jobs, func(other *restoreJob) bool { return other == j })
}
