package backups

import (
	"context"
	"hash/fnv"
	"time"

	"weir/internal/base"
	"weir/internal/store/offsite"
)

// saveJob saves one stream for as long as this server leads it in one term. The service's mu guards
// all fields except series.
type saveJob struct {
	stream Stream
	term   uint64
	series *offsite.Series // used by one worker at a time
	seen   bool            // the stream was found by the last check
	busy   bool            // a worker runs the job, or is about to
	wanted bool            // a user waits for a backup
	// inherited means that the stream has messages from before this job, and that it is not known
	// yet which of them are saved.
	inherited bool

	next       time.Time // when the next backup is due, if the stream has changed by then
	cleanAt    time.Time
	hasCleaned bool
	reviewAt   time.Time // zero if no review is needed
	retry      time.Duration

	saved   time.Time // the time of the newest backup that this job has made, or zero
	index   uint64    // the applied index of that backup
	applied uint64    // the stream's applied index at the last check
	changed time.Time // the time of the oldest change that is in no backup, or zero
	tried   time.Time // when the last backup began
	err     error     // of the last backup
	lost    time.Time // see offsite.Series.Lost
	unread  bool      // err is the stream's, and not the bucket's

	found time.Time // the time of the newest backup that a review has found, or zero
	// earliest is set if the oldest unsaved message was deleted before this job could read its
	// time. That message was not stored before earliest.
	earliest time.Time
}

// look updates and returns the job of a stream. It creates a new job for each new term.
func (s *Saver) look(st Stream, now time.Time) *saveJob {
	id, term := st.ID(), st.Term()
	j := s.jobs[id]
	if j == nil || j.term != term {
		name := id.String()
		j = &saveJob{
			stream: st, term: term, series: s.now.Store.Series(id, s.cfg.Stamps, s.cfg.Logger),
			next: now.Add(spread(name, s.now.Every)), cleanAt: now.Add(spread(name, day)), reviewAt: now,
		}
		j.series.ProveEvery = 6 * s.now.Every
		first := st.StoredAfter(0)
		j.inherited = !first.IsZero() && now.Sub(first) > s.pauseLocked() || st.HasDeleted(1)
		s.jobs[id] = j
	}
	j.seen, j.applied = true, st.Applied()
	if j.applied > j.index && j.changed.IsZero() {
		j.changed = now
	}
	return j
}

// spread returns a fraction of over that depends on name, so that not all streams are due at once.
func spread(name string, over time.Duration) time.Duration {
	h := fnv.New64a()
	_, _ = h.Write([]byte(name)) // never fails
	return time.Duration(h.Sum64() % uint64(max(over, 1)))
}

func (j *saveJob) isDue(now time.Time) bool {
	return !j.busy && (j.wanted || !now.Before(j.next) && (j.applied > j.index || now.Sub(j.saved) >= day))
}

// save makes a backup, and removes old ones once a day.
func (s *Saver) save(ctx context.Context, j *saveJob, settings Settings) {
	s.mu.Lock()
	began := s.cfg.Clock.Now()
	if j.wanted { // the user is about to rely on the backup
		j.series.Doubt()
	}
	s.mu.Unlock()
	var index uint64
	var unread bool
	complete, err := j.series.Save(ctx, func() (*offsite.Source, error) {
		began = s.cfg.Clock.Now() // the backup has all messages that were acknowledged until now
		src, err := j.stream.Take(j.term)
		unread = err != nil
		if err == nil {
			index = src.Index
		}
		return src, err
	})
	j.stream.ReportCorruption(err)
	s.mu.Lock()
	j.err, j.tried, j.wanted = err, began, j.wanted && err == nil && !complete
	// A server that restarts often never reaches cleanAt, so it goes by the backups that it finds.
	clean := err == nil && complete && (!began.Before(j.cleanAt) || !j.hasCleaned && j.series.IsCleanOverdue(settings.Keep))
	j.unread = unread
	j.inherited = j.inherited && err != nil
	inherited := j.inherited
	s.noteLossLocked(j)
	switch {
	case err != nil:
		j.retry = min(max(2*j.retry, firstRetry), settings.Every)
		j.next = s.cfg.Clock.Now().Add(j.retry)
	case complete:
		j.saved, j.index, j.retry, j.changed = began, index, 0, time.Time{}
		j.next = began.Add(settings.Every)
	}
	if clean {
		j.cleanAt, j.hasCleaned = began.Add(day), true
	}
	s.mu.Unlock()
	if clean {
		s.clean(ctx, j, settings)
	}
	if inherited {
		s.review(ctx, j)
		return
	}
	s.mu.Lock()
	j.busy = false
	s.mu.Unlock()
}

