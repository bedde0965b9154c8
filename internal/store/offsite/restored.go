package offsite

import (
	"context"
	"strings"
	"time"
)

// Replicas holds the number of replicas that a restored stream got, and the number that it should
// have had.
type Replicas struct {
	Got    int `json:"replicas"`
	Wanted int `json:"wanted_replicas"`
}

// restoration is the content of the mark "from".
type restoration struct {
	Replicas
	Backup string `json:"backup,omitempty"` // the object's name; releases up to 0.4.0 left it out
}

// MarkRestored records that an incarnation continues the incarnation of the backup from. Only this
// mark lets a stream replace the backups of another cluster.
func (s *Store) MarkRestored(ctx context.Context, id ID, from *Choice, replicas Replicas, now time.Time) error {
	// The mark tells whether the other cluster has written anything since. So its time is kept near
	// that cluster's last one, whatever this cluster's clock shows. The margin is for backups of
	// accounts that the restore has not listed.
	at := earlier(later(now, from.seen), from.seen.Add(2*SignPause))
	if err := s.mark(ctx, id.dir()+kindRestored+"-"+stampOf(at)); err != nil {
		return err
	}
	incarnation := strings.TrimSuffix(from.life.dir[len(streamOf(from.life.dir)):], "/")
	return s.putJSON(ctx, id.dir()+kindFrom+"-"+incarnation, restoration{replicas, from.name})
}

// RestoredFrom returns the cluster from whose backup an incarnation was restored, or "" if the
// incarnation has no such mark.
func (s *Saved) RestoredFrom(id ID) string {
	for _, l := range s.lives {
		if l.dir == id.dir() {
			return l.fromCluster()
		}
	}
	return ""
}

// IsFromOther reports whether the marks say that an incarnation was restored from another backup
// than the chosen one.
func (s *Store) IsFromOther(ctx context.Context, saved *Saved, id ID, c *Choice) bool {
	for _, l := range saved.lives {
		var mark restoration
		if l.dir == id.dir() && l.from != "" && s.getJSON(ctx, l.restored.Name, &mark) == nil {
			return mark.Backup != "" && mark.Backup != c.name
		}
	}
	return false
}

// WantedReplicas returns how many replicas the stream of a backup should have. That is more than it
// had if it was itself restored into a smaller cluster.
func (s *Store) WantedReplicas(ctx context.Context, c *Choice, had int) int {
	var then Replicas
	if c.life.from != "" && s.getJSON(ctx, c.life.restored.Name, &then) == nil && then.Got == had {
		return max(then.Wanted, had)
	}
	return had
}
