package offsite

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"weir/internal/store/bucket"
)

// cluster is the information about a cluster that the bucket's listing provides.
type cluster struct {
	id      string
	streams int       // number of streams that have backups
	first   time.Time // the time of their oldest backup, in whole seconds
	seen    time.Time // the time of its latest backup or sign
	touched time.Time // when any object was last written, by the bucket's clock
	signs   []bucket.Object
	// parents maps the clusters whose backups this cluster has restored to the time when it first
	// did so.
	parents map[string]time.Time
}

// clusters holds all clusters that have written to the bucket, by ID.
type clusters map[string]*cluster

// listClusters lists the clusters by their signs of life. It does not read the signs.
func (s *Store) listClusters(ctx context.Context) (clusters, error) {
	all := clusters{}
	signs, err := s.list(ctx, signsDir)
	for _, o := range signs {
		if id, _, ok := parseSign(o.Name); ok {
			c := all.of(id)
			c.signs, c.touched = append(c.signs, o), later(c.touched, o.Modified)
		}
	}
	return all, err
}

// readClusters lists the clusters and reads their signs of life. The caller then has to call add
// for every stream.
func (s *Store) readClusters(ctx context.Context) (clusters, error) {
	all, err := s.listClusters(ctx)
	for _, c := range all {
		if err == nil {
			err = s.dateSigns(ctx, c)
		}
	}
	return all, err
}

func (all clusters) of(id string) *cluster {
	if all[id] == nil {
		all[id] = &cluster{id: id, parents: map[string]time.Time{}}
	}
	return all[id]
}

// add takes note of the incarnations of one stream.
func (all clusters) add(lives []*life) {
	counted := map[*cluster]bool{}
	for _, l := range lives {
		c := all.of(l.cluster)
		c.seen, c.touched = later(c.seen, l.last), later(c.touched, l.touched)
		if parent := l.fromCluster(); parent != "" && parent != c.id {
			c.parents[parent] = earlier(c.parents[parent], l.restoredAt)
		}
		if len(l.backups) == 0 {
			continue
		}
		c.first = earlier(c.first, l.first)
		if !counted[c] {
			counted[c] = true
			c.streams++
		}
	}
}

// now returns a lower bound for the current time on the bucket's clock.
func (all clusters) now() (now time.Time) {
	for _, c := range all {
		now = later(now, c.touched)
	}
	return now
}

// replaces reports whether the cluster c has restored backups of the cluster old, and old has been
// silent ever since. A copy for tests does not replace its original, because the original keeps
// running.
func (all clusters) replaces(c, old *cluster) bool {
	restored, isParent := c.parents[old.id]
	// Release 0.3.0 wrote no signs of life, but saved each stream at least once a day.
	isSilent := len(old.signs) > 0 || c.seen.Sub(old.seen) > day+saveTime
	return isParent && !old.seen.After(restored) && isSilent
}

// isRestoredFrom reports whether a cluster has restored backups of another one.
func isRestoredFrom(c, old *cluster) bool {
	_, isParent := c.parents[old.id]
	return isParent
}

// ancestors returns the clusters that can be reached from c over any number of steps of the
// relation follows. The cluster that was most recently alive comes first.
func (all clusters) ancestors(c *cluster, follows func(c, old *cluster) bool) []*cluster {
	found := []*cluster{c}
	for i := 0; i < len(found); i++ {
		for id := range found[i].parents {
			if old := all[id]; old != nil && !slices.Contains(found, old) && follows(found[i], old) {
				found = append(found, old)
			}
		}
	}
	slices.SortFunc(found[1:], lastSeenFirst)
	return found[1:]
}

// withBackups lists the clusters that have backups.
func (all clusters) withBackups() []*cluster {
	return slices.DeleteFunc(slices.SortedFunc(maps.Values(all), lastSeenFirst), func(c *cluster) bool { return c.streams == 0 })
}

func lastSeenFirst(a, b *cluster) int { return cmp.Or(b.seen.Compare(a.seen), cmp.Compare(a.id, b.id)) }

// ShortIDLength is how many characters of a cluster's ID are enough to distinguish it from all
// others in a bucket.
const ShortIDLength = 8

// ShortID returns the abbreviated ID of a cluster that is shown to users.
func ShortID(id string) string { return strings.ToLower(id[:min(len(id), ShortIDLength)]) }
