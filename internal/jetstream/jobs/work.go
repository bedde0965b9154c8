package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strconv"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// Open answers USE.OPEN.
func Open(_ context.Context, q *Queue) (*api.JobResponse, error) {
	if err := q.needsConsumer(); err != nil {
		return nil, err
	}
	stream := q.replica.AppliedConfig()
	return &api.JobResponse{Queue: q.info(&stream)}, nil
}

// misfitAge is how long a job must last if it is to wait a day for a newer worker, and be retried
// after that.
const misfitAge = 48 * time.Hour

func (q *Queue) info(cfg *api.StreamConfig) *api.QueueInfo {
	c := q.config
	info := &api.QueueInfo{
		Attempts: max(c.MaxDeliver, 0), AckWait: c.AckWait.Milliseconds(), MaxBatch: c.MaxRequestBatch, Track: q.tracksAll(),
		TellsCancels: !q.isMarked(api.CancelsField), Warnings: q.filterWarnings(),
	}
	if o := q.options; o.HasJobs() {
		info.PutsOff = true
		info.PerWorker = o.WorkerInFlight
		info.Ordered = o.InOrder()
		info.HasRate = o.Rate.Interval > 0 || o.TenantRate.Interval > 0
		// Without retries, a job that is put off counts for max_ack_pending. With an order, the
		// jobs of its key wait for it, which only an ordered queue promises.
		lasts := cfg.MaxAge == 0 || cfg.MaxAge >= misfitAge
		info.WaitsAside = o.Retries() && lasts && (!o.InOrder() || q.isOrdered())
		info.PausesRetries = o.Retries() && o.RetryAfter[len(o.RetryAfter)-1] > 0
	}
	return info
}

// filterWarnings names the filters that match a kind, but not its jobs with a key or an id.
func (q *Queue) filterWarnings() (warnings []string) {
	filters := q.config.Filters()
	for _, filter := range filters {
		hasKeys := false
		for _, other := range filters {
			hasKeys = hasKeys || subject.Subset(filter+".*", other)
		}
		if subject.Subset(filter, q.Layout.Jobs+".*.*") && !hasKeys {
			warnings = append(warnings, fmt.Sprintf(
				"the consumer %s gets no jobs with a key or an id from its filter %s: add the filter %[2]s.*", q.Consumer, filter))
		}
	}
	return warnings
}

// readWork decodes a request that only a worker may send.
func (q *Queue) readWork() (*api.JobRequest, error) {
	req, err := q.read()
	return req, cmp.Or(err, q.needs(api.WorkField, api.NextPrefix+q.Stream+"."+q.Consumer))
}

// mayWriteRecords checks the right to the records of a job's tenant and kind.
func (q *Queue) mayWriteRecords(r ref) error {
	names := r.tenant + "." + r.kind
	if api.NamesInRef(q.request.Body) == names && !q.isMarked(api.WriteNamedRecordsField) {
		return nil
	}
	return q.needs(api.WriteRecordsField, q.Layout.Tracked+"."+names+".>")
}

// End answers USE.END. It acknowledges the job, and stores its result and its record, or does none
// of that. Nothing has changed if a cancel or another attempt has ended the job first.
func End(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.readWork()
	if err = cmp.Or(err, checkRequestID(req.ID)); err != nil {
		return nil, err
	}
	if q.config.AckPolicy != api.AckExplicit {
		return nil, invalid("the consumer %s does not have ack policy explicit", q.Consumer)
	}
	id := "end " + req.ID
	w := wanted{Ref: req.Ref, Seq: req.Seq, IsDue: true}
	isCurrent := false
	o, err := q.insist(ctx, func(ctx context.Context) (outcome, error) {
		f, err := q.findDelivered(w)
		switch {
		case err != nil:
			return outcome{}, err
		case f == nil && !isCurrent: // another replica may have delivered it before this one has it
			isCurrent = true
			return outcome{}, cmp.Or(q.committed(ctx), errMoved)
		case f == nil:
			return q.decide(ctx, id, outcome{}, nil)
		case f.Attempts == 0: // its delivery is on the way to the log
			return outcome{}, errMoved
		}
		change := &groupstate.ChangeJob{Consumer: q.consumerID, Seq: f.Seq, End: groupstate.Acknowledged}
		result, err := q.resultOf(ctx, req)
		if err != nil {
			return outcome{}, err
		}
		lost, err := q.addRecords(change, f, req)
		if err != nil {
			return outcome{}, err
		}
		o := outcome{Changed: 1, Lost: lost}
		if result != nil && result.to.group != q.replica.GroupID() {
			change.Request = id
			change.Outcome = base.JSON(o)
			return o, q.endByPublish(ctx, f, result, change)
		}
		if result != nil {
			change.Next = &result.NewJob
		}
		return q.decide(ctx, id, o, change)
	})
	return &api.JobResponse{Changed: o.Changed, Lost: o.Lost}, err
}

