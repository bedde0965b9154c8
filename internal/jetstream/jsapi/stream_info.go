package jsapi

import (
	"cmp"
	"fmt"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
)

// These limit how much one answer lists. Clients page through the subjects by the number that they
// have received. Deleted sequences cannot be paged.
const (
	maxSubjects     = 100_000
	maxSubjectBytes = 32 << 20
	maxDeleted      = 2_000_000
)

// streamInfo answers $JS.API.STREAM.INFO.<stream> on the stream's leader, with
// the deleted sequences and the subjects with their counts if asked for.
func (c *call) streamInfo() *apierr.Error {
	var req api.StreamInfoRequest
	wrong := c.decodeOptional(&req)
	if wrong == nil && req.Match != nil && !isSelection(req.Match) {
		wrong = apierr.JSBadRequestErr
	}
	st, wrong := c.replica(wrong)
	if st == nil {
		return wrong
	}
	mayTakeLong := req.DeletedDetails || req.Count || req.Match != nil || subject.HasWildcard(req.SubjectsFilter)
	if mayTakeLong && c.movesToScanners() {
		return nil
	}
	info := c.svc.describe(st)
	if info.Cluster == nil {
		info.Cluster = &api.ClusterInfo{Leader: c.svc.cfg.Name}
	}
	info.Alternates = c.alternates()
	doc := api.StreamInfoResponse{Response: c.response(), StreamInfo: info}
	var err error
	if req.DeletedDetails {
		err = listDeleted(st, &info.State)
	}
	if err == nil && req.SubjectsFilter != "" {
		doc.Paged, err = listSubjects(st, &info.State, req.SubjectsFilter, req.Offset)
	}
	if err == nil && req.Count {
		doc.Format = st.Format()
		doc.AbandonedCount, err = st.CountAbandoned("")
	}
	if err == nil && req.Match != nil {
		doc.Matches = new(uint64)
		*doc.Matches, err = countMatches(st.Store().Reader(), req.Match, c.svc.cfg.Clock.Now())
	}
	if err != nil {
		return c.readFailed(st, err)
	}
	return c.answer(doc)
}

// listDeleted fills in the sequences without a message. A stream that has skipped sequences may
// have a gap of any size. The refusal then names the gap, because clients would take a part of the
// list for the whole.
func listDeleted(st *replica.Stream, state *api.StreamState) error {
	var tooMany error
	err := st.Store().Reader().Deleted(func(first, last uint64) bool {
		if last-first >= uint64(maxDeleted-len(state.Deleted)) {
			tooMany = fmt.Errorf("more than %d deleted messages are too many to list: the stream has no messages from sequence %d to %d, "+
				"and lacks %d before", maxDeleted, first, last, len(state.Deleted))
			return false
		}
		for seq := first; seq <= last; seq++ {
			state.Deleted = append(state.Deleted, seq)
		}
		return true
	})
	return cmp.Or(err, tooMany)
}

// listSubjects fills in a page of the subjects that the filter matches.
func listSubjects(st *replica.Stream, state *api.StreamState, filter string, offset int) (p api.Paged, err error) {
	if !subject.Valid(filter) {
		return p, nil
	}
	offset = max(offset, 0)
	found, size, full := 0, 0, false
	err = st.Store().Reader().Subjects(subject.NewFilter(filter), func(subj string, count uint64) bool {
		if found >= offset && !full {
			base.Put(&state.Subjects, subj, count)
			size += len(subj)
			full = len(state.Subjects) == maxSubjects || size >= maxSubjectBytes
		}
		found++
		return true
	})
	if found > 0 {
		p = api.Paged{Total: found, Offset: offset, Limit: maxSubjects}
	}
	return p, err
}

// readFailed returns the answer to a request after an error from the store. Corrupt data is never
// served.
func (c *call) readFailed(st *replica.Stream, err error) *apierr.Error {
	st.ReportCorruption(err)
	if base.IsCorrupt(err) {
		c.svc.cfg.Logger.Errorf("JetStream stream %s > %s: %v", c.Account, st.Name(), err)
	}
	return apierr.JSStreamGeneralErrorF(err)
}
