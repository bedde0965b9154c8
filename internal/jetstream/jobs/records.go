package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"math"
	"slices"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
	"weir/internal/store/msgstore"
)

// A tracked job has up to two records, whose subjects end with these tokens. While it is in the
// queue or dead, the queue has its state.
const (
	recordProgress = "progress"
	recordEnd      = "end"
)

// record is the payload of either.
type record struct {
	Ref      string          `json:"ref"`
	Seq      uint64          `json:"seq"` // of the job in its queue
	State    api.JobState    `json:"state,omitempty"`
	Attempts int             `json:"attempts,omitempty"`
	Added    time.Time       `json:"added,omitzero"`
	Data     json.RawMessage `json:"data,omitempty"`
	Progress json.RawMessage `json:"progress,omitempty"`
	Output   json.RawMessage `json:"output,omitempty"`
}

// maxRecordedData leaves most of a message to the output.
const maxRecordedData = 64 << 10

// recordOf returns the entry of the outbox for the end of a job.
func (q *Queue) recordOf(job *api.Job, r ref, end record) groupstate.Outgoing {
	end.Ref = job.Ref
	end.Seq = job.Seq
	end.Attempts = job.Attempts
	end.Added = job.Added
	// A mirror behind a link can copy only what fits into a message.
	fits := len(job.Data)+len(end.Output)+len(end.Progress)+4*maxSubject <= q.MaxPayload()
	if len(job.Data) <= maxRecordedData && fits {
		end.Data = job.Data
	}
	return groupstate.Outgoing{Kind: groupstate.Record, Job: job.Seq, Time: q.Clock.Now().UnixNano(), Pub: stream.Pub{
		Subject: r.recordSubject(q.Layout.Tracked, recordEnd), Header: wire.HeaderBlock(headerMsgID, router.NewID()), Data: encode(end),
	}}
}

// describeRecord returns the job of a record, or nil for another message.
func (n names) describeRecord(m *msg.Message) *api.Job {
	var x record
	if json.Unmarshal(m.Data, &x) != nil {
		return nil
	}
	r, ok := parseRef(x.Ref)
	if !ok {
		return nil
	}
	return &api.Job{
		Ref: x.Ref, State: x.State, Tenant: textOf(r.tenant), Kind: textOf(r.kind), Key: textOf(r.key), ID: textOf(r.id), Seq: x.Seq,
		Subject: r.subject(n.Layout.Jobs), Attempts: x.Attempts, Time: timeOf(m.Time), Tracked: true, StreamSeq: m.Seq,
		Added: x.Added, Data: x.Data, Progress: x.Progress, Output: x.Output,
	}
}

func (q *Queue) mayReadRecords() error {
	name := q.records().name
	return cmp.Or(q.needs(api.ReadRecordsField, api.Prefix+api.GetMessage+"."+name), q.may(api.GetMessage, name))
}

// findEnded returns the job of the last record of an end, or nil. The record may still be in the
// outbox, where an order to forget it may be, too. Its StreamSeq is 0 then.
func (q *Queue) findEnded(ctx context.Context, w wanted) (job *api.Job, _ error) {
	records := q.records()
	if !w.ref.hasNames() {
		return nil, nil
	}
	pattern := w.ref.recordSubject(q.Layout.Tracked, recordEnd)
	outgoing := q.outgoing(func(o *groupstate.Outgoing) bool {
		return recordLane.has(o) && subject.Match(o.Subject, pattern)
	})
	for _, o := range outgoing {
		if o.Kind == groupstate.Record {
			job = q.describeRecord(&msg.Message{Time: o.Time, Data: o.Data})
		}
	}
	if job == nil {
		stored, err := q.errands.readRecords.ask(ctx, q.Service, records.group, recordQuery{names: q.names, Last: []string{pattern}})
		if err != nil || len(stored.Jobs) == 0 || stored.Jobs[0] == nil {
			return nil, err
		}
		job = stored.Jobs[0]
	}
	r, _ := parseRef(job.Ref) // describeRecord has checked it
	isForgotten := slices.ContainsFunc(outgoing, func(o *groupstate.Outgoing) bool {
		return o.Kind == groupstate.Forget && o.Job > job.Seq && o.Subject == r.recordSubject(q.Layout.Tracked, recordEnd)
	})
	if isForgotten || !w.is(r, job.Seq) {
		return nil, nil
	}
	job.Stream = cmp.Or(records.name, q.Stream)
	return job, nil
}

// addProgress reads the progress of the tracked jobs that have begun and are not done.
func (q *Queue) addProgress(ctx context.Context, jobs ...*api.Job) error {
	var lacking []*api.Job
	query := recordQuery{names: q.names}
	for _, job := range jobs {
		r, ok := parseRef(job.Ref)
		mayHaveProgress := job.Tracked && job.Attempts > 0 && job.State != api.JobDone
		if ok && mayHaveProgress && job.Progress == nil {
			lacking = append(lacking, job)
			query.Last = append(query.Last, r.recordSubject(q.Layout.Tracked, recordProgress))
		}
	}
	if len(lacking) == 0 || q.mayReadRecords() != nil {
		return nil
	}
	for len(lacking) > 0 {
		stored, err := q.errands.readRecords.ask(ctx, q.Service, q.records().group, query)
		if err != nil || len(stored.Jobs) == 0 {
			return err
		}
		for i, progress := range stored.Jobs {
			if progress != nil && (progress.Seq == lacking[i].Seq || progress.Seq == 0) { // and not of an earlier job with this ref
				lacking[i].Progress = progress.Progress
			}
		}
		lacking = lacking[len(stored.Jobs):]
		query.Last = query.Last[len(stored.Jobs):]
	}
	return nil
}