// findDelivered returns a job that the queue's consumer may still finish, or nil. It does not ask
// the runner, because every tracked job passes here.
func (q *Queue) findDelivered(w wanted) (f *found, err error) {
	if !w.parse() {
		return nil, nil
	}
	if f, err = q.findStored(q.Context, &w, q.describeByLog); f == nil {
		return nil, err
	}
	if f.standing.Consumer != q.consumerID || f.State == api.JobGivenUp {
		return nil, nil
	}
	return f, nil
}

// addRecords adds the note and the record of a job to the change that ends it. A record that has no
// place must not make the job run again, so lost then says why.
func (q *Queue) addRecords(change *groupstate.ChangeJob, f *found, req *api.JobRequest) (lost string, err error) {
	if err := q.endInFlow(change, f, note{State: api.JobDone, Output: req.Output}); err != nil {
		return "", err
	}
	if !f.Tracked {
		return "", nil
	}
	if err := q.mayWriteRecords(f.ref); err != nil {
		return "", err
	}
	if lost, err = q.checkOutbox(); lost != "" || err != nil {
		return lost, err
	}
	end := q.recordOf(f.Job, f.ref, record{State: api.JobDone, Progress: req.Progress, Output: req.Output})
	if cfg := q.configOf(q.records()); cfg.MaxBytes > 0 && int64(end.Size()) > cfg.MaxBytes {
		return fmt.Sprintf("it is larger than the %d bytes of the stream %s", cfg.MaxBytes, cfg.Name), nil
	}
	change.Send = append(change.Send, end)
	return "", nil
}

// checkOutbox returns why a record cannot be kept, or an error if there will soon be room for it.
func (q *Queue) checkOutbox() (lost string, _ error) {
	to := q.records()
	if to.group == 0 {
		return fmt.Sprintf("no stream has the subjects %s.>", q.Layout.Tracked), nil
	}
	stuck, busy := q.outboxRoom(recordLane, to)
	if stuck != nil {
		return stuck.Error(), nil
	}
	return "", busy
}

// Progress answers USE.PROGRESS. The queue's log does not decide about it, so a value can be lost.
func Progress(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.readWork()
	r, ok := parseRef(req.Ref)
	if err = cmp.Or(err, q.mayWriteRecords(r)); err != nil {
		return nil, err
	}
	if !ok || !r.hasNames() || r.suffix() == "" || !json.Valid(req.Progress) {
		return nil, invalid("progress needs a value and the ref of one job, not %s", strconv.Quote(req.Ref[:min(len(req.Ref), 100)]))
	}
	entry := &groupstate.Outgoing{Pub: stream.Pub{
		Subject: r.recordSubject(q.Layout.Tracked, recordProgress), Data: encode(record{Ref: req.Ref, Seq: req.Seq, Progress: req.Progress}),
	}}
	refused, err := q.errands.keepRecords.ask(ctx, q.Service, q.records().group, []*groupstate.Outgoing{entry})
	if len(refused) > 0 && refused[0] != nil {
		err = refused[0]
	}
	return new(api.JobResponse), err
}

// Alive answers USE.ALIVE with those of a worker's jobs that the queue no longer has.
func Alive(_ context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.readWork()
	if err != nil {
		return nil, err
	}
	const most = 10_000
	if len(req.Seqs) > most {
		return nil, invalid("a request has at most %d sequences", most)
	}
	answer := new(api.JobResponse)
	store := q.replica.Store().Reader()
	last := store.State().LastSeq
	for _, seq := range req.Seqs {
		has, err := store.Has(seq)
		if err != nil {
			return nil, err
		}
		if !has && seq <= last {
			answer.Gone = append(answer.Gone, seq)
		}
	}
	return answer, nil
}
