package offsite

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"
)

// abandoned is how long a cluster must have been silent before another cluster removes the backups
// of its deleted streams. A running cluster does that itself, and may be configured to keep them
// longer.
const abandoned = 7 * day

// Sweep removes the backups of streams that were deleted or replaced more than keep ago. exists
// reports whether a group exists in the given cluster. The backups of another cluster's stream
// count as replaced only by a stream that was restored from them. An incarnation with lost messages
// stays. now is the time for the marks of streams that are found to be deleted.
func (s *Store) Sweep(ctx context.Context, cluster string, now time.Time, keep time.Duration, exists func(group uint64) bool) error {
	all, streams, err := s.listLives(ctx)
	if err != nil {
		return err
	}
	w := &sweep{all: all, own: all.of(strings.ToLower(cluster)), now: all.now(), keep: keep, removed: map[*life]bool{}}
	w.replaced = all.ancestors(w.own, all.replaces)
	for _, lives := range streams {
		for _, l := range slices.Backward(lives) { // oldest first, so that no older incarnation outlasts a newer one
			switch isOwn := l.cluster == w.own.id; {
			case isOwn && exists(l.group):
			case isOwn && !l.isMarkedDeleted():
				err = s.markDeleted(ctx, l, now)
			case len(l.losses()) > 0:
			case (w.isDeletedLongAgo(l) || w.isContinued(l, lives)) && !w.coversParent(l, lives):
				err, w.removed[l] = s.remove(ctx, l.dir), true
			}
			if err != nil {
				return fmt.Errorf("backups of a deleted stream in %s: %w", l.dir, err)
			}
		}
	}
	for _, x := range all {
		if x.streams == 0 && len(x.parents) == 0 && w.isAbandoned(x) {
			if err := s.remove(ctx, signsDir+x.id+"/"); err != nil {
				return err
			}
		}
	}
	return nil
}

// sweep decides which incarnations are removed.
type sweep struct {
	all      clusters
	own      *cluster
	replaced []*cluster // the clusters that own has replaced
	now      time.Time
	keep     time.Duration
	removed  map[*life]bool
}

func (w *sweep) isAbandoned(c *cluster) bool { return w.now.Sub(c.touched) > max(w.keep, abandoned) }

// isDeletedLongAgo reports whether a stream was deleted more than keep ago and this cluster may
// remove its backups. A cluster without its own backups never removes those of others.
func (w *sweep) isDeletedLongAgo(l *life) bool {
	mayRemove := l.cluster == w.own.id || w.own.streams > 0 && w.isAbandoned(w.all[l.cluster])
	return mayRemove && l.isMarkedDeleted() && w.now.Sub(l.touched) > w.keep
}

// isContinued reports whether a stream of a replaced cluster was restored more than keep ago, by
// this cluster or by one that it replaced, and the restored stream has been backed up.
func (w *sweep) isContinued(old *life, lives []*life) bool {
	return slices.Contains(w.replaced, w.all[old.cluster]) && slices.ContainsFunc(lives, func(l *life) bool {
		counts := l.cluster == w.own.id || slices.Contains(w.replaced, w.all[l.cluster])
		return l.from == old.dir && counts && len(l.backups) > 0 && w.now.Sub(l.restored.Modified) > w.keep
	})
}

// coversParent reports whether l was restored from an incarnation of a replaced cluster that still
// exists. If l were removed, a restore would bring that incarnation back although the stream was
// deleted.
func (w *sweep) coversParent(l *life, lives []*life) bool {
	return slices.ContainsFunc(lives, func(parent *life) bool {
		return parent.dir == l.from && !w.removed[parent] && w.all.replaces(w.all[l.cluster], w.all[parent.cluster])
	})
}

// listLives lists all clusters, and the incarnations of all streams with few of their backups.
func (s *Store) listLives(ctx context.Context) (all clusters, streams [][]*life, err error) {
	if all, err = s.readClusters(ctx); err != nil {
		return nil, nil, err
	}
	err = s.walk(ctx, "", func(lives []*life) error {
		all.add(lives)
		for _, l := range lives {
			l.trim(time.Time{})
		}
		streams = append(streams, lives)
		return nil
	})
	return all, streams, err
}

// Remove removes all backups of the cluster that the query has chosen, for an operator who no
// longer wants them. now is the present time: a cluster that is running keeps its backups.
func (c *Contents) Remove(ctx context.Context, now time.Time) error {
	if now.Sub(c.chosen.touched) < signPatience {
		return fmt.Errorf("cluster %s is running, or was within the last %v. Stop it or take away its backups block, and wait", c.store.label(ctx, c.chosen), signPatience)
	}
	_, streams, err := c.store.listLives(ctx)
	for _, l := range slices.Concat(streams...) {
		if err == nil && l.cluster == c.chosen.id {
			err = c.store.remove(ctx, l.dir)
		}
	}
	if err != nil {
		return err
	}
	return c.store.remove(ctx, signsDir+c.chosen.id+"/")
}

// remove removes a folder: backups first, and the marks last.
func (s *Store) remove(ctx context.Context, dir string) error {
	var names, marks []string
	objects, err := s.list(ctx, dir)
	if err != nil {
		return err
	}
	for _, o := range objects { // by name, backups come before parts
		if kind := kindOf(&o); kind != kindBackup && kind != kindBegun && kind != kindPart {
			marks = append(marks, o.Name)
		} else {
			names = append(names, o.Name)
		}
	}
	for _, name := range append(names, marks...) {
		if err := s.bucket.Delete(ctx, name); err != nil {
			return err
		}
	}
	return nil
}
