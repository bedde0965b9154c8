package mirrors

import (
	"maps"
	"slices"
	"time"

	"weir/internal/state/stream"
)

// Gap is a range of sequences that an origin has deleted before they were copied.
type Gap struct {
	Origin      string
	First, Last uint64
	// Exact is false if the origin has not said what it has deleted.
	Exact   bool
	Noticed time.Time
}

// noteGap compares the position at which copying continues with the start of the origin. The
// position of a filtered copy is its last matching message, and nothing tells whether any of the
// deleted messages after it matched.
func (f *fetcher) noteGap(c *consumerInfo, position uint64) {
	gap := &Gap{f.Config.Name, position + 1, 0, c.deleted != nil, f.env.Clock.Now()}
	filters := c.Config.Filters()
	switch {
	case position == 0, len(filters) > 0 && !slices.Contains(filters, ">"), stream.HoldsValues(gap.Origin):
	case c.deleted != nil:
		gap.Last = *c.deleted
	default:
		gap.Last = c.start()
	}
	if known := f.gap.Load(); gap.Last < gap.First || (known != nil && known.Last == gap.Last) {
		return
	}
	f.gap.Store(gap)
	f.env.Log.Warnf("Stream %s > %s: its origin %s has deleted messages %d to %d before they were copied", f.Account, f.stream, gap.Origin, gap.First, gap.Last)
}

// Gaps returns the latest gap of each origin since this replica began to copy.
func (m *Manager) Gaps() (list []Gap) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, key := range slices.Sorted(maps.Keys(m.fetchers)) {
		if gap := m.fetchers[key].gap.Load(); gap != nil {
			list = append(list, *gap)
		}
	}
	return list
}
