package offsite

import (
	"context"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
)

// Choice is the backup of a stream that a query selects.
type Choice struct {
	Entry
	// Deleted reports that the stream was deleted after this backup, and before the query's time.
	Deleted bool
	// Group is the stream's group in the cluster that wrote the backup.
	Group uint64
	// Former is the last backup of the previous stream with the same name in the same cluster.
	Former *Choice

	life *life
	seen time.Time // until when the cluster that wrote the backup had been running
	// rival is the restoring cluster's own backup of the stream, if it was passed over.
	rival *Choice
}

// young is the age up to which a stream in a new cluster may have been created by an application
// that was faster than the restore.
const young = day

// Choose returns the backup of a stream that the query selects, or nil if there is none. isRestored
// means that the restoring cluster has the stream and that a restore created it. The error is a
// *WhichCluster. Call CheckCertain before the backup is restored.
func (c *Contents) Choose(ctx context.Context, s *Saved, isRestored bool) (*Choice, error) {
	if c.chosen != nil {
		return c.firstOf(s, c.line), nil
	}
	own, other := c.firstOf(s, []*cluster{c.own}), c.firstOf(s, c.others)
	isClear := c.line != nil && !c.hidesEarlier(s, other)
	switch {
	case other == nil:
		return own, nil
	case own == nil && isClear:
		return other, nil
	case own == nil:
		return nil, c.askForCluster(ctx, "several clusters have backups here")
	}
	began := own.life.first
	for _, l := range s.lives {
		if l.cluster == c.own.id && len(l.backups) > 0 {
			isRestored = isRestored || l.from != ""
			if l.first.Before(began) {
				began = l.first
			}
		}
	}
	// A stream that was not restored from the backups of another cluster does not replace them.
	hidden := slices.ContainsFunc(c.others, func(x *cluster) bool {
		theirs := c.firstOf(s, []*cluster{x})
		return theirs != nil && !theirs.Deleted && !theirs.life.first.After(began)
	})
	switch {
	case isRestored || !hidden:
		return own, nil
	case isClear && own.life.last.Sub(began) < young:
		other.rival = own
		return other, nil
	}
	return nil, c.askForCluster(ctx, "several clusters have backups of "+Visible(s.Account)+" > "+Visible(s.Stream))
}

// CheckCertain returns a *WhichCluster if the chosen backup is another cluster's, and this cluster
// has saved messages under the same name. Either may be meant: this cluster's stream may be an
// application's mistake, or may have come from an export.
func (c *Contents) CheckCertain(ctx context.Context, chosen *Choice) error {
	for own := chosen.rival; own != nil; own = own.Former {
		if b, err := c.store.Read(ctx, own.Entry); err != nil || b.State.LastSeq > 0 {
			return &WhichCluster{fmt.Sprintf("two clusters have backups of this stream. Add --cluster %s for the former cluster's, %s, or --cluster %s for this cluster's, %s",
				ShortID(chosen.Cluster), c.describeBackup(ctx, chosen.Entry), ShortID(own.Cluster), c.describeBackup(ctx, own.Entry))}
		}
	}
	return nil
}

func (c *Contents) describeBackup(ctx context.Context, e Entry) string {
	content := "which cannot be read"
	if b, err := c.store.Read(ctx, e); err == nil {
		content = "with " + base.Counted(b.State.Msgs, "message")
	}
	return fmt.Sprintf("%s as of %s UTC", content, e.Time.UTC().Format(time.DateTime))
}

// hidesEarlier reports whether the backup latest is from a cluster that has replaced another
// cluster without restoring this stream from it.
func (c *Contents) hidesEarlier(s *Saved, latest *Choice) bool {
	if latest == nil || slices.ContainsFunc(s.lives, func(l *life) bool { return l.cluster == latest.Cluster && l.from != "" && len(l.backups) > 0 }) {
		return false
	}
	earlier := c.firstOf(s, c.line[1+slices.Index(c.line, c.clusters[latest.Cluster]):])
	return earlier != nil && !earlier.Deleted
}

// firstOf returns the stream's backup from the first cluster in line that has one from before the
// query's time. A query without a time prefers the successor of a deleted stream. One with a time
// does not, so that every backup can be selected.
func (c *Contents) firstOf(s *Saved, line []*cluster) *Choice {
	for _, x := range line {
		var found []*Choice
		for _, l := range s.lives {
			if i := l.at(c.query.Before); l.cluster == x.id && i < len(l.backups) {
				found = append(found, &Choice{Entry: l.backups[i], Deleted: l.wasDeleted(c.query.Before), Group: l.group, life: l, seen: x.seen})
			}
		}
		if len(found) == 0 {
			continue
		}
		next := s.successor(found[0].life)
		if i := slices.IndexFunc(found, func(f *Choice) bool { return f.life == next }); i > 0 && c.query.Before.IsZero() {
			found = slices.Concat(found[i:i+1], found[:i], found[i+1:])
		}
		for i := 1; i < len(found); i++ {
			found[i-1].Former = found[i]
		}
		return found[0]
	}
	return nil
}

// Previous returns the backup before the chosen backup in the same incarnation.
func (c *Choice) Previous() (e Entry, ok bool) {
	if i := slices.Index(c.life.backups, c.Entry) + 1; i < len(c.life.backups) {
		return c.life.backups[i], true
	}
	return e, false
}

// IsLastUndeleted reports whether neither a backup nor a deletion has followed the chosen backup.
func (c *Choice) IsLastUndeleted() bool {
	return c.Entry == c.life.backups[0] && !c.life.isMarkedDeleted()
}

// Unfit is the error for a stream of which no backup fits a request. Its text contains no secrets.
type Unfit struct{ text string }

func (e *Unfit) Error() string { return e.text }

// CheckAbsent is for a stream for which Choose returns nil, or a deleted backup as from. It returns
// an *Unfit if the bucket shows that the stream existed at the query's time all the same.
func (c *Contents) CheckAbsent(ctx context.Context, s *Saved, from *Choice) error {
	before := c.query.Before
	for _, l := range s.lives {
		isMeant := c.chosen == nil && l.cluster == c.own.id || len(c.line) > 0 && l.cluster == c.line[0].id
		switch {
		case !isMeant || l.wasDeleted(before):
		case l.isUnfinished() && (before.IsZero() || !l.first.After(before)):
			return &Unfit{"the bucket has messages of the stream, but no complete backup. Its first backup was not finished, or objects are missing"}
		case len(l.backups) > 0 && l.at(before) == len(l.backups):
			oldest := l.backups[len(l.backups)-1]
			b, err := c.store.Read(ctx, oldest)
			if err != nil {
				return err
			}
			since := b.Created
			if since.IsZero() || l.from != "" && from == nil { // a restored stream is as old as its messages
				since = b.State.FirstTime
			}
			if !since.IsZero() && !since.After(before) {
				return &Unfit{"the stream existed at that time, but its oldest backup is later. To get that backup, name the stream and use " + Flag(oldest.Time)}
			}
		}
	}
	return nil
}

// isUnfinished reports whether a stream that was not deleted has parts and no backup.
func (l *life) isUnfinished() bool { return l.hasParts && len(l.backups) == 0 && !l.isMarkedDeleted() }
