package jobs

import (
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
)

// The libraries of 0.10.0 publish their records, and wait by subscriptions to these subjects. So
// subscribers hear what a request has stored by other means. compat(0.10.0)

// tellSubscribers publishes a message in the account of a stream. No stream stores it: that of a
// namesake behind a link would take it for the record of its own job.
func (s *Service) tellSubscribers(of *replica.Stream, literal string, data []byte) {
	s.Router.Tell(of.Owner(), literal, data, s.MaxPayload())
}

// tellCleared wakes those who wait for a job of a declared queue.
func (q *Queue) tellCleared() {
	if q.Layout.Name != "" && !q.isMarked(api.WriteRecordsField) {
		q.tellSubscribers(q.replica, q.Layout.Tracked+".cleared", nil)
	}
}
