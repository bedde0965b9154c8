package main

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
)

// queue finds the jobs of a consumer, with the requests of the JetStream API.
type queue struct {
	*session
	*api.ConsumerInfo
}

func (s *session) queue(stream, name string) (*queue, error) {
	q := &queue{s, new(api.ConsumerInfo)}
	return q, s.ask("CONSUMER.INFO."+stream+"."+name, struct{}{}, q.ConsumerInfo)
}

// queuesOf returns the durable consumers of a stream that take acks, and the names of the consumers
// that have not answered.
func (s *session) queuesOf(stream string) (list []*queue, missing []string, err error) {
	for offset := 0; ; {
		var page api.ConsumerListResponse
		if err := s.ask("CONSUMER.LIST."+stream, api.PagedRequest{Offset: offset}, &page); err != nil {
			return nil, nil, err
		}
		for _, info := range page.Consumers {
			if c := info.Config; c != nil && c.AckPolicy != api.AckNone && (c.Durable != "" || c.InactiveThreshold == 0) {
				list = append(list, &queue{s, info})
			}
		}
		missing, offset = append(missing, page.Missing...), offset+page.Limit
		if offset >= page.Total || page.Limit == 0 {
			return list, missing, nil
		}
	}
}

// streamNames returns the streams that take a subject, or all for "".
func (s *session) streamNames(on string) (names []string, err error) {
	for {
		var page api.StreamNamesResponse
		err := s.ask("STREAM.NAMES", map[string]any{"subject": on, "offset": len(names)}, &page)
		names = append(names, page.Streams...)
		if err != nil || len(names) >= page.Total || len(page.Streams) == 0 {
			return names, err
		}
	}
}

// passesSchedules reports whether the consumer leaves out the schedules that its filter matches.
func (q *queue) passesSchedules() (bool, error) {
	if q.Jobs != nil && q.Jobs.UncountedNaks { // both came with the same format
		return true, nil
	}
	var info api.StreamInfoResponse
	if err := q.ask("STREAM.INFO."+q.Stream, struct{}{}, &info); err != nil {
		return false, err
	}
	return info.Config.AllowMsgSchedules && info.Config.Retention != api.LimitsRetention, nil
}

func (q *queue) takes(literal string) bool {
	return subject.NewFilter(q.Config.Filters()...).Match(literal)
}

func (q *queue) letterSubject() string { return q.Config.Metadata[consumer.DeadLetterOption] }

// letterStream returns the stream that stores the queue's dead letters, or "".
func (q *queue) letterStream() (string, error) {
	if q.letterSubject() == "" {
		return "", nil
	}
	names, err := q.streamNames(q.letterSubject())
	return cmp.Or(names...), err
}

// message returns a message of a stream, or nil if there is none.
func (s *session) message(stream string, req api.StreamMsgGetRequest) (*api.StoredMsg, error) {
	var stored api.StreamMsgGetResponse
	if err := s.ask("STREAM.MSG.GET."+stream, req, &stored); err != nil && !errors.Is(err, apierr.JSNoMessageFoundErr) {
		return nil, err
	}
	return stored.Message, nil
}

func (q *queue) pending(req api.ConsumerPendingRequest) (*api.ConsumerPendingResponse, error) {
	page := new(api.ConsumerPendingResponse)
	return page, q.ask("CONSUMER.PENDING."+q.Stream+"."+q.Name, req, page)
}

// overtakes reports whether the queue delivers jobs in another order than that of the stream.
func (q *queue) overtakes() bool {
	return q.Order != nil || q.Config.Metadata["weir.fair_by"]+q.Config.Metadata["weir.priority_by"] != ""
}

// eachWaiting visits the jobs that wait for their first delivery, the oldest first. It ends after
// as many as waited when the queue was described.
func (q *queue) eachWaiting(pattern string, visit func(*api.StoredMsg) error) error {
	from, progress, left := q.Delivered.Stream+1, q.newProgress(), q.NumPending
	if q.overtakes() {
		from = q.AckFloor.Stream + 1
	}
	if left == 0 {
		return nil
	}
	// A consumer that has gone back for a wider filter has delivered jobs ahead of its position.
	hasGoneBack := false
	if q.NumAckPending+q.Jobs.NumRetries() > 0 {
		page, err := q.pending(api.ConsumerPendingRequest{From: q.Delivered.Stream + 1, Limit: 1})
		if err != nil {
			return err
		}
		hasGoneBack = len(page.Messages) > 0
	}
	passesSchedules := sync.OnceValues(q.passesSchedules)
	return q.eachStored(pattern, from, func(m *api.StoredMsg) error {
		if asDelayed(m) != nil {
			if passes, err := passesSchedules(); passes || err != nil {
				return err
			}
		}
		if m.Sequence <= q.Delivered.Stream || hasGoneBack {
			progress.show("Looking through "+visibleWord(q.Stream), m.Sequence, q.Delivered.Stream)
			if page, err := q.pending(api.ConsumerPendingRequest{From: m.Sequence, Limit: 1, Trace: true}); err != nil || !page.Undelivered {
				return err
			}
		}
		left--
		return visit(m)
	}, func() bool { return left > 0 })
}

