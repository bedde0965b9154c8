package backups

import (
	"context"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/store/offsite"
)

const (
	// workers is how many streams are saved at once. Each may need memory for a part of 16 MiB.
	workers = 4
	// lookPause is the time between two checks of all streams, unless the backup interval is
	// shorter.
	lookPause = 5 * time.Second
	// cleanTime is how long it may take to remove old objects.
	cleanTime = time.Hour
	day       = 24 * time.Hour
	// firstSweep is the longest time from a start to the first sweep. It is short, because a server
	// may never run for long.
	firstSweep = time.Minute
	// lossPause is the longest time between two checks of whether a loss is settled.
	lossPause = time.Minute
	// firstRetry is the pause after a failed backup; each failure doubles it, up to the interval.
	firstRetry = 30 * time.Second
)

// Stream is a stream that this server leads.
type Stream interface {
	ID() offsite.ID
	// Term returns the term of this server's leadership. It changes when the server is elected
	// again.
	Term() uint64
	// Applied returns the stream's applied index.
	Applied() uint64
	// Leadership describes the start of this server's leadership.
	Leadership() offsite.Leader
	// StoredAfter returns when the first message after a sequence was stored, or zero if there is
	// none.
	StoredAfter(seq uint64) time.Time
	// Created returns when the stream was created.
	Created() time.Time
	// HasDeleted reports whether the stream has stored a sequence and has it no more.
	HasDeleted(seq uint64) bool
	// Take takes a snapshot of the stream, if this server still leads it in that term.
	Take(term uint64) (*offsite.Source, error)
	// ReportCorruption is called with every error of a backup. It acts on errors that say that the
	// stream's files are damaged.
	ReportCorruption(error)
}

// Settings come from the backups block of the configuration.
type Settings struct {
	To    string         // the location of Store; empty if there is none
	Name  string         // the name of the cluster, or of a server without a cluster
	Store *offsite.Store // nil: nothing is saved
	Every time.Duration
	Keep  time.Duration
}

// SaverConfig gives a Saver access to its server.
type SaverConfig struct {
	Clock base.Clock
	// Stamps is the clock that gives messages their times. Backups, marks and signs get its time.
	Stamps base.Clock
	Logger base.Logger
	// Settings returns the current settings. A different Store than before means a different
	// bucket.
	Settings func() (Settings, error)
	// Streams visits the streams that this server leads and that are kept on disk.
	Streams func(visit func(Stream))
	// Exists reports whether a stream exists in the cluster.
	Exists func(offsite.ID) bool
	// Compare tells the other servers where this server saves its streams. It returns an error if
	// they save theirs elsewhere.
	Compare func(to string) error
	// Sign returns the ids and the peers for this server's sign of life in the bucket. Signed is
	// called with whether the sign was stored, and with any problem of the location.
	Sign   func() *offsite.Sign
	Signed func(signed bool, problem error)
	// Sweep removes the expired backups of deleted streams. Only one server of a cluster does that,
	// the one for which Sweeps is true.
	Sweep  func(context.Context, Settings) error
	Sweeps func() bool
}

// Saver saves the streams that this server leads. Stop ends it.
type Saver struct {
	cfg    SaverConfig
	cancel context.CancelFunc
	done   sync.WaitGroup
	work   chan func(context.Context)
	wake   chan struct{} // has a token when a backup is wanted at once

	mu      sync.Mutex
	now     Settings
	fault   error // the error of the last call of SaverConfig.Settings
	jobs    map[offsite.ID]*saveJob
	sweepAt time.Time
	failing report
	differs difference
}

// StartSaver begins to save streams.
func StartSaver(cfg SaverConfig) *Saver {
	ctx, cancel := context.WithCancel(context.Background())
	s := &Saver{cfg: cfg, cancel: cancel, work: make(chan func(context.Context)), wake: make(chan struct{}, 1), jobs: map[offsite.ID]*saveJob{}}
	s.done.Go(func() { s.run(ctx) })
	s.done.Go(func() { s.runSigns(ctx) })
	for range workers {
		s.done.Go(func() {
			for {
				select {
				case do := <-s.work:
					do(ctx)
				case <-ctx.Done():
					return
				}
			}
		})
	}
	return s
}

// Stop cancels the running backups, and waits for the service's goroutines.
func (s *Saver) Stop() {
	s.cancel()
	s.done.Wait()
}

// run gives the due work to the workers. It waits while all of them are busy, so that no work piles
// up.
func (s *Saver) run(ctx context.Context) {
	for {
		for _, do := range s.due() {
			select {
			case s.work <- do:
			case <-ctx.Done():
				return
			}
		}
		due, timer := base.Due(s.cfg.Clock, s.pause())
		select {
		case <-due:
		case <-s.wake:
		case <-ctx.Done():
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

func (s *Saver) pause() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.pauseLocked()
}

func (s *Saver) pauseLocked() time.Duration {
	if s.now.Every > 0 {
		return min(lookPause, s.now.Every)
	}
	return lookPause
}

// due checks all streams, and returns the work that is due, the most urgent first.
func (s *Saver) due() (work []func(context.Context)) {
	settings, err := s.cfg.Settings()
	now := s.cfg.Clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fault = err
	if settings.Store != s.now.Store {
		clear(s.jobs)
		s.sweepAt = now.Add(min(settings.Every, firstSweep))
	}
	s.now = settings
	s.differs.note(s.cfg.Logger, s.cfg.Compare(settings.To), now)
	if settings.Store == nil {
		return nil
	}
	var due []*saveJob
	for _, j := range s.jobs {
		j.seen = false
	}
	s.cfg.Streams(func(st Stream) {
		if j := s.look(st, now); j.isDue(now) {
			due = append(due, j)
		} else if !j.busy && !j.reviewAt.IsZero() && !now.Before(j.reviewAt) {
			j.busy = true
			work = append(work, func(ctx context.Context) { s.review(ctx, j) })
		}
	})
	for id, j := range s.jobs {
		if j.seen || j.busy && !s.cfg.Exists(id) { // the mark has to follow the last backup
			continue
		}
		delete(s.jobs, id)
		if !s.cfg.Exists(id) { // if the stream exists, another server leads it now
			work = append(work, func(ctx context.Context) { s.markDeleted(ctx, id, settings) })
		}
	}
	s.failing.note(s.cfg.Logger, s.jobs, now)
	slices.SortFunc(due, func(a, b *saveJob) int { return a.next.Compare(b.next) })
	for _, j := range due {
		j.busy = true
		work = append(work, func(ctx context.Context) { s.save(ctx, j, settings) })
	}
	if !now.Before(s.sweepAt) && s.cfg.Sweeps() {
		s.sweepAt = now.Add(day)
		work = append(work, func(ctx context.Context) { s.sweep(ctx, settings) })
	}
	return work
}

func (s *Saver) sweep(ctx context.Context, settings Settings) {
	ctx, cancel := context.WithTimeout(ctx, cleanTime)
	defer cancel()
	if err := s.cfg.Sweep(ctx, settings); err != nil && ctx.Err() == nil {
		s.cfg.Logger.Warnf("Backups: old ones of deleted streams are not removed: %v", err)
	}
}

// markDeleted marks a stream as deleted in the bucket, so that a restore of all streams leaves it
// out. If that fails, Sweep does it later.
func (s *Saver) markDeleted(ctx context.Context, id offsite.ID, settings Settings) {
	if err := settings.Store.MarkDeleted(ctx, id, s.cfg.Stamps.Now()); err != nil {
		s.cfg.Logger.Debugf("Backups of deleted stream %s > %s: %v", id.Account, id.Stream, err)
	}
}