// recordQuery asks for the last record of each of some patterns, of which a large answer has only
// the first. Without any, it asks for a page of the ends that a filter matches, or for their
// number.
type recordQuery struct {
	names
	Last   []string
	Filter string
	Count  bool
	span
}

func readRecords(ctx context.Context, st *replica.Stream, query recordQuery) (p page, err error) {
	if err := confirm(ctx, st); err != nil {
		return p, err
	}
	store := st.Store().Reader()
	switch {
	case len(query.Last) > 0:
		return query.readLast(store)
	case query.Count:
		p.Count, err = store.NumPending(0, subject.NewFilter(query.Filter))
		return p, err
	}
	filter := subject.NewFilter(query.Filter)
	for from := query.From; ; {
		m := new(msg.Message)
		if ok, err := store.Next(from, filter, m, nil); !ok || err != nil {
			return p, err
		}
		from = m.Seq + 1
		job := query.describeRecord(m)
		if job == nil {
			continue
		}
		job.Stream = st.Name()
		if !p.add(job, m.Seq, query.span) {
			return p, nil
		}
	}
}

func (query *recordQuery) readLast(store msgstore.Reader) (p page, _ error) {
	size := 0
	for _, pattern := range query.Last {
		m, err := lastMatching(store, pattern)
		if err != nil || size > pageBytes {
			return p, err
		}
		var job *api.Job
		if m != nil {
			job = query.describeRecord(m)
			size += len(m.Data)
		}
		p.Jobs = append(p.Jobs, job)
	}
	return p, nil
}

func lastMatching(store msgstore.Reader, pattern string) (*msg.Message, error) {
	m := new(msg.Message)
	var ok bool
	var err error
	if subject.HasWildcard(pattern) {
		var seq uint64
		if seq, ok, err = store.LastMatching(subject.NewFilter(pattern), math.MaxUint64); ok && err == nil {
			ok, err = store.Load(seq, m, nil)
		}
	} else {
		ok, err = store.LoadLast(pattern, m, nil)
	}
	if !ok || err != nil {
		return nil, err
	}
	return m, nil
}

// keepRecords stores and forgets records on the leader of their stream, and returns for each entry
// why the stream has refused it, or nil. Only the last entry of a subject counts.
func (s *Service) keepRecords(ctx context.Context, st *replica.Stream, entries []*groupstate.Outgoing) ([]*apierr.Error, error) {
	last := make(map[string]int, len(entries))
	for i, o := range entries {
		last[o.Subject] = i
	}
	var body []byte
	var stored []string
	var obsolete []uint64
	for i, o := range entries {
		switch {
		case last[o.Subject] != i:
		case o.Kind == groupstate.Record:
			body = groupstate.AppendJob(body, &groupstate.NewJob{Pub: o.Pub})
			stored = append(stored, o.Subject)
		default:
			m, err := lastMatching(st.Store().Reader(), o.Subject)
			if err != nil {
				return nil, err
			}
			var x record
			isOfAnother := m != nil && json.Unmarshal(m.Data, &x) == nil && x.Seq != o.Job
			// A delayed job gets a later sequence, and a queue that is created again begins anew.
			if isOfAnother && (x.Seq < o.Job || m.Time < o.Time) {
				obsolete = append(obsolete, m.Seq)
			}
		}
	}
	if len(obsolete) > 0 {
		if _, err := propose(ctx, st, &groupstate.ChangeJob{Delete: obsolete}); err != nil {
			return nil, err
		}
	}
	results, err := storeAll(ctx, st, body)
	if err != nil {
		return nil, err
	}
	refused := make([]*apierr.Error, len(entries))
	for i, p := range results {
		refused[last[stored[i]]] = p.Err
	}
	for i, o := range entries {
		refused[i] = refused[last[o.Subject]]
		if refused[i] == nil && o.Kind == groupstate.Record {
			s.tellSubscribers(st, o.Subject, o.Data)
		}
	}
	return refused, nil
}

// storeAll stores the messages in the body of an AddJobs.
func storeAll(ctx context.Context, st *replica.Stream, body []byte) ([]stream.Published, error) {
	if len(body) == 0 {
		return nil, nil
	}
	at, err := now(st)
	if err != nil {
		return nil, err
	}
	if refused := st.CheckSpace(len(body)); refused != nil {
		st.CountRefusal(refused)
		return nil, refused
	}
	d, err := decisionOf(st.Propose(ctx, &groupstate.AddJobs{Time: at.UnixNano(), Body: body}))
	results := groupstate.DecodeAdded(d.Outcome)
	for _, p := range results {
		if p.Err != nil {
			st.CountRefusal(p.Err)
		}
	}
	return results, err
}