func (s *Saver) clean(ctx context.Context, j *saveJob, settings Settings) {
	ctx, cancel := context.WithTimeout(ctx, cleanTime)
	defer cancel()
	if err := j.series.Clean(ctx, settings.Keep); err != nil && ctx.Err() == nil {
		id := j.stream.ID()
		s.cfg.Logger.Warnf("Backups of stream %s > %s: old ones are not removed: %v", id.Account, id.Stream, err)
	}
}

// State describes the backups of a stream.
type State struct {
	// Newest is the time of the newest backup. It is zero if there is none, or if the bucket has
	// not answered since this server became the leader.
	Newest time.Time
	// Unsaved is the time of the oldest change that is in no backup. It is zero if there is no such
	// change.
	Unsaved time.Time
	Err     error // of the last attempt; nil if that succeeded
	Unread  bool  // Err is the stream's, and not the bucket's
	// Loss says how to get messages that the stream has lost and a backup has. It is usually empty.
	Loss string
}

// State returns the state of one stream's backups. ok is false if this server does not save the
// stream. fault is the error of the settings, if that keeps all streams from being saved.
func (s *Saver) State(id offsite.ID) (state State, ok bool, fault error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	j := s.jobs[id]
	if j == nil {
		return state, false, s.fault
	}
	state = State{Newest: j.saved, Unsaved: j.changed, Err: j.err, Unread: j.unread}
	if j.saved.IsZero() {
		state.Newest = j.found
		// earliest may be far too early, which would be a false alarm while backups work.
		if j.err != nil && !j.earliest.IsZero() {
			state.Unsaved = j.earliest
		}
	}
	if !j.lost.IsZero() {
		state.Loss = lossAdvice(id.Stream, j.lost)
	}
	if state.Unsaved.IsZero() && j.stream.Applied() > j.index { // changed since the last check
		state.Unsaved = s.cfg.Clock.Now()
	}
	return state, true, s.fault
}

// reportPause is the time between two log lines about failing backups. While a bucket is offline,
// all backups fail.
const reportPause = time.Hour

// report logs failing backups, in one line for all streams.
type report struct{ at time.Time }

func (r *report) note(log base.Logger, jobs map[offsite.ID]*saveJob, now time.Time) {
	failing := 0
	var first *saveJob
	for _, j := range jobs {
		if j.err != nil {
			failing, first = failing+1, j
		}
	}
	switch {
	case failing == 0 && !r.at.IsZero():
		log.Noticef("Backups of all streams succeed again")
		r.at = time.Time{}
	case failing > 0 && (r.at.IsZero() || now.Sub(r.at) >= reportPause):
		id := first.stream.ID()
		log.Warnf("Backups of %s fail, such as that of %s > %s: %v", base.Counted(failing, "stream"), id.Account, id.Stream, first.err)
		r.at = now
	}
}

// reloadTime is how long an operator may take to change the configuration of all servers.
const reloadTime = 2 * time.Minute

// difference logs once that the servers of a cluster do not save their streams in the same place.
type difference struct {
	text   string
	since  time.Time
	logged bool
}

func (d *difference) note(log base.Logger, err error, now time.Time) {
	text := ""
	if err != nil {
		text = err.Error()
	}
	switch {
	case text != d.text:
		*d = difference{text: text, since: now}
	case text != "" && !d.logged && now.Sub(d.since) >= reloadTime:
		log.Errorf("Backups: %s", text)
		d.logged = true
	}
}
