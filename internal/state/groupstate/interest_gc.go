package groupstate

import (
	"encoding/json"
	"math"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

// keyRelease is the key of the interestGC in progress, which is stored as JSON. No key of a stream
// or of a consumer begins with this byte.
var keyRelease = []byte{'u'}

// maxReleaseFilters limits the filters of an interestGC. With more filters, it checks all messages.
const maxReleaseFilters = 64

// interestGC is an incremental removal of messages that no consumer needs any more, under interest
// or work queue retention. Every Expire continues it, so that no single entry has to check very
// many messages. A consumer that is created in the meantime keeps the remaining messages that it
// needs.
type interestGC struct {
	// Filters selects the messages to check. An empty list means all.
	Filters []string `json:"filters,omitempty"`
	// From and Last are the first and the last sequence to check.
	From uint64 `json:"from"`
	Last uint64 `json:"last"`
	// Unclaimed means that the removed messages are the backlog of an inactive consumer.
	Unclaimed bool `json:"unclaimed,omitempty"`
}

// join returns one interestGC that covers both r and other.
func (r *interestGC) join(other *interestGC) *interestGC {
	joined := &interestGC{From: min(r.From, other.From), Last: max(r.Last, other.Last), Unclaimed: r.Unclaimed}
	if n := len(r.Filters) + len(other.Filters); len(r.Filters) > 0 && len(other.Filters) > 0 && n <= maxReleaseFilters {
		joined.Filters = append(append(joined.Filters, r.Filters...), other.Filters...)
	}
	return joined
}

// releaseUnwanted removes the messages from the sequence from on that match f and that no consumer
// needs. If there are many, the following entries continue the work. It is called when a stream
// with interest retention loses a consumer or filters, and when a work queue loses the consumer of
// a mirror or source.
func (m *Machine) releaseUnwanted(f subject.Filter, from uint64) {
	if len(m.byID) == 0 && !m.mayKeepSchedules() {
		m.endRelease()
		m.stream.ReleaseAll()
		return
	}
	m.releaseSome(m.joined(&interestGC{Filters: f.Subjects(), From: from, Last: m.store.State().LastSeq}))
}

// releaseLater leaves the removal r to the following entries.
func (m *Machine) releaseLater(r *interestGC) { m.keepRelease(m.joined(r)) }

// joined returns r merged with the removal that is already in progress.
func (m *Machine) joined(r *interestGC) *interestGC {
	if m.release != nil {
		return m.release.join(r)
	}
	return r
}

// goOnReleasing does the next step of what releaseUnwanted began.
func (m *Machine) goOnReleasing() {
	switch {
	case m.release == nil:
		return
	case m.stream.Config().Retention == api.LimitsRetention:
		m.endRelease()
		return
	}
	m.releaseSome(m.release)
}

// releaseSome checks as many messages as one entry may remove.
func (m *Machine) releaseSome(r *interestGC) {
	f, next := subject.NewFilter(r.Filters...), r.From
	for range m.stream.StepMost {
		info, ok := m.store.NextInfo(next)
		if !ok || info.Seq > r.Last {
			m.endRelease()
			return
		}
		if f.Match(info.Subject) && m.finished(info.Subject, info.Seq) {
			if r.Unclaimed && m.unclaimed.Filter.Match(info.Subject) {
				m.countDropped(consumer.Tally{N: 1, Seq: info.Seq, Time: m.time})
			}
			m.forgetDone(info.Seq)
			m.removeUnwanted(info.Seq)
		}
		if info.Seq == math.MaxUint64 {
			m.endRelease()
			return
		}
		next = info.Seq + 1
	}
	m.keepRelease(&interestGC{Filters: r.Filters, From: next, Last: r.Last, Unclaimed: r.Unclaimed})
}

// keepRelease stores the remainder of a removal.
func (m *Machine) keepRelease(r *interestGC) {
	m.release = r
	m.store.Set(keyRelease, base.JSON(m.release))
}

func (m *Machine) endRelease() {
	if m.release == nil {
		return
	}
	m.release = nil
	m.store.Unset(keyRelease)
}

func (m *Machine) loadRelease() error {
	doc, ok := m.store.Get(keyRelease)
	if !ok {
		return nil
	}
	m.release = &interestGC{}
	if err := json.Unmarshal(doc, m.release); err != nil {
		return base.Corruptf("release does not decode: %w", err)
	}
	return nil
}
