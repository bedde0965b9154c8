package offsite

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/internal/store/bucket"
)

// Saved is a stream that has backups, or whose first backup was begun.
type Saved struct {
	Account, Stream string
	// Deleted reports that the stream was deleted after its newest backup, and has no successor.
	Deleted bool
	// Backups are listed with the newest first.
	Backups []Entry
	// Err says why the folder does not belong to any stream. Account and Stream are then the names
	// of the folders, and no backup can be read.
	Err error

	lives []*life
}

// Entry is a backup in a list. Store.Read reads it.
type Entry struct {
	Time    time.Time // the time of the stream's state in the backup
	Index   uint64    // index in the stream's log
	Cluster string    // the id of the cluster that wrote it
	// HasLost means that the backup has messages which the stream has lost since, and that the
	// operator has neither restored them nor given them up.
	HasLost bool

	name        string    // the object's name
	written     time.Time // by the bucket's clock
	history     uint64
	endsHistory bool // the next backup has another history
}

// Of returns the stream with only the backups of one cluster; nil without any.
func (s *Saved) Of(cluster string) *Saved {
	out := &Saved{Account: s.Account, Stream: s.Stream, Err: s.Err}
	for _, l := range s.lives {
		if l.cluster == cluster {
			out.lives = append(out.lives, l)
		}
	}
	out.sum()
	if len(out.Backups) == 0 {
		return nil
	}
	return out
}

// sum gathers the backups of the incarnations.
func (s *Saved) sum() {
	for _, l := range s.lives {
		s.Backups = append(s.Backups, l.backups...)
	}
	s.Deleted = len(s.Backups) > 0 && s.lives[0].isMarkedDeleted() && s.successor(s.lives[0]) == nil
}

// successor returns the incarnation that a cluster has created last, if l was deleted and that one
// was not. A wrong clock may have given l the later backups, but groups are numbered in the order
// of their creation. An earlier incarnation without a mark proves nothing, because marks get lost.
func (s *Saved) successor(l *life) *life {
	last := l
	for _, other := range s.lives {
		if other.cluster == l.cluster && other.group > last.group && len(other.backups) > 0 {
			last = other
		}
	}
	if !l.isMarkedDeleted() || last.isMarkedDeleted() {
		return nil
	}
	return last
}

// Catalog calls visit for every stream with backups of any cluster, by account and stream as they
// are named in the bucket. An empty account or stream stands for all.
func (s *Store) Catalog(ctx context.Context, account, stream string, visit func(*Saved) error) error {
	return s.walk(ctx, prefixOf(account, stream), func(lives []*life) error {
		saved, err := s.saved(ctx, lives)
		if err != nil || saved == nil || len(saved.Backups) == 0 || stream != "" && saved.Stream != stream {
			return err
		}
		return visit(saved)
	})
}

func prefixOf(account, stream string) string {
	switch {
	case account == "":
		return ""
	case stream == "":
		return element(account) + "/"
	}
	return streamDir(account, stream)
}

// saved combines the incarnations of a stream. It returns nil if they have no backup and no part.
func (s *Store) saved(ctx context.Context, lives []*life) (*Saved, error) {
	if len(lives[0].backups) == 0 && !slices.ContainsFunc(lives, (*life).isUnfinished) {
		return nil, nil
	}
	for _, l := range lives {
		if s.isForged(ctx, l) {
			l.deleted = deletion{}
		}
	}
	out, dir := &Saved{lives: lives}, streamOf(lives[0].dir)
	out.sum()
	out.Account, out.Stream, out.Err = s.namesOf(ctx, dir, out.Backups)
	if out.Err != nil {
		out.Account, out.Stream, _ = strings.Cut(strings.TrimSuffix(dir, "/"), "/")
	}
	if out.Err != nil && !errors.Is(out.Err, errUnreadable) {
		return nil, out.Err
	}
	return out, nil
}

// isForged reports whether a stream's deletion mark was written without the key that its backups
// have.
func (s *Store) isForged(ctx context.Context, l *life) bool {
	if s.aead == nil || len(l.backups) == 0 || !l.isMarkedDeleted() {
		return false
	}
	if _, err := s.get(ctx, l.deleted.name); !errors.Is(err, errUnreadable) {
		return false
	}
	_, err := s.get(ctx, l.backups[0].name)
	return err == nil
}

// namesOf returns the account and the stream that a folder stands for. Names that were too long for
// a folder are read from the newest backup.
func (s *Store) namesOf(ctx context.Context, dir string, backups []Entry) (account, stream string, err error) {
	elements := strings.Split(dir, "/")
	var whole [2]bool
	account, whole[0] = nameOf(elements[0])
	stream, whole[1] = nameOf(elements[1])
	if whole != [2]bool{true, true} {
		if len(backups) == 0 {
			return "", "", unreadable("the stream has no complete backup")
		}
		b, err := s.AllowingUnencrypted().Read(ctx, backups[0]) // Read checks the names against the folder
		if err != nil {
			return "", "", err
		}
		return b.Account, b.Stream, nil
	}
	if streamDir(account, stream) != dir {
		return "", "", unreadable("Weir gives no folder such a name")
	}
	return account, stream, checkNames(account, stream)
}

// CheckKey reads the newest backup, and returns an error if it was written with a different key
// than this store has. It returns nil if the key fits or there is no backup.
func (s *Store) CheckKey(ctx context.Context) error {
	var newest Entry
	err := s.bucket.List(ctx, "", func(o bucket.Object) error {
		_, name, ok := split(o.Name)
		kind, p, _ := parseObject(name)
		if ok && kind == kindBackup && cmp.Or(p.Time.Compare(newest.Time), strings.Compare(o.Name, newest.name)) > 0 {
			newest = Entry{Time: p.Time, name: o.Name}
		}
		return nil
	})
	if err != nil || newest.name == "" {
		return err
	}
	if _, err := s.AllowingUnencrypted().get(ctx, newest.name); errors.Is(err, errUnreadable) {
		return err
	}
	return nil // other errors come from the bucket, or from a concurrent deletion
}

// Read reads a backup, without its messages.
func (s *Store) Read(ctx context.Context, e Entry) (*Backup, error) {
	b, err := s.read(ctx, e.name)
	if errors.Is(err, bucket.ErrNotFound) {
		return nil, errors.Join(errors.New("the backup was removed meanwhile"), err)
	}
	if err != nil {
		return nil, err
	}
	if err := b.checkNames(); err != nil {
		return nil, fmt.Errorf("%s: %w", e.name, err)
	}
	return b, nil
}
