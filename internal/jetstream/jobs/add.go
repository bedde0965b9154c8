package jobs

import (
	"bytes"
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

const (
	maxBundle      = 1000
	maxID          = 200
	normalPriority = "normal"

	headerSchedule = "Nats-Schedule"
	headerTarget   = "Nats-Schedule-Target"
)

// bundle is a request that adds jobs of one tenant and kind. Its body has a line with the request's
// id, and for each job a line of options, which may be empty, and a line of data.
type bundle struct {
	*Queue
	id  string
	now time.Time
	// jobs has the outcome of each job that is refused here, and the ref of each that is proposed.
	jobs []bundled
	body []byte

	stream  api.StreamConfig
	tracked target
	header  []byte // is used again for each job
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
	b := &bundle{Queue: q, stream: q.replica.AppliedConfig()}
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
	var o api.JobOptions
	if len(options) > 0 {
		parsed := new(api.JobOptions)
		if err := decode(options, parsed); err != nil {
			return ref{}, err
		}
		o = *parsed
	}
	if o.Escaped {
		o.Key = textOf(o.Key)
		o.ID = textOf(o.ID)
	}
	r := ref{tenant: b.request.Tenant, kind: b.request.Kind, key: token(o.Key), id: token(o.ID)}
	if r.id == "" {
		r.id = b.id + strconv.Itoa(len(b.jobs))
	}
	// The filters of an operator's queue may count on plain jobs sharing the subject of their kind.
	r.shared = !b.isDeclared() && o.Key == "" && o.ID == "" && !o.Track
	due, err := b.dueOf(&o)
	if err != nil {
		return r, err
	}
	job := groupstate.NewJob{Unique: o.Key != "" || o.ID != "", RandomID: o.ID == ""}
	job.Subject, job.Data = r.subject(b.Layout.Jobs), data
	if err := b.checkJob(r, job.Subject, &o, !due.IsZero()); err != nil {
		return r, err
	}
	if job.Unique {
		job.Twin = r.laterSubject(b.Layout.Later)
	}
	h, err := b.appendOptions(b.header[:0], &o)
	if err != nil {
		return r, err
	}
	switch {
	case o.ID != "":
		h = appendLine(appendLine(h, headerID, r.id), headerMsgID, r.tenant+"."+r.kind+"."+r.id)
	case o.Key == "" && due.IsZero():
		h = appendLine(h, headerMsgID, r.id)
	default: // a schedule passes no Nats-Msg-Id on, and headerID marks a key for deadletters
		h = appendLine(appendLine(h, headerID, r.id), headerMsgID, r.id)
	}
	if o.Key != "" && !b.isDeclared() {
		h = appendLine(h, groupstate.TwinHeader, job.Twin)
	}
	if !due.IsZero() {
		h = appendLine(appendLine(h, headerSchedule, "@at "+due.UTC().Format(time.RFC3339Nano)), headerTarget, job.Subject)
		job.Subject, job.Twin = r.laterSubject(b.Layout.Later), job.Subject
	}
	if o.ID != "" && (o.Track || b.tracksAll()) {
		job.Record = r.recordSubject(b.Layout.Tracked, recordEnd)
		if err := b.needs(api.WriteRecordsField, job.Record); err != nil {
			return r, err
		}
	}
	b.header = append(h, "\r\n"...)
	job.Header = b.header
	b.body = groupstate.AppendJob(b.body, &job)
	r.seq = pendingSeq(r.shared && due.IsZero())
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

// dueOf returns the time of a delayed job, or zero.
func (b *bundle) dueOf(o *api.JobOptions) (time.Time, error) {
	const century = 100 * 365 * 24 * time.Hour
	switch {
	case o.Delay != 0 && !o.At.IsZero():
		return time.Time{}, invalid("a job has either a delay or a time")
	case o.Delay > century.Milliseconds():
		return time.Time{}, invalid("a delay is at most 100 years")
	case o.Delay > 0:
		return b.now.Add(time.Duration(o.Delay) * time.Millisecond), nil
	}
	return o.At, nil
}

// checkJob checks the limits of a job, the sender's rights, and that the queue has a place for it.
func (b *bundle) checkJob(r ref, literal string, o *api.JobOptions, isDelayed bool) error {
	field := api.OwnSubjectField
	if r.shared {
		field = api.SharedSubjectField
	}
	if o.Track && b.tracked.group == 0 {
		b.tracked = b.records()
	}
	switch {
	case len(r.id) > maxID:
		return invalid("an id has at most %d bytes when it is escaped", maxID)
	case len(literal) > maxSubject:
		return invalid("the subject %.40s... has over %d bytes: use a shorter key or name", literal, maxSubject)
	case o.Track && b.tracked.group == 0:
		return invalid("a tracked job needs a stream with the subjects %s.>", b.Layout.Tracked)
	case !takes(&b.stream, literal):
		return apierr.JSStreamNotMatchErr
	case !isDelayed:
		return b.needs(field, literal)
	}
	later := r.laterSubject(b.Layout.Later)
	if !takes(&b.stream, later) {
		return apierr.JSStreamNotMatchErr
	}
	return cmp.Or(b.needs(field, literal), b.needs(api.LaterField, later))
}

// takes reports whether a publish to a subject would reach a stream.
func takes(cfg *api.StreamConfig, literal string) bool {
	return slices.ContainsFunc(cfg.Subjects, func(pattern string) bool { return subject.Match(literal, pattern) })
}

func appendLine(header []byte, name, value string) []byte {
	return append(append(append(append(header, name...), ": "...), value...), "\r\n"...)
}

// appendOptions begins a header block with the options that jobs and repeats have in common.
func (q *Queue) appendOptions(h []byte, o *api.JobOptions) ([]byte, error) {
	priority := o.Priority
	if o.Attempts < 0 || token(priority) != priority {
		return nil, invalid("attempts cannot be negative, and a priority has only letters, digits, - and _")
	}
	if q.isDeclared() {
		priority = cmp.Or(priority, normalPriority)
	}
	if q.isDeclared() && q.options != nil {
		name := textOf(q.Layout.Name)
		if !slices.Contains(q.options.Priorities, priority) {
			return nil, invalid("the queue %q has no priority %s, only %s", name, priority, strings.Join(q.options.Priorities, ", "))
		}
		if most := q.config.MaxDeliver; most > 0 && o.Attempts > most {
			return nil, invalid("the queue %q allows %d attempts: raise them in its declaration", name, most)
		}
	}
	h = append(h, "NATS/1.0\r\n"...)
	if priority != "" {
		h = appendLine(h, headerPriority, priority)
	}
	if o.Attempts > 0 {
		h = appendLine(h, headerAttempts, strconv.Itoa(o.Attempts))
	}
	if o.Track || q.tracksAll() {
		h = appendLine(h, headerTrack, "true")
	}
	return appendUsersHeaders(h, o.Headers)
}

func isReserved(name string) bool {
	start := name[:min(len(name), len("Nats-"))]
	return strings.EqualFold(start, "Nats-") || strings.EqualFold(start, "Weir-")
}

func appendUsersHeaders(h []byte, headers map[string]string) ([]byte, error) {
	if len(headers) == 0 {
		return h, nil
	}
	isOdd := func(c rune) bool { return needsEscape(c) && c != '.' }
	isControl := func(c rune) bool { return c < ' ' && c != '\t' }
	for _, name := range slices.Sorted(maps.Keys(headers)) {
		switch {
		case name == "" || strings.ContainsFunc(name, isOdd):
			return nil, invalid("the header %.100q needs a name of letters, digits, -, _ and dots", name)
		case isReserved(name):
			return nil, invalid("the header %.100s is reserved: choose a name without Nats- or Weir-", name)
		case strings.ContainsFunc(headers[name], isControl):
			return nil, invalid("the header %.100s has a line break or another control character", name)
		}
		h = appendLine(h, name, strings.TrimSpace(headers[name]))
	}
	return h, nil
}

func (b *bundle) propose(answer func([]byte, *apierr.Error)) error {
	if b.tracked.group != 0 || b.tracksAll() {
		if err := b.checkOutboxSize(); err != nil {
			return err
		}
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
