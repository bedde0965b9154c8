package offsite

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
)

// Query says which backups a restore or a command wants.
type Query struct {
	Account string // empty means all accounts
	// Own is the id of the cluster that restores; empty for a command without a server.
	Own string
	// Cluster is a prefix of the ID of the cluster whose backups the user has chosen. It may be
	// empty.
	Cluster string
	Before  time.Time // zero selects the newest backup
	// All keeps every backup in the lists. Otherwise they have only the few that Choose needs.
	All bool
	// Tenant leaves out the backups from before a purge of the account.
	Tenant bool
}

// Contents are the streams in a bucket, and the clusters that saved them.
type Contents struct {
	Streams []*Saved

	store    *Store
	query    Query
	clusters clusters
	own      *cluster
	chosen   *cluster // the cluster that the user has chosen, or nil
	// others are the candidate clusters apart from own. line are the selected clusters, latest
	// first. If line is nil, the user has to choose.
	others, line []*cluster
	purged       map[string]bool // the folders of the streams that Query.Tenant has left out
}

// Contents lists the bucket.
func (s *Store) Contents(ctx context.Context, q Query) (*Contents, error) {
	all, err := s.readClusters(ctx)
	if err != nil {
		return nil, err
	}
	c := &Contents{store: s, query: q, clusters: all, own: all.of(strings.ToLower(q.Own))}
	err = s.walk(ctx, prefixOf(q.Account, ""), func(lives []*life) error {
		lives = c.withoutPurged(lives)
		if len(lives) == 0 {
			return nil
		}
		all.add(lives)
		for _, l := range lives {
			if !q.All {
				l.trim(q.Before)
			}
		}
		saved, err := s.saved(ctx, lives)
		if saved != nil {
			c.Streams = append(c.Streams, saved)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return c, c.findLine(ctx)
}

// trim forgets the backups that a query for the time t does not need.
func (l *life) trim(t time.Time) {
	var kept []Entry
	chosen := l.at(t)
	for i, e := range l.backups {
		if i == 0 || i == chosen || i == chosen+1 || i == len(l.backups)-1 || e.HasLost {
			kept = append(kept, e)
		}
	}
	l.backups = kept
}

// at returns the index of the newest backup that is not later than t, or the number of backups if
// there is none. The zero time selects the newest backup.
func (l *life) at(t time.Time) int {
	// The end of a history can be selected even if the clock went back together with the disk.
	if i := slices.IndexFunc(l.backups, func(e Entry) bool { return e.endsHistory && e.Time.Equal(t) }); i >= 0 {
		return i
	}
	if i := slices.IndexFunc(l.backups, func(e Entry) bool { return t.IsZero() || !e.Time.After(t) }); i >= 0 {
		return i
	}
	return len(l.backups)
}

// findLine selects the clusters whose backups are used: one cluster, followed by those that it has
// replaced. Among several, the user chooses. The latest is no safe choice, because a rehearsal
// during an outage looks like the successor of production.
func (c *Contents) findLine(ctx context.Context) error {
	all := c.clusters
	c.others = all.withBackups()
	if wanted := strings.ToLower(c.query.Cluster); wanted != "" {
		c.others = slices.DeleteFunc(c.others, func(x *cluster) bool { return !strings.HasPrefix(x.id, wanted) })
		if len(c.others) != 1 {
			return c.askForCluster(ctx, fmt.Sprintf("%s with backups have an id that begins with %.40q", base.Counted(len(c.others), "cluster"), wanted))
		}
		c.chosen = c.others[0]
		c.line = append([]*cluster{c.chosen}, all.ancestors(c.chosen, all.replaces)...)
		return nil
	}
	c.others = slices.DeleteFunc(c.others, func(x *cluster) bool {
		return x == c.own || slices.Contains(all.ancestors(x, isRestoredFrom), c.own)
	})
	parents := all.ancestors(c.own, isRestoredFrom)
	hasParent := slices.ContainsFunc(c.others, func(x *cluster) bool { return slices.Contains(parents, x) })
	heads := slices.Clone(c.others)
	if hasParent { // this cluster's first restore has already chosen among the other clusters
		heads = slices.DeleteFunc(heads, func(x *cluster) bool { return !isRestoredFrom(c.own, x) })
		for _, x := range slices.Clone(heads) {
			replaced := all.ancestors(x, all.replaces)
			heads = slices.DeleteFunc(heads, func(old *cluster) bool { return slices.Contains(replaced, old) })
		}
	}
	if len(heads) == 1 && (hasParent || c.own.streams == 0 || !heads[0].seen.Truncate(time.Second).After(c.own.first)) {
		c.line = append(heads, all.ancestors(heads[0], all.replaces)...)
		c.others = c.line
	}
	return nil
}

// WhichCluster is the error of a request that has to name a cluster. Its text contains no secrets.
type WhichCluster struct{ text string }

func (e *WhichCluster) Error() string { return e.text }

func (c *Contents) askForCluster(ctx context.Context, why string) error {
	const most = 10
	text := why + ". Choose one with --cluster ID:"
	list := c.clusters.withBackups()
	for _, x := range list[:min(len(list), most)] {
		text += "\n    " + c.describe(ctx, x)
	}
	return &WhichCluster{text}
}

// Clusters returns the IDs of the clusters that have backups, and a one-line description of each.
func (c *Contents) Clusters(ctx context.Context) (ids, lines []string) {
	for _, x := range c.clusters.withBackups() {
		ids, lines = append(ids, x.id), append(lines, c.describe(ctx, x))
	}
	return ids, lines
}

func (c *Contents) describe(ctx context.Context, x *cluster) string {
	text := fmt.Sprintf("%s: %s, running until %s", c.store.label(ctx, x), base.Counted(x.streams, "stream"), base.FormatTime(x.seen.UTC()))
	for _, parent := range slices.Sorted(maps.Keys(x.parents)) {
		text += ", restored from " + ShortID(parent)
	}
	if x == c.own {
		text += " (this cluster)"
	}
	return text
}

// CheckShared returns an error if a server of a cluster that the backups are from wrote its backups
// to a different location. The streams that this server led are then not in this bucket.
func (c *Contents) CheckShared(ctx context.Context, chosen []*Choice) error {
	for _, x := range c.clusters.withBackups() {
		if !slices.ContainsFunc(chosen, func(one *Choice) bool { return one.Cluster == x.id }) {
			continue
		}
		sign, at := c.store.lastSign(ctx, x)
		if servers := x.missing(sign.Peers, at); len(servers) > 0 {
			return fmt.Errorf("streams may be missing: server %s of cluster %s did not share this directory. Copy its files here, and repeat the command",
				strings.Join(servers, ", "), ShortID(x.id))
		}
	}
	return nil
}
