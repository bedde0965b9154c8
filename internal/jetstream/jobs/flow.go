package jobs

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// flow is a request that adds a tree of jobs. One entry in the log of the root's queue decides it.
type flow struct {
	*Queue
	id     string
	jobs   []api.PlacedJob
	drafts []draft
	refs   []ref
	// shares has the root's queue first.
	shares []*share
}

// share is what one queue gets of a flow.
type share struct {
	*builder
	parked, leaves []stream.Pub
}

// Flow answers USE.FLOW.
func Flow(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	f := &flow{Queue: q}
	if err := f.read(); err != nil {
		return nil, err
	}
	at, err := now(q.replica)
	if err != nil {
		return nil, err
	}
	command := &groupstate.AddJobs{Time: at.UnixNano(), Request: "flow " + f.id}
	// The log may know the request although it is refused now, as when its own jobs have taken the
	// room.
	var refusal error
	command.Body, refusal = f.plan(ctx)
	if refusal != nil && isPassing(refusal) {
		return nil, refusal
	}
	d, err := decisionOf(q.replica.Propose(ctx, command))
	if err != nil {
		return nil, err
	}
	switch stored := groupstate.DecodeAdded(d.Outcome); {
	case len(stored) == 0:
		return nil, errOr(refusal, invalid("an earlier try of this request was refused"))
	case stored[0].Err != nil:
		q.replica.CountRefusal(stored[0].Err)
		return nil, stored[0].Err
	case stored[0].Duplicate:
		return &api.JobResponse{Added: []api.AddedJob{{Ref: f.refs[0].String(), Duplicate: true}}}, nil
	}
	f.awaitArrival(ctx)
	return &api.JobResponse{Added: f.describe()}, nil
}

func (f *flow) read() error {
	var req api.FlowRequest
	// The rights were checked for a body that is one document.
	if err := cmp.Or(decodeWhole(f.request.Body, &req), checkRequestID(req.ID), f.needsConsumer()); err != nil {
		return err
	}
	f.id = req.ID
	f.jobs = req.Flatten(f.Layout.Name)
	switch {
	case f.names != declaredNames(f.Stream) || !f.isDeclared():
		return invalid("a flow needs declared queues")
	case f.jobs == nil:
		return invalid("a flow has from 1 to %d jobs, and each is an object", api.MaxFlow)
	case f.jobs[0].Place.Queue != f.Layout.Name || f.jobs[0].Optional:
		return invalid("the root of a flow belongs to the queue that adds it, and is not optional")
	}
	for i, j := range f.jobs {
		if err := cmp.Or(f.mayAdd(j.Place), checkInFlow(j)); err != nil {
			return err
		}
		d := draft{tenant: j.Place.Tenant, kind: j.Place.Kind, randomID: f.id + strconv.Itoa(i), JobOptions: j.JobOptions, data: j.Data, isInFlow: true}
		d.Track = true
		f.refs = append(f.refs, f.refOfDraft(&d))
		f.drafts = append(f.drafts, d)
	}
	return nil
}

func checkInFlow(j api.PlacedJob) error {
	isDelayed := j.Delay != 0 || !j.At.IsZero()
	switch {
	case len(j.Data) == 0:
		return invalid("each job of a flow needs data")
	case j.Key != "" || j.Replace || (j.ID != "" && j.Parent >= 0):
		return invalid("the jobs of a flow have no keys, and only its root can have an idempotency key")
	case isDelayed && len(j.Children) > 0:
		return invalid("a parent runs when its children have ended, so it has no delay or time")
	}
	return nil
}

// plan returns the body of the command.
func (f *flow) plan(ctx context.Context) ([]byte, error) {
	root, err := f.divide(ctx)
	if err != nil {
		return nil, err
	}
	own, others := f.shares[0], f.shares[1:]
	root.With = own.parked
	for _, s := range others {
		if err := f.checkRoomOf(s); err != nil {
			return nil, err
		}
		root.Send = s.appendOutgoing(root.Send, groupstate.Parked, f.id, s.parked)
	}
	// No job may end before the place for its note has arrived.
	if len(root.Send) == 0 {
		root.With = append(root.With, own.leaves...)
	} else {
		root.Send = own.appendOutgoing(root.Send, groupstate.Job, f.id, own.leaves)
	}
	for _, s := range others {
		root.Send = s.appendOutgoing(root.Send, groupstate.Job, f.id, s.leaves)
	}
	body := groupstate.AppendJob(nil, &root)
	return body, errOr(nil, f.checkRoom(len(body)))
}

