package jobs

import (
	"context"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
)

// Get answers READ.GET. The answer has no job if the queue knows none.
func Get(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, err := q.read()
	if err != nil {
		return nil, err
	}
	job, err := q.getWithChildren(ctx, req)
	if job != nil && err == nil && lacksNote(job.Children) {
		job, err = q.getWithChildren(ctx, req)
	}
	switch {
	case job == nil || err != nil:
	case req.Part != "":
		job, err = partOf(job, req.Part)
	default:
		fit(job, q.room())
	}
	return &api.JobResponse{Job: job}, err
}

// getWithChildren is get, with the children of a parent unless the request is for another part.
func (q *Queue) getWithChildren(ctx context.Context, req *api.JobRequest) (*api.Job, error) {
	job, err := q.get(ctx, wanted{Ref: req.Ref, Seq: req.Seq})
	wantsChildren := req.Part == "" || req.Part == "children"
	isParent := job != nil && job.NumChildren > 0
	if isParent && wantsChildren && err == nil {
		job.Children, err = q.describeChildren(ctx, job)
	}
	return job, err
}

// get returns a job with its progress for a user who may read it, or nil.
func (q *Queue) get(ctx context.Context, w wanted) (*api.Job, error) {
	if err := q.may(api.GetMessage, q.Stream); err != nil {
		return nil, err
	}
	if err := q.current(ctx); err != nil {
		return nil, err
	}
	f, err := q.find(ctx, w)
	if f == nil {
		return nil, err
	}
	if err := q.mayRead(f.Job); err != nil {
		return nil, err
	}
	return f.Job, q.addProgress(ctx, f.Job)
}

// mayRead checks the right to read the stream that has a dead or ended job.
func (q *Queue) mayRead(job *api.Job) error {
	if job.State == api.JobDone || job.State == api.JobCancelled {
		return q.mayReadRecords()
	}
	return q.may(api.GetMessage, job.Stream)
}

// find returns a job wherever it is, or nil. The replica must be current. A job is stored in its
// next place before it leaves the last, so this order misses none: the second look into the queue
// finds a dead job that was retried meanwhile, and a job that has ended stays so. The result has
// only its Job unless it is in the queue.
func (q *Queue) find(ctx context.Context, w wanted) (*found, error) {
	if !w.parse() {
		return nil, nil
	}
	f, err := q.findInQueue(ctx, &w)
	if f != nil || err != nil {
		return f, err
	}
	dead, err := q.findDead(ctx, w)
	if err != nil {
		return nil, err
	}
	if dead == nil && !q.replica.Ready() { // a leader has applied whatever has left the dead letters
		err = q.committed(ctx)
	}
	if dead == nil && err == nil {
		f, err = q.findInQueue(ctx, &w)
	}
	if f != nil || err != nil {
		return f, err
	}
	ended, err := q.findEnded(ctx, w)
	switch {
	case err != nil:
		return nil, err
	case ended != nil && (dead == nil || ended.Seq > dead.Seq): // jobs may share a key or an id
		return &found{Job: ended}, nil
	case dead != nil:
		return &found{Job: dead}, nil
	}
	return nil, nil
}

// findInQueue returns an unfinished job, or nil. w must be parsed.
func (q *Queue) findInQueue(ctx context.Context, w *wanted) (*found, error) {
	return q.findStored(ctx, w, func(m ...*msg.Message) ([]*found, error) { return q.describe(ctx, m...) })
}

func (q *Queue) findStored(ctx context.Context, w *wanted, describe func(...*msg.Message) ([]*found, error)) (*found, error) {
	store := q.replica.Store().Reader()
	look := func(m *msg.Message, ok bool, err error) (*found, error) {
		isWanted := ok && err == nil && w.is(q.refOf(jobSubject(m), m.Header, m.Seq), m.Seq)
		if !isWanted || (repeats(m) && w.Ref != "" && w.ref.seq == 0) {
			return nil, err
		}
		list, err := describe(m)
		if len(list) == 0 {
			return nil, err
		}
		return list[0], err
	}
	m := new(msg.Message)
	if seq := w.exactSeq(); seq != 0 {
		ok, err := store.Load(seq, m, nil)
		return look(m, ok, err)
	}
	// A job moves from later to now, so this order cannot miss it.
	ok, err := store.LoadLast(w.ref.laterSubject(q.Layout.Later), m, nil)
	f, err := look(m, ok, err)
	mayBeParked := w.ref.key == "" && !w.IsDue
	if f == nil && err == nil && mayBeParked {
		ok, err = store.LoadLast(w.ref.subject(q.flowPrefix(parkedParents)), m, nil)
		f, err = look(m, ok, err)
	}
	filter := subject.NewFilter(w.ref.subject(q.Layout.Jobs))
	for from := uint64(1); f == nil && err == nil && ctx.Err() == nil; from = m.Seq + 1 {
		if ok, err = store.Next(from, filter, m, nil); !ok {
			return nil, err
		}
		f, err = look(m, ok, err)
	}
	if f == nil && err == nil {
		err = ctx.Err()
	}
	return f, err
}
