package meta

import (
	"weir/internal/base"
	"weir/internal/protocol/apierr"
)

// FormatRaise finishes an upgrade: from now on, servers may store data in that base.Format. A
// server that does not know the format stops at this command.
type FormatRaise struct {
	Format int `json:"format"`
}

func (c *FormatRaise) apply(t *transition) *apierr.Error {
	t.format, t.formatRaised = max(t.format, c.Format), c.Format > t.format
	return nil
}

// Format returns the highest base.Format in which the cluster's servers may store data.
func (s *State) Format() int { return max(s.format, base.OldestFormat) }

// RecordsOldFormat reports whether the cluster comes from a release before base.OldestPeer, and
// has never finished the upgrade to that one.
func (s *State) RecordsOldFormat() bool { return s.format < base.OldestFormat }

// Format returns the base.Format that the command gives the cluster, or 0 if it gives none.
func (c Command) Format() int {
	switch body := c.Body.(type) {
	case *MetaInit:
		return body.Format
	case *FormatRaise:
		return body.Format
	}
	return 0
}
