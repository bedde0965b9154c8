package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"strings"
	"time"
)

// State says where a job is.
type State string

// These are the states of a job.
const (
	Waiting   State = "waiting"   // was not delivered yet
	Delayed   State = "delayed"   // is not due yet
	Running   State = "running"   // is with a worker
	Retrying  State = "retrying"  // has failed or was put off, and will be delivered again
	GivenUp   State = "given_up"  // will not run again, and has no dead letter, or none yet
	Dead      State = "dead"      // has failed for good, and can be retried
	Done      State = "done"      // is tracked, and has succeeded
	Cancelled State = "cancelled" // is tracked, and was cancelled or removed
	// Ended is no state of its own. With it, List returns the jobs that are Done or Cancelled.
	Ended State = "ended"
)

// JobInfo describes a job.
type JobInfo struct {
	Ref      string          `json:"ref"`
	State    State           `json:"state"`
	Tenant   string          `json:"tenant"`
	Kind     string          `json:"kind"`
	Key      string          `json:"key"`
	ID       string          `json:"id"`
	Seq      uint64          `json:"seq"`                // its last number in the queue
	Data     json.RawMessage `json:"data,omitempty"`     // nil if it is not JSON, or has ended with over 64 KiB
	Priority string          `json:"priority,omitempty"` // empty once it is done or cancelled
	Headers  Headers         `json:"headers"`            // empty once it is done or cancelled
	Attempts int             `json:"attempts"`           // how many have begun
	Reason   string          `json:"reason,omitempty"`   // of its last failure
	Time     time.Time       `json:"time"`               // when it was stored in the queue, or has left it
	Due      time.Time       `json:"due,omitzero"`       // when a delayed or retrying job is due
	Tracked  bool            `json:"tracked"`            // it has progress and output
	Progress json.RawMessage `json:"progress,omitempty"` // the last value of SetProgress
	Output   json.RawMessage `json:"output,omitempty"`   // the value of SetOutput
}

// found is a job with the place of its message.
type found struct {
	JobInfo
	ref    ref
	stream string
	at     uint64
}

func (q *Queue) refOfStored(m *storedMessage) ref {
	return q.refOf(m.jobSubject(), m.header, m.Seq)
}

// jobSubject returns the subject that a job has, or will have when it is due.
func (m *storedMessage) jobSubject() string {
	if m.header.Get(headerSchedule) != "" {
		return m.header.Get(headerTarget)
	}
	return m.Subject
}

// describe returns the job of a message in the queue, as if it had not been delivered.
func (q *Queue) describe(m *storedMessage) *found {
	f := q.newFound(m, m.jobSubject(), m.Seq)
	f.stream, f.State = q.config.Stream, Waiting
	if m.header.Get(headerSchedule) != "" {
		f.State, f.Due = Delayed, m.NextRun
	}
	return f
}

func (q *Queue) newFound(m *storedMessage, subject string, seq uint64) *found {
	r := q.refOf(subject, m.header, seq)
	f := &found{ref: r, at: m.Seq, JobInfo: JobInfo{
		Ref: r.String(), ID: textOf(r.id), Seq: seq, Data: jsonOrNil(m.Data), Headers: usersHeaders(m.header),
		Priority: m.header.Get(headerPriority), Time: m.Time, Tracked: isTracked(m.header, r),
	}}
	f.Tenant, f.Kind, f.Key = q.namesOf(subject, r)
	return f
}

func (p pendingJob) state() State {
	switch p.State {
	case "in_flight":
		return Running
	case "given_up":
		return GivenUp
	}
	return Retrying
}

// setPending adds what the consumer knows of a job that it has delivered.
func (f *found) setPending(p pendingJob) {
	f.State, f.Attempts = p.state(), p.Deliveries
	if f.State == Retrying {
		f.Due = p.Due
	}
	if len(p.Attempts) > 0 {
		ended := p.Attempts[len(p.Attempts)-1].Ended
		_, reason, _ := strings.Cut(ended, ": ")
		f.Reason = cmp.Or(reason, ended)
	}
}

// readDead returns the job of a dead letter, or nil if the letter has left.
func (q *Queue) readDead(ctx context.Context, stream string, l letter) (*found, error) {
	m, err := q.read(ctx, stream, fields{"seq": l.Seq})
	if m == nil {
		return nil, err
	}
	f := q.newFound(m, l.Subject, l.StreamSeq)
	f.stream, f.State, f.Attempts, f.Reason = stream, Dead, l.Deliveries, l.Reason
	return f, nil
}

// describeEnded returns the job of the record of its end.
func describeEnded(stream string, m *storedMessage) (*found, error) {
	end, err := parseRecord(m)
	if err != nil {
		return nil, err
	}
	r, err := parseRef(end.Ref)
	if err != nil {
		return nil, err
	}
	return &found{ref: r, stream: stream, at: m.Seq, JobInfo: JobInfo{
		Ref: end.Ref, State: end.State, Tenant: textOf(r.tenant), Kind: textOf(r.kind), Key: textOf(r.key), ID: textOf(r.id),
		Seq: end.Seq, Data: end.Data, Headers: Headers{}, Attempts: end.Attempts, Time: m.Time,
		Tracked: true, Progress: end.Progress, Output: end.Output,
	}}, nil
}

// addProgress reads the progress of a tracked job that has begun and has no record of its end.
func (q *Queue) addProgress(ctx context.Context, f *found) error {
	if !f.Tracked || f.Attempts == 0 || f.State == Done || f.State == Cancelled {
		return nil
	}
	m, _, err := q.readRecord(ctx, f.ref, recordProgress)
	if m == nil {
		return err
	}
	progress, err := parseRecord(m)
	if progress.Seq == f.Seq { // and not of an earlier job with this ref
		f.Progress = progress.Progress
	}
	return err
}
