package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"weir/internal/jetstream/ackpublish"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// result is the result or the follow-up of a job, and its stream.
type result struct {
	groupstate.NewJob
	to         target
	isFollowUp bool
}

// resultOf returns the result of a USE.END, or nil if it has none.
func (q *Queue) resultOf(ctx context.Context, req *api.JobRequest) (*result, error) {
	literal := headerOf(q.request.Header, api.JobResultHeader)
	place := headerOf(q.request.Header, api.JobFollowUpHeader)
	switch {
	case literal != "" && place != "":
		return nil, invalid("a job has either a result or a follow-up")
	case literal != "":
		return q.resultOn(literal, req)
	case place != "":
		return q.followUpIn(ctx, place, req)
	}
	return nil, nil
}

func (q *Queue) resultOn(literal string, req *api.JobRequest) (*result, error) {
	isSubject := len(literal) <= maxSubject && subject.ValidLiteral(literal) && router.CommandOf(literal) == router.NoCommand
	if !isSubject || len(req.Result) == 0 {
		return nil, invalid("a result needs a value, and a subject without wildcards that is not the server's own")
	}
	if err := q.needs(api.ResultField, literal); err != nil {
		return nil, err
	}
	header := wire.HeaderBlock(headerMsgID, req.ID)
	if subject.Match(literal, "queue.*.jobs.>") { // or the follow-up would come last
		header = wire.AppendHeader(header, headerPriority, normalPriority)
	}
	if q.tracksAll() && subject.Match(literal, q.Layout.Jobs+".>") {
		header = wire.AppendHeader(header, headerTrack, "true")
	}
	to := q.taking(literal)
	if to.group == 0 {
		return nil, invalid("no stream has the subject %s: create the stream, or add that to its subjects", literal)
	}
	return &result{NewJob: groupstate.NewJob{Pub: stream.Pub{Subject: literal, Header: header, Data: req.Result}}, to: to}, nil
}

// followUpIn builds a job with options, in the same way as any other.
func (q *Queue) followUpIn(ctx context.Context, text string, req *api.JobRequest) (*result, error) {
	place, _ := api.ParseJobPlace(text) // mayAdd refuses a bad one
	if err := q.mayAdd(place); err != nil {
		return nil, err
	}
	if len(req.Result) == 0 {
		return nil, invalid("a follow-up needs data")
	}
	b, err := q.builderFor(ctx, place.Queue)
	if err != nil {
		return nil, err
	}
	job, _, err := b.build(&draft{tenant: place.Tenant, kind: place.Kind, randomID: req.ID, JobOptions: *cmp.Or(req.FollowUp, new(api.JobOptions)), data: req.Result})
	to := target{group: q.replica.GroupID(), name: q.Stream}
	if b.Stream != q.Stream {
		to = q.declared(b.Stream)
	}
	return &result{NewJob: job, to: to, isFollowUp: true}, err
}

// endByPublish ends a job whose result is for another stream, as a publish with Weir-Ack does. The
// rest of the change is that publish's sequel. So the job runs until its result is stored.
func (q *Queue) endByPublish(ctx context.Context, f *found, r *result, change *groupstate.ChangeJob) error {
	pub := &ackpublish.Publish{
		Acks:   []string{fmt.Sprintf("%s%s.%s.0.%d.0.%d.0", api.AckPrefix, q.Stream, q.Consumer, f.Seq, f.message.Time)},
		Sequel: groupstate.EncodeSequel(change),
	}
	message := r.Pub
	if r.isFollowUp {
		pub.Manner = groupstate.SentJob
		message = stream.Pub{Subject: r.Subject, Data: groupstate.AppendJob(nil, &r.NewJob)}
	}
	pub.Body = groupstate.AppendMessage(nil, message.Subject, message.Header, message.Data)
	stored, err := q.Node.AckPublishes().Store(ctx, r.to.group, pub)
	switch {
	case err != nil:
		return err
	case stored.Err == nil:
		q.awaitEnd(ctx, f.Job) // so that the worker's next call finds the job done
		return nil
	case errors.Is(stored.Err, apierr.WeirAckLost("")), errors.Is(stored.Err, apierr.WeirAckTimeout):
		return errMoved
	}
	refused := *stored.Err
	refused.Description = fmt.Sprintf("stream %s: %s", r.to.name, refused.Description)
	return &refused
}
