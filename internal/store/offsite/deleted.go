package offsite

import (
	"cmp"
	"context"
	"strings"
	"time"

	"weir/internal/store/bucket"
)

// deletion is a mark that a stream was deleted. A later backup outdates it, because the stream
// exists again when its server is set back to an older disk.
type deletion struct {
	name string
	at   time.Time // when a server noticed the deletion
	// follows is orderOf the stream's last backup. Marks of releases up to 0.4.0 lack it, and have
	// the bucket's time.
	follows string
}

// parseDeletion reads a mark. rest is its name after the kind.
func parseDeletion(o bucket.Object, rest string) deletion {
	stamp, follows, _ := strings.Cut(rest, "-")
	if at, ok := parseStamp(stamp); ok && follows != "" {
		return deletion{o.Name, at, follows}
	}
	return deletion{name: o.Name, at: o.Modified}
}

// endsWith reports whether no backup was made after a mark.
func (l *life) endsWith(d deletion) bool {
	if d.follows == "" {
		return !l.newest.written.After(d.at) || !l.newest.Time.After(d.at)
	}
	return d.follows >= orderOf(l.newest.name)
}

func (l *life) isMarkedDeleted() bool { return l.deleted.name != "" }

// wasDeleted reports whether the stream had been deleted at a time. The zero time stands for now.
func (l *life) wasDeleted(at time.Time) bool {
	return l.isMarkedDeleted() && (at.IsZero() || !l.deleted.at.After(at))
}

// MarkDeleted records that a stream was deleted, so that a restore of all streams leaves it out.
func (s *Store) MarkDeleted(ctx context.Context, id ID, now time.Time) error {
	l, err := s.listLife(ctx, id.dir())
	if err != nil {
		return err
	}
	return s.markDeleted(ctx, l, now)
}

func (s *Store) markDeleted(ctx context.Context, l *life, now time.Time) error {
	return s.mark(ctx, l.dir+kindDeleted+"-"+stampOf(now)+"-"+cmp.Or(orderOf(l.newest.name), "0"))
}

// mark writes an object whose name says everything.
func (s *Store) mark(ctx context.Context, name string) error {
	return s.put(ctx, name, make([]byte, headRoom))
}
