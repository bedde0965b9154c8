package backups

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"weir/internal/base"
	"weir/internal/store/offsite"
)

// review looks at the newest backup of a stream, long before the next one is due.
//
// It finds the time of the oldest unsaved message that the stream had before this job, so that a
// restart or a new leader does not make such messages look new. If the bucket does not answer, all
// messages count as unsaved, also those that the stream has deleted.
//
// If the stream may have gone back, its backup becomes due, which finds out. The next leader may
// no longer see the traces.
func (s *Saver) review(ctx context.Context, j *saveJob) {
	b, err := j.series.Newest(ctx)
	saved, isSuspect := uint64(0), false
	var found, earliest time.Time
	if b != nil {
		found = b.Time
		saved, isSuspect = b.State.LastSeq, j.stream.Leadership().BeganBehind(b)
	}
	since := j.stream.StoredAfter(saved)
	if j.stream.HasDeleted(saved + 1) {
		earliest = cmp.Or(found, j.stream.Created())
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	j.found = cmp.Or(found, j.found)
	if j.inherited {
		j.err, j.earliest = cmp.Or(j.err, err), earliest
		if !since.IsZero() && since.Before(j.changed) {
			j.changed = since
		}
	}
	j.busy, j.inherited = false, false
	s.noteLossLocked(j)
	if isSuspect && j.tried.IsZero() {
		j.next = time.Time{}
		base.Wake(s.wake)
	}
}

// noteLossLocked reports a loss that the job's series has found, and plans the review that notices
// when the loss is settled. Only the job's worker may call it.
func (s *Saver) noteLossLocked(j *saveJob) {
	known := j.lost
	j.lost, j.reviewAt = j.series.Lost(), time.Time{}
	if j.lost.IsZero() {
		return
	}
	j.reviewAt = s.cfg.Clock.Now().Add(min(s.now.Every, lossPause))
	if !j.lost.Equal(known) {
		id := j.stream.ID()
		s.cfg.Logger.Errorf("Stream %s > %s has lost messages that a backup has. %s", id.Account, id.Stream, lossAdvice(id.Stream, j.lost))
	}
}

// lossAdvice says what to do about lost messages in the backup of a time.
func lossAdvice(stream string, at time.Time) string {
	return fmt.Sprintf("To get them as a copy, run `weir backups restore %s %s --as NAME`. To replace the stream, delete it and leave out --as. "+
		"To do without them, run `weir backups give-up -c FILE %[1]s`", offsite.Visible(stream), offsite.Flag(at))
}
