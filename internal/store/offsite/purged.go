package offsite

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"weir/internal/base"
)

// # Purged accounts
//
// The name of a purged account may be given to another tenant. So a purge marks all incarnations
// that the account has in the bucket, and only operators restore those. The mark names the cluster
// of the purge: a cluster that shares the bucket with it keeps the backups that it has made itself.

// marksAtOnce is how many marks of a purge are written concurrently.
const marksAtOnce = 16

// MarkPurged records that a cluster purges an account. live has the account's streams, whose first
// backups may still be on their way.
func (s *Store) MarkPurged(ctx context.Context, cluster, account string, live []ID) error {
	cluster = strings.ToLower(cluster)
	var dirs []string
	for _, id := range live {
		dirs = append(dirs, id.dir())
	}
	err := s.walk(ctx, prefixOf(account, ""), func(lives []*life) error {
		for _, l := range lives {
			if !slices.Contains(l.purgedBy, cluster) {
				dirs = append(dirs, l.dir)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	slices.Sort(dirs)
	dirs = slices.Compact(dirs)
	errs := make([]error, len(dirs))
	base.Parallel(marksAtOnce, len(dirs), func(i int) { errs[i] = s.mark(ctx, dirs[i]+kindPurged+"-"+cluster) })
	return cmp.Or(errs...)
}

// isPurgedFor reports whether the users of the restoring cluster own have lost the right to l.
func (l *life) isPurgedFor(own string) bool {
	return slices.ContainsFunc(l.purgedBy, func(cluster string) bool { return cluster == own || l.cluster != own })
}

// withoutPurged removes the incarnations of a stream that the query may not see.
func (c *Contents) withoutPurged(lives []*life) []*life {
	if !c.query.Tenant {
		return lives
	}
	dir := streamOf(lives[0].dir)
	lives = slices.DeleteFunc(lives, func(l *life) bool { return l.isPurgedFor(c.own.id) })
	if len(lives) == 0 {
		base.Put(&c.purged, dir, true)
	}
	return lives
}

// CheckPurged returns an *Unfit if all backups of a stream are from before a purge of its account,
// and the query is a tenant's.
func (c *Contents) CheckPurged(stream string) error {
	if !c.purged[streamDir(c.query.Account, stream)] {
		return nil
	}
	return &Unfit{"its backups are from before the purge of the account. Only a user of the system account can restore them"}
}
