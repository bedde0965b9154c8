package jobs

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

const (
	maxID          = 200
	normalPriority = "normal"

	headerSchedule = "Nats-Schedule"
	headerTarget   = "Nats-Schedule-Target"
)

// builder makes the messages of new jobs for one queue, whichever request adds them.
type builder struct {
	*Queue
	now     time.Time
	stream  api.StreamConfig
	state   msg.State // only of another queue
	tracked target
	spare   []byte // memory for the next header
}

// draft is a job as a request describes it. Its tenant and its kind are escaped.
type draft struct {
	tenant, kind string
	randomID     string // for a job without a chosen id
	api.JobOptions
	data     []byte
	isInFlow bool
}

// queueView is what a builder has to know of another queue.
type queueView struct {
	Stream     api.StreamConfig
	State      msg.State
	Consumer   *api.ConsumerConfig
	ConsumerID uint64
}

func (s *Service) readQueue(_ context.Context, st *replica.Stream, _ struct{}) (*queueView, error) {
	q := s.own(st)
	return &queueView{Stream: st.AppliedConfig(), State: st.Store().Reader().State(), Consumer: q.config, ConsumerID: q.consumerID}, nil
}

// builderFor returns a builder for the declared queue with an escaped name, which may be q.
func (q *Queue) builderFor(ctx context.Context, name string) (*builder, error) {
	at, err := now(q.replica)
	if err != nil {
		return nil, err
	}
	other := declaredNames(api.QueueStreamPrefix + name)
	if other == q.names {
		return &builder{Queue: q, now: at, stream: q.replica.AppliedConfig()}, nil
	}
	view, err := q.errands.readQueue.ask(ctx, q.Service, q.declared(other.Stream).group, struct{}{})
	if err != nil {
		return nil, err
	}
	if view == nil || view.Consumer == nil {
		return nil, invalid("there is no queue %.200q: declare it first", textOf(name))
	}
	options, refused := consumer.ParseOptions(view.Consumer)
	to := &Queue{Service: q.Service, names: other, account: q.account, request: new(Request), consumerID: view.ConsumerID, config: view.Consumer, options: options}
	return &builder{Queue: to, now: at, stream: view.Stream, state: view.State}, errOr(nil, refused)
}

// mayAdd checks the rights for a job that a flow or the end of a job adds.
func (q *Queue) mayAdd(place api.JobPlace) error {
	if !place.IsValid() {
		return invalid("each job needs a kind, and a declared queue")
	}
	request, job := place.Needs()
	if q.isMarked(request) {
		return apierr.WeirForbidden(api.SharedSubjectField, api.Prefix+request)
	}
	if q.isMarked(job) {
		return apierr.WeirForbidden(api.SharedSubjectField, job)
	}
	return nil
}

// refOfDraft returns the ref of a job, without its sequence.
func (n names) refOfDraft(d *draft) ref {
	if d.Escaped {
		d.Key = textOf(d.Key)
		d.ID = textOf(d.ID)
		d.Group = textOf(d.Group)
		d.Escaped = false
	}
	// The filters of an operator's queue may count on plain jobs sharing the subject of their kind.
	isPlain := d.Key == "" && d.ID == "" && !d.Track
	return ref{tenant: d.tenant, kind: d.kind, key: token(d.Key), id: cmp.Or(token(d.ID), d.randomID), shared: isPlain && n.Layout.Name == ""}
}