// eachStored visits the messages that match both the queue's filters and a pattern, in the order of
// the stream, as long as more is true.
func (q *queue) eachStored(pattern string, from uint64, visit func(*api.StoredMsg) error, more func() bool) error {
	filters := q.Config.Filters()
	if len(filters) == 0 {
		filters = []string{">"}
	}
	next := map[string]*api.StoredMsg{} // the next message of each filter; nil until it is read
	for _, filter := range filters {
		if both, ok := subject.Intersection(filter, pattern); ok {
			next[both] = nil
		}
	}
	for more() {
		var first *api.StoredMsg
		for filter, m := range next {
			if m == nil || m.Sequence < from {
				var err error
				if m, err = q.message(q.Stream, api.StreamMsgGetRequest{Seq: from, NextFor: filter}); err != nil {
					return err
				}
			}
			next[filter] = m
			if m == nil {
				delete(next, filter)
			} else if first == nil || m.Sequence < first.Sequence {
				first = m
			}
		}
		if first == nil {
			break
		}
		if err := visit(first); err != nil {
			return err
		}
		from = first.Sequence + 1
	}
	return nil
}

// delayedJob is a message schedule. Subject is that of the jobs which it adds.
type delayedJob struct {
	Seq     uint64           `json:"seq"`
	Subject string           `json:"subject"`
	State   api.PendingState `json:"state"`
	Due     *time.Time       `json:"due,omitempty"` // nil for a job that is repeated
	jobSchedule
	StoredOn string `json:"schedule_subject"`
}

// jobSchedule says when a delayed job runs.
type jobSchedule struct {
	Schedule string     `json:"schedule,omitempty"`
	Zone     string     `json:"time_zone,omitempty"` // only cron has one
	NextRun  *time.Time `json:"next_run,omitempty"`
}

// repeats returns the schedule, or "" if the job runs once.
func (s *jobSchedule) repeats() string {
	if strings.HasPrefix(s.Schedule, "@at ") {
		return ""
	}
	return s.Schedule
}

// asDelayed returns nil if a message is no schedule.
func asDelayed(m *api.StoredMsg) *delayedJob {
	if m == nil {
		return nil
	}
	schedule, ok := wire.GetHeader(m.Header, "Nats-Schedule")
	target, _ := wire.GetHeader(m.Header, "Nats-Schedule-Target")
	if !ok {
		return nil
	}
	d := &delayedJob{Seq: m.Sequence, Subject: string(target), State: jobDelayed, StoredOn: m.Subject}
	d.Schedule, d.NextRun = string(schedule), m.NextRun
	if at, err := time.Parse("@at "+time.RFC3339, d.Schedule); err == nil {
		d.Due, d.NextRun = &at, &at
	} else if !strings.HasPrefix(d.Schedule, "@every ") {
		zone, _ := wire.GetHeader(m.Header, "Nats-Schedule-Time-Zone")
		d.Zone = cmp.Or(string(zone), "UTC")
	}
	return d
}

// eachSchedule visits the schedules of a stream, by their subjects. It leaves out the subjects that
// match the filters of queues, unless these cover the whole stream.
func (s *session) eachSchedule(stream *api.StreamInfo, filters []string, visit func(*delayedJob) error) error {
	if !stream.Config.AllowMsgSchedules {
		return nil
	}
	ofJobs := func(pattern string) bool {
		return slices.ContainsFunc(filters, func(filter string) bool { return subject.Subset(pattern, filter) })
	}
	if !slices.ContainsFunc(stream.Config.Subjects, func(pattern string) bool { return !ofJobs(pattern) }) {
		filters = nil
	}
	for _, pattern := range slices.DeleteFunc(slices.Clone(stream.Config.Subjects), ofJobs) {
		err := s.eachPageOfSubjects(stream.Config.Name, pattern, func(_ *api.StreamConfig, subjects []string) error {
			return s.readSchedules(stream.Config.Name, slices.DeleteFunc(subjects, ofJobs), visit)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// requestsAtOnce bounds the requests that a command has under way.
const requestsAtOnce = 16

func (s *session) readSchedules(stream string, subjects []string, visit func(*delayedJob) error) error {
	for some := range slices.Chunk(subjects, requestsAtOnce) {
		found, errs := make([]*api.StoredMsg, len(some)), make([]error, len(some))
		base.Parallel(len(some), len(some), func(i int) {
			found[i], errs[i] = s.message(stream, api.StreamMsgGetRequest{LastFor: some[i]})
		})
		for i, m := range found {
			if d := asDelayed(m); d != nil {
				errs[i] = visit(d)
			}
			if errs[i] != nil {
				return errs[i]
			}
		}
	}
	return nil
}
