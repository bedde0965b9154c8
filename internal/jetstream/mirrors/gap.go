package mirrors

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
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
// position of a filtered copy is its last matching message. Unless its filters cover the origin's
// subjects, nothing tells whether any of the deleted messages after it matched.
func (f *fetcher) noteGap(c *consumerInfo, position uint64) {
	gap := &Gap{f.Config.Name, position + 1, 0, c.deleted != nil, f.env.Clock.Now()}
	switch {
	case position == 0, stream.HoldsValues(gap.Origin):
	case c.deleted != nil:
		gap.Last = *c.deleted
	default:
		gap.Last = c.start()
	}
	if gap.Last < gap.First || gap.Last == f.loggedGap {
		return
	}
	f.loggedGap = gap.Last
	if !f.wantsAll(c) {
		f.env.Log.Warnf("Stream %s > %s: messages may be missing. Its origin %s has deleted messages %d to %d, and it is not known whether any matched the filter",
			f.Account, f.stream, gap.Origin, gap.First, gap.Last)
		return
	}
	f.gap.Store(gap)
	f.env.Log.Warnf("Stream %s > %s: its origin %s has deleted messages %d to %d before they were copied", f.Account, f.stream, gap.Origin, gap.First, gap.Last)
}

// subjectsTimeout is how long a copy waits for the subjects of its origin. It is short, because
// permissions may drop the request, and no message is stored meanwhile.
const subjectsTimeout = 2 * time.Second

// wantsAll reports whether the consumer is known to match every message of the origin. nats-server
// does not say that, so it is asked for its subjects.
func (f *fetcher) wantsAll(c *consumerInfo) bool {
	filters, request := c.Config.Filters(), "STREAM.INFO."+f.Config.Name
	switch {
	case len(filters) == 0 || slices.Contains(filters, ">"):
		return true
	case c.unfiltered != "" || !f.isHeard(request):
		return c.unfiltered == "true"
	}
	ctx, cancel := context.WithCancel(f.ctx)
	defer cancel()
	defer f.env.Clock.AfterFunc(subjectsTimeout, cancel).Stop()
	answer, err := f.askIn(ctx, request, struct{}{})
	var origin api.StreamInfo
	if err != nil || json.Unmarshal(answer.payload, &origin) != nil {
		return false
	}
	hasFormerSubjects := origin.State.Msgs > 0 && c.Pending+c.Delivered.Consumer == 0
	return Covers(filters, &origin.Config) && !hasFormerSubjects
}

// Covers reports whether the filters match every subject that an origin stores. It is false for an
// origin whose configuration does not list these subjects.
func Covers(filters []string, origin *api.StreamConfig) bool {
	if len(origin.Subjects) == 0 || len(origin.Sources) > 0 || origin.SubjectTransform != nil {
		return false
	}
	// Users choose the length of both lists, so equal subjects are found without a search.
	sorted := slices.Sorted(slices.Values(filters))
	return !slices.ContainsFunc(origin.Subjects, func(stored string) bool {
		_, equal := slices.BinarySearch(sorted, stored)
		return !equal && !slices.ContainsFunc(filters, func(f string) bool { return subject.Subset(stored, f) })
	})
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
