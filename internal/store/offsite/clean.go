package offsite

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/internal/store/bucket"
)

// Clean removes backups that are no longer needed, and parts that no remaining backup refers to. A
// backup is removed when the next backup is older than keep. None is removed earlier, because any
// backup may be the last one before a purge. The newest backup is never removed, and neither is a
// backup with lost messages.
func (r *Series) Clean(ctx context.Context, keep time.Duration) error {
	r.known = time.Time{} // the next backup lists the bucket again
	var saved, parts []bucket.Object
	l := &life{dir: r.dir}
	// List the parts before reading the backups, so that a part that a later backup adds cannot
	// count as old.
	objects, err := r.store.list(ctx, r.dir)
	if err != nil {
		return err
	}
	for _, o := range objects {
		l.add(o)
		_, name, _ := split(o.Name)
		switch kind, _, ok := parseObject(name); {
		case kind == kindPart:
			parts = append(parts, o)
		case ok && kind != kindSettled:
			saved = append(saved, o)
		}
	}
	l.finish()
	now := l.touched // a lower bound for the current time on the bucket's clock
	needed := l.neededEnds(now, keep)
	slices.SortFunc(saved, func(a, b bucket.Object) int { return strings.Compare(orderOf(a.Name), orderOf(b.Name)) })
	var kept []bucket.Object
	var next, nextBackup *bucket.Object // next includes incomplete (begun) backups
	for i := range slices.Backward(saved) {
		o := &saved[i]
		after := nextBackup
		if kindOf(o) == kindBegun {
			after = next
		} else {
			nextBackup = o
		}
		next = o
		if after == nil || slices.Contains(needed, o.Name) || !isPassed(o, after, now, keep) {
			kept = append(kept, *o)
			continue
		}
		if err := r.store.bucket.Delete(ctx, o.Name); err != nil {
			return err
		}
	}
	return r.removeParts(ctx, kept, slices.DeleteFunc(parts, func(o bucket.Object) bool { return now.Sub(o.Modified) <= day }))
}

// neededEnds names the last backups of histories that have to stay: those with lost messages, and
// those that were settled less than keep ago, whose restored copy may not be saved yet.
func (l *life) neededEnds(now time.Time, keep time.Duration) (names []string) {
	for _, e := range l.backups {
		if e.HasLost || e.endsHistory && now.Sub(l.settlement(e).written) <= max(keep, day) {
			names = append(names, e.name)
		}
	}
	return names
}

// supersededSince returns since when the oldest backup that Clean may remove has had a successor,
// or zero if there is no such backup.
func (l *life) supersededSince() time.Time {
	for i := len(l.backups) - 1; i > 0; i-- {
		if !l.backups[i].endsHistory {
			return l.backups[i-1].written
		}
	}
	return time.Time{}
}

// IsCleanOverdue reports whether the last listing had a backup that a daily Clean would have
// removed.
func (r *Series) IsCleanOverdue(keep time.Duration) bool {
	return !r.superseded.IsZero() && r.clock.Now().Sub(r.superseded) > max(keep, day)+day
}

func kindOf(o *bucket.Object) string {
	_, name, _ := split(o.Name)
	kind, _, _ := parseObject(name)
	return kind
}

// isPassed reports whether the backup o, which is followed by next, may be removed.
func isPassed(o, next *bucket.Object, now time.Time, keep time.Duration) bool {
	age := now.Sub(next.Modified)
	if age <= day { // a writer may still rely on o
		return false
	}
	return age > keep || kindOf(o) == kindBegun
}

// removeParts removes those parts in old that none of the backups in saved refers to.
func (r *Series) removeParts(ctx context.Context, saved, old []bucket.Object) error {
	unnamed := map[string]bool{}
	for _, o := range old {
		unnamed[o.Name] = true
	}
	for _, o := range saved { // newest first, because it refers to the most parts
		if len(unnamed) == 0 {
			return nil
		}
		b, err := r.store.AllowingUnencrypted().read(ctx, o.Name) // the backup may predate the key
		if err != nil {
			return fmt.Errorf("no old messages are removed from the bucket, because a backup may need them: %w", err)
		}
		for i := range b.Parts {
			delete(unnamed, r.dir+b.Parts[i].name())
		}
	}
	for _, o := range old {
		if !unnamed[o.Name] {
			continue
		}
		if err := r.store.bucket.Delete(ctx, o.Name); err != nil {
			return err
		}
	}
	return nil
}
