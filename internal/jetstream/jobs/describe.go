package jobs

import (
	"bytes"
	"context"
	"encoding/json"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// found is a job in the queue's stream.
type found struct {
	*api.Job
	ref      ref
	message  *msg.Message
	standing groupstate.Standing
}

// jobSubject returns the subject that a job has, or will have when it is due.
func jobSubject(m *msg.Message) string {
	if stream.IsSchedule(m.Header) {
		return stream.ScheduleTarget(m.Header)
	}
	return m.Subject
}

func repeats(m *msg.Message) bool {
	pattern := headerOf(m.Header, headerSchedule)
	return pattern != "" && !strings.HasPrefix(pattern, "@at ")
}

// newJob describes a job by its message or its dead letter. seq and subject are those in the queue.
func (n names) newJob(m *msg.Message, subject string, seq uint64) (*api.Job, ref) {
	r := n.refOf(subject, m.Header, seq)
	tenant, kind, key := split(subject, n.Layout.Jobs)
	if !r.shared {
		key = r.key
	}
	job := &api.Job{
		Ref: r.String(), Tenant: textOf(tenant), Kind: textOf(kind), Key: textOf(key), ID: textOf(r.id), Seq: seq, Subject: subject,
		Priority: headerOf(m.Header, headerPriority), Time: timeOf(m.Time), Tracked: isTracked(m.Header, r), Data: jsonOrNil(m.Data),
		Headers: usersHeaders(m.Header), Added: timeIn(m.Header, api.JobAddedHeader), Parent: parentOf(m.Header),
		Family: headerOf(m.Header, headerChildren), NumChildren: familyOf(m.Header).size, Replaceable: headerOf(m.Header, stream.ScheduleAfterHeader) != "",
	}
	if job.Added.IsZero() {
		job.Added = job.Time
	}
	_, group, _ := strings.Cut(headerOf(m.Header, headerGroup), ".")
	job.Group = textOf(group)
	return job, r
}

// timeIn returns the time in a header, or zero.
func timeIn(header []byte, name string) (t time.Time) {
	if text := headerOf(header, name); text != "" {
		t, _ = time.Parse(time.RFC3339, text)
	}
	return t
}

// usersHeaders returns the first value of each header that is not the server's, or nil.
func usersHeaders(block []byte) (headers map[string]string) {
	wire.VisitHeaders(block, func(name, value []byte) bool {
		if _, has := headers[string(name)]; !has && !isReserved(base.View(name)) {
			base.Put(&headers, string(name), string(value))
		}
		return true
	})
	return headers
}

func isTracked(header []byte, r ref) bool {
	return headerOf(header, headerTrack) != "" && r.hasNames() && r.suffix() != ""
}

func jsonOrNil(data []byte) json.RawMessage {
	if !json.Valid(data) {
		return nil
	}
	return data
}

// describeByLog returns the jobs of messages of the queue, without those that have ended meanwhile.
func (q *Queue) describeByLog(messages ...*msg.Message) (list []*found, _ error) {
	standings := make([]groupstate.Standing, len(messages))
	err := q.replica.Inspect(func(m *groupstate.Machine) {
		for i, x := range messages {
			standings[i] = m.StandingOf(q.Consumer, x.Subject, x.Seq)
		}
	})
	for i, m := range messages {
		if standings[i].State != "" && !q.isNote(m.Subject) {
			list = append(list, q.describeOne(m, standings[i]))
		}
	}
	return list, err
}

// describe is describeByLog with what the consumer's runner knows, if that is on this node.
func (q *Queue) describe(ctx context.Context, messages ...*msg.Message) ([]*found, error) {
	list, err := q.describeByLog(messages...)
	var pending []uint64
	for _, f := range list {
		if f.State == api.JobRunning && f.standing.Consumer == q.consumerID {
			pending = append(pending, f.Seq)
		}
	}
	// Only the runner knows the workers, and the failures of a consumer without options for jobs.
	whereabouts := q.replica.Whereabouts(ctx, q.Consumer, pending)
	for _, f := range list {
		switch w := whereabouts[f.Seq]; {
		case w.State == api.PendingInFlight:
			f.Worker = w.Client
		case w.State == api.PendingRetry && w.Due != nil:
			f.State = api.JobRetrying
			f.Due = *w.Due
		case w.State == api.PendingDue:
			f.State = api.JobRetrying
		}
	}
	return list, err
}

func (q *Queue) describeOne(m *msg.Message, s groupstate.Standing) *found {
	f := &found{message: m, standing: s}
	f.Job, f.ref = q.newJob(m, jobSubject(m), m.Seq)
	f.State = s.State
	f.Due = timeOf(s.Due)
	f.Attempts = s.Attempts
	for _, a := range s.Failures {
		f.Failures = append(f.Failures, api.Attempt{Delivery: a.Delivery, Time: timeOf(a.Time), Client: a.Client, Ended: a.Ended})
		f.Reason = api.WorkersReason(a.Ended)
		_, f.Stack = api.CutStack(a.Ended)
	}
	if s.State == api.JobDelayed && strings.HasPrefix(m.Subject, q.flowPrefix(parkedParents)+".") {
		f.State = api.JobWaitingForChildren
		f.Due = time.Time{}
		return f
	}
	if s.State == api.JobDelayed {
		f.Schedule = headerOf(m.Header, headerSchedule)
		f.ScheduleSubject = m.Subject
	}
	if s.State == api.JobDelayed && repeats(m) {
		q.describeRepeat(f)
	}
	return f
}

func (q *Queue) describeRepeat(f *found) {
	header := f.message.Header
	_, name, _ := split(f.message.Subject, q.Layout.Later)
	f.Repeat = &api.RepeatTimes{
		Name: textOf(name), Cron: headerOf(header, headerSchedule), Zone: headerOf(header, stream.ScheduleZoneHeader),
		SkipUnfinished: headerOf(header, headerSkip) != "",
		Start:          timeIn(header, stream.ScheduleStartHeader), End: timeIn(header, stream.ScheduleEndHeader),
	}
	if interval, ok := strings.CutPrefix(f.Repeat.Cron, "@every "); ok {
		every, _ := time.ParseDuration(interval) // the stream has accepted it
		f.Repeat.Cron, f.Repeat.Every = "", every.Milliseconds()
	}
	// The stream plans the first run in a time zone a moment after it has stored the repeat.
	zone, err := time.LoadLocation(f.Repeat.Zone)
	if z := stream.RepeatOf(header, f.Time); f.Due.IsZero() && z != nil && err == nil {
		f.Due = timeOf(z.Next(f.Time, zone).Due)
	}
	if !f.Repeat.End.IsZero() && f.Due.After(f.Repeat.End) {
		f.Due = time.Time{}
	}
}

// pageBytes is the most that an answer takes, unless it has a single part of a job. It passes links
// with the usual max_payload.
const pageBytes = 256 << 10

func (s *Service) room() int { return min(pageBytes, s.MaxPayload()/2) }

// parts are the fields of a job that can be too large for an answer, in the order in which they are
// left out. Each fits into an answer of its own, because it has arrived in a longer request.
var parts = []struct {
	name string
	move func(to, from *api.Job)
}{
	{"data", func(to, from *api.Job) { to.Data, from.Data = from.Data, nil }},
	{"output", func(to, from *api.Job) { to.Output, from.Output = from.Output, nil }},
	{"progress", func(to, from *api.Job) { to.Progress, from.Progress = from.Progress, nil }},
	{"children", func(to, from *api.Job) { to.Children, from.Children = from.Children, nil }},
	{"headers", func(to, from *api.Job) { to.Headers, from.Headers = from.Headers, nil }},
	{"failures", func(to, from *api.Job) { to.Failures, from.Failures = from.Failures, nil }},
}

// fit leaves parts of a job out until it has at most room bytes, and returns its size.
func fit(job *api.Job, room int) int {
	size := len(encode(job))
	for _, part := range parts {
		if size <= room {
			break
		}
		var left api.Job
		part.move(&left, job)
		if text := encode(&left); !bytes.Equal(text, []byte("{}")) {
			job.Omitted = append(job.Omitted, part.name)
			size -= len(text) - len(part.name) - len(`"omitted":[""],`)
		}
	}
	return size
}

// partOf returns a job with only one of its parts.
func partOf(job *api.Job, name string) (*api.Job, error) {
	for _, part := range parts {
		if part.name == name {
			only := new(api.Job)
			part.move(only, job)
			return only, nil
		}
	}
	return nil, invalid("a job has no part %.40q", name)
}
