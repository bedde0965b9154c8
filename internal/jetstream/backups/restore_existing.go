package backups

import (
	"context"
	"errors"
	"fmt"

	"weir/internal/protocol/api"
	"weir/internal/state/meta"
	"weir/internal/store/offsite"
)

// endExisting finishes the job's work on a stream that already exists.
func (j *restoreJob) endExisting(ctx context.Context, w *wanted, live *meta.Assignment) {
	s := &api.RestoredStream{Account: w.account, Name: w.stream}
	err := j.conflict(ctx, w, live)
	s.Existing = err == nil
	j.end(s, err)
}

// conflict returns an error with advice if the existing stream live is not the result of the backup
// that the user wants. The stream is left unchanged, because it may hold the only copy of its
// messages.
func (j *restoreJob) conflict(ctx context.Context, w *wanted, live *meta.Assignment) error {
	stream := offsite.Visible(w.stream)
	switch {
	case live.Survey == nil && live.Loss() != "":
		return unusable(stream, "has lost its data. If its disks")
	case j.req.As != "":
		if !isRestored(live) || live.Config.Description != offsite.CopyDescription(w.saved.Stream, w.from.Time) {
			return errors.New("another stream has this name, or a copy of another backup. Choose another name for the copy")
		}
	case w.from.Cluster == j.cluster && w.from.Group == uint64(live.Group):
		return j.conflictWithOwn(ctx, w, live)
	case w.from.Deleted && !w.named:
	case j.req.Before != nil && j.from.IsFromOther(ctx, w.saved, j.idOf(live), w.from):
		return fmt.Errorf("the stream exists, and was restored from another backup. Delete it with `nats stream rm %s`, or name it and add --as NAME", stream)
	case w.from.Cluster != j.cluster:
		mark := w.saved.RestoredFrom(j.idOf(live))
		if mark != w.from.Cluster && (mark != "" || !isRestored(live)) {
			return hides(stream, "--cluster "+offsite.ShortID(w.from.Cluster))
		}
	case !isRestored(live):
		return hides(stream, offsite.Flag(w.from.Time))
	}
	return nil
}

// conflictWithOwn is conflict for a backup that was made of the existing stream itself.
func (j *restoreJob) conflictWithOwn(ctx context.Context, w *wanted, live *meta.Assignment) error {
	stream, former, losses := offsite.Visible(w.stream), w.from.Former, w.from.Losses()
	switch {
	case w.named && j.req.Before != nil:
		return errors.New("the stream exists. To get the backup as a copy beside it, add --as NAME")
	case len(losses) > 0:
		return hasLost(w.stream, losses[0])
	case !j.isOnline(live):
		return unusable(stream, "is offline. If its servers")
	case j.req.Before == nil && j.isBehind(ctx, w):
		return hasLost(w.stream, w.from.Entry)
	case former != nil && !isRestored(live) && (w.named || !former.Deleted):
		return hides(stream, offsite.Flag(former.Time))
	}
	return nil
}

// isBehind reports whether a stream lacks messages of its newest backup. The stream's leader notes
// that in the bucket, but may not have done so yet. Without an answer, the leader's note counts.
func (j *restoreJob) isBehind(ctx context.Context, w *wanted) bool {
	acc, err := j.account(ctx, w.account)
	if err != nil {
		return false
	}
	b, err := j.from.Read(ctx, w.from.Entry)
	if err != nil {
		return false
	}
	var info api.StreamInfo
	c := &client{cfg: &j.cfg, acc: acc}
	return c.request(ctx, "STREAM.INFO."+w.stream, nil, &info) == nil && b.IsAheadOf(&info.State)
}

func unusable(stream, why string) error {
	return fmt.Errorf("the stream exists, but %s will not come back, delete it with `nats stream rm %s`, and run `weir backups restore %[2]s`", why, stream)
}

func hasLost(stream string, in offsite.Entry) error {
	return errors.New("the stream exists, but has lost messages that a backup has. " + lossAdvice(stream, in.Time))
}

func hides(stream, flag string) error {
	return fmt.Errorf("a stream of this name exists, but was not restored from this backup: an application may have created it. "+
		"Stop the application, delete the stream with `nats stream rm %s`, and run `weir backups restore %[1]s %s`. "+
		"To keep the stream, add --as NAME to that command", stream, flag)
}