func (b *builder) build(d *draft) (job groupstate.NewJob, r ref, _ error) {
	r = b.refOfDraft(d)
	o := &d.JobOptions
	due, err := b.dueOf(o)
	if err != nil {
		return job, r, err
	}
	job.Unique = o.Key != "" || o.ID != ""
	job.RandomID = o.ID == ""
	job.Subject = r.subject(b.Layout.Jobs)
	job.Data = d.data
	if err := b.checkJob(r, job.Subject, o, !due.IsZero()); err != nil {
		return job, r, err
	}
	if job.Unique {
		job.Twin = r.laterSubject(b.Layout.Later)
	}
	h, err := b.appendOptions(b.spare[:0], d.tenant, o)
	if err != nil {
		return job, r, err
	}
	switch {
	case o.ID != "":
		h = appendLine(appendLine(h, headerID, r.id), headerMsgID, r.msgID())
	case d.isInFlow:
		h = appendLine(h, headerID, r.id)
	case o.Key == "" && due.IsZero():
		h = appendLine(h, headerMsgID, r.id)
	default: // a schedule passes no Nats-Msg-Id on, and headerID marks a key for deadletters
		h = appendLine(appendLine(h, headerID, r.id), headerMsgID, r.id)
	}
	if o.Key != "" && !b.isDeclared() {
		h = appendLine(h, groupstate.TwinHeader, job.Twin)
	}
	if o.Replace {
		job.Replaces = b.consumerID
		h = appendLine(h, stream.ScheduleAfterHeader, "true")
	}
	if !due.IsZero() || d.isInFlow {
		h = appendLine(h, api.JobAddedHeader, spellTime(b.now))
	}
	if !due.IsZero() {
		h = appendLine(appendLine(h, headerSchedule, "@at "+spellTime(due)), headerTarget, job.Subject)
		job.Twin = job.Subject
		job.Subject = r.laterSubject(b.Layout.Later)
	}
	if o.ID != "" && (o.Track || b.tracksAll()) {
		job.Record = r.recordSubject(b.Layout.Tracked, recordEnd)
		if err := b.needs(api.WriteRecordsField, job.Record); err != nil {
			return job, r, err
		}
	}
	job.Header = append(h, "\r\n"...)
	return job, r, nil
}

func spellTime(t time.Time) string { return t.UTC().Format(time.RFC3339Nano) }

// dueOf returns the time of a delayed job, or zero.
func (b *builder) dueOf(o *api.JobOptions) (time.Time, error) {
	const century = 100 * 365 * 24 * time.Hour
	switch {
	case o.Delay != 0 && !o.At.IsZero():
		return time.Time{}, invalid("a job has either a delay or a time")
	case o.Delay > century.Milliseconds():
		return time.Time{}, invalid("a delay is at most 100 years")
	case o.Delay > 0:
		return b.now.Add(time.Duration(o.Delay) * time.Millisecond), nil
	case o.Replace && o.At.IsZero(): // only a schedule can wait for the job that runs
		return b.now, nil
	}
	return o.At, nil
}

// checkJob checks the limits of a job, the sender's rights, and that the queue has a place for it.
func (b *builder) checkJob(r ref, literal string, o *api.JobOptions, isDelayed bool) error {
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
	case o.Replace && o.Key == "":
		return invalid("replace needs a key")
	case o.Replace && (b.config == nil || !b.options.Retries() || b.options.InOrder()):
		return invalid("replace needs a queue that is not ordered, and that is declared or has weir.retry_after")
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
func (q *Queue) appendOptions(h []byte, tenant string, o *api.JobOptions) ([]byte, error) {
	priority := o.Priority
	if o.Attempts < 0 || token(priority) != priority {
		return nil, invalid("attempts cannot be negative, and a priority has only letters, digits, - and _")
	}
	isOrdered := q.isOrdered()
	switch {
	case o.Group != "" && !isOrdered:
		return nil, invalid("a group needs a queue that was declared as ordered")
	case len(o.Group) > maxID:
		return nil, invalid("a group has at most %d bytes", maxID)
	case isOrdered && priority != "":
		return nil, invalid("an ordered queue has no priorities")
	case q.isDeclared() && !isOrdered:
		priority = cmp.Or(priority, normalPriority)
	}
	if q.isDeclared() && q.options != nil {
		name := textOf(q.Layout.Name)
		if !isOrdered && !slices.Contains(q.options.Priorities, priority) {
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
	if o.Group != "" {
		h = appendLine(h, headerGroup, tenant+"."+token(o.Group))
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
	isOdd := func(c rune) bool { return c != '.' && token(string(c)) != string(c) }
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