// divide gives each queue its share, and returns the root.
func (f *flow) divide(ctx context.Context) (root groupstate.NewJob, _ error) {
	shareOf := make([]*share, len(f.jobs))
	nextChild := 1
	for i, j := range f.jobs {
		s, err := f.shareOf(ctx, j.Place.Queue)
		if err != nil {
			return root, err
		}
		shareOf[i] = s
		job, _, err := s.build(&f.drafts[i])
		if err != nil {
			return root, err
		}
		if j.Parent >= 0 {
			home := shareOf[j.Parent]
			link := home.Stream + " " + f.refs[j.Parent].String()
			job.Header = wire.AppendHeader(job.Header, headerParent, link)
			home.parked = append(home.parked, home.slot(link, f.refs[j.Parent], f.refs[i].id, note{
				Stream: s.Stream, Ref: f.refs[i].String(), Optional: j.Optional, Origin: f.Stream,
			}))
		}
		if n := len(j.Children); n > 0 {
			s.parkParent(&job, f.refs[i], family{flow: f.id, first: nextChild, size: n})
			nextChild += n
		}
		switch {
		case i == 0:
			root = job
		case len(j.Children) > 0:
			s.parked = append(s.parked, job.Pub)
		default:
			s.leaves = append(s.leaves, job.Pub)
		}
	}
	return root, nil
}

func (f *flow) shareOf(ctx context.Context, queue string) (*share, error) {
	if i := slices.IndexFunc(f.shares, func(s *share) bool { return s.Layout.Name == queue }); i >= 0 {
		return f.shares[i], nil
	}
	b, err := f.builderFor(ctx, queue)
	if err != nil {
		return nil, err
	}
	f.shares = append(f.shares, &share{builder: b})
	return f.shares[len(f.shares)-1], nil
}

// checkRoomOf refuses a flow for which another queue has no room now. Once the flow is decided, its
// jobs enter that queue also beyond its limits, because its parents could otherwise fill it for
// good.
func (f *flow) checkRoomOf(s *share) error {
	to := f.declared(s.Stream)
	stuck, busy := f.outboxRoom(jobLane, to)
	if stuck != nil {
		return invalid("the jobs of earlier flows cannot be stored: %v", stuck)
	}
	if busy != nil {
		return busy
	}
	msgs, size := s.state.Msgs, s.state.Bytes
	for _, p := range slices.Concat(s.parked, s.leaves) {
		if err := f.checkSize(to, &p); err != nil {
			return err
		}
		msgs++
		size += uint64(len(p.Subject) + len(p.Header) + len(p.Data))
	}
	hasTooMany := s.stream.MaxMsgs > 0 && msgs > uint64(s.stream.MaxMsgs)
	isTooLarge := s.stream.MaxBytes > 0 && size > uint64(s.stream.MaxBytes)
	if hasTooMany || isTooLarge {
		return apierr.JSStreamStoreFailedF("the queue " + strconv.Quote(textOf(s.Layout.Name)) + " is full, so run its jobs or raise its limit")
	}
	return nil
}

// checkSize refuses a job that its stream would never take.
func (q *Queue) checkSize(to target, job *stream.Pub) error {
	switch cfg := q.configOf(to); {
	case cfg.Sealed:
		return apierr.JSStreamSealedErr
	case cfg.MaxMsgSize >= 0 && len(job.Header)+len(job.Data) > int(cfg.MaxMsgSize):
		return apierr.JSStreamMessageExceedsMaximumErr
	}
	return nil
}

// appendOutgoing adds the entry that brings messages of a flow to the builder's queue, all at once.
func (b *builder) appendOutgoing(list []groupstate.Outgoing, kind groupstate.OutgoingKind, flow string, pubs []stream.Pub) []groupstate.Outgoing {
	if len(pubs) == 0 {
		return list
	}
	job := &groupstate.NewJob{Pub: pubs[0], With: pubs[1:], Admitted: true}
	return append(list, groupstate.Outgoing{Kind: kind, Time: b.now.UnixNano(), Pub: stream.Pub{
		Subject: b.Layout.Jobs + ".t.k", // it only names the queue
		Header:  []byte(flow), Data: groupstate.AppendJob(nil, job),
	}})
}

// awaitArrival waits a moment for the jobs that go to other queues, so that their refs find them.
func (f *flow) awaitArrival(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	isOwn := func(o *groupstate.Outgoing) bool { return jobLane.has(o) && string(o.Header) == f.id }
	for pause := time.Millisecond; len(f.shares) > 1 && len(f.outgoing(isOwn)) > 0; pause *= 2 {
		if !base.Sleep(f.Clock, pause, ctx.Done()) {
			return
		}
	}
}

// describe returns the refs as a tree. Children come after their parents in jobs.
func (f *flow) describe() []api.AddedJob {
	all := make([]api.AddedJob, len(f.jobs))
	nextChild := 1
	for i, j := range f.jobs {
		all[i] = api.AddedJob{Ref: f.refs[i].String(), Children: all[nextChild : nextChild+len(j.Children)]}
		nextChild += len(j.Children)
	}
	return all[:1]
}
