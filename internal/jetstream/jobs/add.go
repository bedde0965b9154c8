package jobs

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

const maxBundle = 1000

// bundle is a request that adds jobs of one tenant and kind. Its body has a line with the request's
// id, and for each job a line of options, which may be empty, and a line of data.
type bundle struct {
	builder
	id string
	// jobs has the outcome of each job that is refused here, and the ref of each that is proposed.
	jobs []bundled
	body []byte
}

type bundled struct {
	ref     ref
	refused *apierr.Error
}

// Add stores the jobs of a bundle. It does not wait: answer gets the JSON or the error, and must
// not block. Bundles that one goroutine adds keep their order.
func (s *Service) Add(r *Request, answer func([]byte, *apierr.Error)) {
	q, refused := s.open(r)
	if refused != nil {
		answer(nil, refused)
		return
	}
	b := &bundle{builder: builder{Queue: q, stream: q.replica.AppliedConfig()}}
	err := b.read()
	if err == nil {
		err = b.propose(answer)
	}
	if err != nil {
		answer(nil, q.explain(err))
	}
}

func (b *bundle) read() (err error) {
	id, rest, _ := bytes.Cut(b.request.Body, []byte("\n"))
	b.id = string(id)
	if err := cmp.Or(checkRequestID(b.id), b.checkNames()); err != nil {
		return err
	}
	b.now, err = now(b.replica)
	if err != nil {
		return err
	}
	b.body = make([]byte, 0, len(rest)+192*(1+bytes.Count(rest, []byte("\n"))/2))
	for len(rest) > 0 {
		var options, data []byte
		options, rest, _ = bytes.Cut(rest, []byte("\n"))
		data, rest, _ = bytes.Cut(rest, []byte("\n"))
		if len(data) == 0 || len(b.jobs) == maxBundle {
			return invalid("a bundle has up to %d jobs, each with a line of options and a line of data", maxBundle)
		}
		r, err := b.add(options, data)
		b.jobs = append(b.jobs, bundled{ref: r, refused: apierr.From(err)})
	}
	return nil
}

// checkNames checks the tenant and the kind in the subject of a request.
func (q *Queue) checkNames() error {
	if r := q.request; !isEscaped(r.Tenant) || !isEscaped(r.Kind) {
		return invalid("a tenant and a kind have only letters, digits, - and _, and bytes that are escaped as in URLs")
	}
	return nil
}

// add puts a job into the body of the command.
func (b *bundle) add(options, data []byte) (ref, error) {
	d := draft{tenant: b.request.Tenant, kind: b.request.Kind, randomID: b.id + strconv.Itoa(len(b.jobs)), data: data}
	if len(options) > 0 {
		parsed := new(api.JobOptions)
		if err := decode(options, parsed); err != nil {
			return ref{}, err
		}
		d.JobOptions = *parsed
	}
	job, r, err := b.build(&d)
	if err != nil {
		return r, err
	}
	b.body = groupstate.AppendJob(b.body, &job)
	b.spare = job.Header
	r.seq = pendingSeq(r.shared && !stream.IsSchedule(job.Header))
	if d.Replace { // so that it names the job that takes this one's place, too
		r.id = ""
	}
	return r, nil
}

// seqFollows stands in a ref for the sequence that its job is about to get.
const seqFollows = math.MaxUint64

func pendingSeq(needed bool) uint64 {
	if needed {
		return seqFollows
	}
	return 0
}

func (b *bundle) propose(answer func([]byte, *apierr.Error)) error {
	// A tracked job with a chosen id puts a small entry into the outbox.
	if (b.tracked.group != 0 || b.tracksAll()) && b.outboxSize() >= maxOutbox {
		return apierr.JSStreamTooManyRequests
	}
	command := &groupstate.AddJobs{Time: b.now.UnixNano(), Request: "add " + b.id, Body: b.body}
	noRoom := b.checkRoom(len(b.body))
	if noRoom != nil { // the log may still know the request, whose own jobs may have taken the room
		command.Body = nil
	}
	return b.replica.ProposeFunc(command, func(reply groupstate.Reply, err error) {
		if err == nil && reply.Err != nil {
			err = reply.Err
		}
		if err != nil {
			answer(nil, b.explain(err))
			return
		}
		stored := groupstate.DecodeAdded(reply.Outcome)
		if !slices.ContainsFunc(stored, func(p stream.Published) bool { return p.Duplicate }) {
			answer(b.describe(stored, noRoom), nil)
			return
		}
		b.Spawn(func() { answer(b.describe(stored, noRoom), nil) }) // it reads the earlier jobs
	})
}

// checkRoom returns why the queue takes no new messages of a size, or nil.
func (q *Queue) checkRoom(size int) *apierr.Error {
	if cfg := q.replica.AppliedConfig(); cfg.Awaiting().Messages {
		return apierr.JSStreamStoreFailedF("the stream waits for its consumers")
	}
	return q.replica.CheckSpace(size)
}

// describe returns the answer. It is written by hand, because encoding/json would take a third of
// the time that a bundle needs. Refs have no character that JSON escapes.
func (b *bundle) describe(stored []stream.Published, noRoom *apierr.Error) []byte {
	out := append(make([]byte, 0, 16+80*len(b.jobs)), `{"added":[`...)
	for i, job := range b.jobs {
		if i > 0 {
			out = append(out, ',')
		}
		p := stream.Published{Err: job.refused}
		switch {
		case p.Err != nil:
		case len(stored) == 0: // its first try has found no room
			p.Err = cmp.Or(noRoom, apierr.JSInsufficientResourcesErr)
			b.replica.CountRefusal(p.Err)
		default:
			p, stored = stored[0], stored[1:]
			if p.Err != nil {
				b.replica.CountRefusal(p.Err)
			}
		}
		switch r := job.ref; {
		case p.Err != nil:
			out = append(out, base.JSON(api.AddedJob{Error: b.advise(p.Err)})...)
		case p.Duplicate:
			out = append(append(append(out, `{"ref":"`...), b.refOfEarlier(r, p.Seq).String()...), `","duplicate":true}`...)
		default:
			if r.seq == seqFollows {
				r.seq = p.Seq
			}
			out = append(append(append(out, `{"ref":"`...), r.String()...), `","seq":`...)
			out = append(strconv.AppendUint(out, p.Seq, 10), '}')
		}
	}
	return append(out, "]}"...)
}

// refOfEarlier returns the ref of the job at a sequence, of which a job with the ref r is a
// duplicate. If that job has left the queue, only its key or its chosen id are known.
func (b *bundle) refOfEarlier(r ref, seq uint64) ref {
	var m msg.Message
	if ok, err := b.replica.Store().Reader().Load(seq, &m, nil); ok && err == nil {
		return b.refOf(jobSubject(&m), m.Header, seq)
	}
	if r.key != "" && strings.HasPrefix(r.id, b.id) {
		r.id = ""
	}
	return r
}
