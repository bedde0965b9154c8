package offsite

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/store/bucket"
)

// life is the information about one incarnation of a stream that the bucket's listing provides.
// Call add for each object in the order of their names, and then finish.
type life struct {
	dir     string
	cluster string
	group   uint64

	backups  []Entry // the newest first
	newest   Entry   // the newest backup, complete or not
	hasParts bool
	// first and last are the earliest and the latest time in the names of backups.
	first, last time.Time

	deletions []deletion
	deleted   deletion // the mark that no backup has outdated, or zero
	settled   []Entry  // the marks that losses are settled
	purgedBy  []string // the clusters that have purged the account since
	// restored is the mark that the stream was restored from the incarnation in the folder from.
	restored   bucket.Object
	from       string
	restoredAt time.Time // by the clock of the cluster that wrote from

	touched time.Time // when the newest object was written, by the bucket's clock
}

func (l *life) add(o bucket.Object) {
	_, name, _ := split(o.Name)
	kind, point, ok := parseObject(name)
	rest := strings.TrimPrefix(name, kind+"-")
	e := Entry{Time: point.Time, Index: point.Index, Cluster: l.cluster, name: o.Name, history: point.History, written: o.Modified}
	l.touched = later(l.touched, o.Modified)
	switch {
	case kind == kindPart:
		l.hasParts = true
	case kind == kindDeleted:
		l.deletions = append(l.deletions, parseDeletion(o, rest))
	case kind == kindPurged:
		l.purgedBy = append(l.purgedBy, rest)
	case kind == kindFrom:
		l.restored, l.from = o, streamOf(l.dir)+rest+"/"
	case kind == kindRestored:
		l.restoredAt, _ = parseStamp(rest) // a wrong name gives 1970, so no cluster is replaced
	case !ok:
	case kind == kindSettled:
		l.settled = append(l.settled, e)
	default:
		l.first, l.last = earlier(l.first, e.Time), later(l.last, e.Time)
		if orderOf(e.name) > orderOf(l.newest.name) {
			l.newest = e
		}
		if kind == kindBackup {
			l.backups = append(l.backups, e)
		}
	}
}

func (l *life) finish() {
	slices.Reverse(l.backups)
	l.findLosses()
	if i := slices.IndexFunc(l.deletions, l.endsWith); i >= 0 {
		l.deleted = l.deletions[i]
	}
	if l.from != "" && l.restoredAt.IsZero() {
		// Releases up to 0.4.0 noted no time. In a copy of the bucket, the first backup bounds it.
		l.restoredAt = l.restored.Modified
		if !l.first.IsZero() {
			l.restoredAt = earlier(l.restoredAt, l.first.Add(time.Second))
		}
	}
}

// listLife lists an incarnation without its parts, and without the marks that only a restore needs.
func (s *Store) listLife(ctx context.Context, dir string) (*life, error) {
	l := &life{dir: dir}
	add := func(prefix string) error {
		objects, err := s.list(ctx, prefix)
		for _, o := range objects {
			l.add(o)
		}
		return err
	}
	err := add(dir + "b") // kindBackup and kindBegun
	if err == nil && l.newest.history > 0 {
		err = add(dir + kindSettled)
	}
	l.finish()
	return l, err
}

// fromCluster returns the cluster from whose backup the stream was restored, or "" if there is no
// mark.
func (l *life) fromCluster() string {
	if l.from == "" {
		return ""
	}
	cluster, _, _ := incarnationOf(l.from)
	return cluster
}

// shows returns the time of the newest backup, or zero if there is none.
func (l *life) shows() time.Time {
	if len(l.backups) == 0 {
		return time.Time{}
	}
	return l.backups[0].Time
}

// split separates an object's directory from its name. It returns false if the object does not
// belong to a stream's backups.
func split(object string) (dir, name string, ok bool) {
	i := strings.LastIndexByte(object, '/')
	return object[:i+1], object[i+1:], strings.Count(object, "/") == 3 && isPlainName(object, '/', '=', '.')
}

// streamOf returns the stream's directory that contains the incarnation's directory dir.
func streamOf(dir string) string { return dir[:strings.LastIndexByte(dir[:len(dir)-1], '/')+1] }

// incarnationOf reads the last element of a directory, see ID.dir.
func incarnationOf(dir string) (cluster string, group uint64, ok bool) {
	element := strings.TrimSuffix(dir[len(streamOf(dir)):], "/")
	i := strings.LastIndexByte(element, '-')
	if i <= 0 {
		return "", 0, false
	}
	group, err := strconv.ParseUint(element[i+1:], 10, 64)
	return element[:i], group, err == nil
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// earlier returns the earlier time, or b if a is zero.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || b.Before(a) {
		return b
	}
	return a
}
