package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nats-io/nats.go"
)

const (
	// patience bounds the repeats of a request. It is well within the two minutes for which a
	// queue remembers the id of a request.
	patience  = 30 * time.Second
	firstWait = 2 * time.Second // for the first answer
	laterWait = 5 * time.Second // for the answer to a repeat
	slowWait  = 20 * time.Second
	pause     = 100 * time.Millisecond
	// timePerByte is what a request may take on a line of 1 Mbit/s, beside these waits.
	timePerByte = 8 * time.Microsecond
	// doubtAfter is how long a queue may never have answered, before its servers are in doubt.
	doubtAfter = 6 * time.Second
)

// ErrUnknownOutcome is in the error of a call that got no answer, so it may have taken effect.
// Test for it with errors.Is.
var ErrUnknownOutcome = errors.New("the outcome is unknown")

// errOffline is the outcome of a try that has sent nothing.
var errOffline = errors.New("the client is not connected")

var (
	errTooOld = errors.New("the library needs Weir 0.11.0 or later on all servers, and neither an older one nor nats-server answers")
	errNobody = errors.New("no JetStream gets the request: it needs Weir 0.11.0 or later, and behind a leaf node " +
		"a domain for the queue's JetStream, whose prefix such as $JS.hub.API is the queue's option API")
)

// fields is a JSON object.
type fields = map[string]any

// request is a message that is safe to repeat.
type request struct {
	*nats.Msg
	wait        time.Duration // for each answer, if the server takes longer than usual
	isEndless   bool          // it outlasts any outage of a queue that has answered before
	late        bool          // the client may keep it through an outage, as it names its delivery
	answerBytes int           // the most that its answer has, if that can be much
	// first sends the first try, if that is not an ordinary request of the client.
	first func(context.Context, *nats.Msg) (*nats.Msg, error)
}

// message returns a request about the queue's jobs.
func (q *Queue) message(subject string, body []byte) *nats.Msg {
	m := &nats.Msg{Subject: subject, Data: body}
	// Servers assume the default prefixes, unless the stream's name is that of a named queue.
	isAssumed := q.layout == "jobs later tracked" && !strings.HasPrefix(q.config.Stream, namedPrefix)
	if !q.isNamed() && !isAssumed {
		m.Header = nats.Header{"Weir-Job-Layout": {q.layout}}
	}
	return m
}

func (q *Queue) request(verb string, body fields) (request, error) {
	for _, name := range []string{"tenant", "kind", "repeat"} {
		text, _ := body[name].(string)
		if err := checkText(text); err != nil {
			return request{}, err
		}
	}
	data, err := encodeBody(body)
	return request{Msg: q.message(q.jobAPI(verb), data)}, err
}

// encodeBody writes the ref first, where the server looks for it when it checks rights.
func encodeBody(body fields) ([]byte, error) {
	ref, hasRef := body["ref"]
	switch {
	case body == nil:
		return nil, nil
	case !hasRef || len(body) == 1:
		return json.Marshal(body)
	}
	rest := maps.Clone(body)
	delete(rest, "ref")
	head, badRef := json.Marshal(fields{"ref": ref})
	tail, badRest := json.Marshal(rest)
	if err := cmp.Or(badRef, badRest); err != nil {
		return nil, err
	}
	return slices.Concat(head[:len(head)-1], []byte(","), tail[1:]), nil
}

// checkText refuses a name that JSON would change into another.
func checkText(name string) error {
	if !utf8.ValidString(name) {
		return fmt.Errorf("the name %.100q is not valid UTF-8", name)
	}
	return nil
}

func (q *Queue) ask(ctx context.Context, verb string, body fields) (answer, error) {
	return q.read(ctx, verb, body, 0)
}

// read is ask for a request whose answer can have many bytes.
func (q *Queue) read(ctx context.Context, verb string, body fields, answerBytes int) (answer, error) {
	r, err := q.request(verb, body)
	if err != nil {
		return answer{}, err
	}
	r.answerBytes = answerBytes
	return q.send(ctx, r)
}

// change is ask for a request whose outcome the queue remembers.
func (q *Queue) change(ctx context.Context, verb string, body fields) (answer, error) {
	body["id"] = newID()
	return q.ask(ctx, verb, body)
}

// send waits until the queue has room for another request, and sends it.
func (q *Queue) send(ctx context.Context, r request) (answer, error) {
	return callUntil(ctx, r.Subject, func() (answer, error) {
		places, end, err := q.link.admit(ctx, r, time.Now())
		defer q.link.free(places)
		if err != nil {
			return answer{}, err
		}
		return q.sendUntil(ctx, r, end)
	})
}

// sendNow does not wait for room, so that a worker's answers never wait behind adds.
func (q *Queue) sendNow(ctx context.Context, r request) (answer, error) {
	return q.sendUntil(ctx, r, time.Now().Add(patience))
}

// callUntil is withDeadline for a request on a subject, which may still be sent after it.
func callUntil(ctx context.Context, subject string, send func() (answer, error)) (answer, error) {
	a, err := withDeadline(ctx, send)
	if _, hasLeft := err.(errLeft); hasLeft {
		err = unanswered(subject, err)
	}
	return a, err
}

// sendUntil sends a request until it gets an answer.
func (q *Queue) sendUntil(ctx context.Context, r request, end time.Time) (answer, error) {
	if err := checkSubject(r.Subject); err != nil {
		return answer{}, err
	}
	onlineSince := time.Now()
	reconnects := q.nc.Stats().Reconnects
	isFirstLook := true
	quietSince := time.Now() // since then, all tries have timed out on one connection
	earlier := q.nc.LastError()
	for wait := firstWait; ; wait = laterWait {
		a, err := q.try(ctx, r, cmp.Or(r.wait, wait))
		if errors.Is(err, context.Canceled) || errors.Is(err, nats.ErrConnectionClosed) {
			return a, unanswered(r.Subject, err)
		}
		if !mayPass(err) {
			return a, err
		}
		if err != errOffline {
			r.first = nil
		}
		if now := q.nc.Stats().Reconnects; err == errOffline || now != reconnects {
			onlineSince = time.Now()
			reconnects = now
		}
		// The client tells of a missing permission only by the connection's last error, whose
		// subject is in no field. So it may be that of another call, and the outcome is unknown.
		last := q.nc.LastError()
		if !errors.Is(err, context.DeadlineExceeded) || onlineSince.After(quietSince) {
			quietSince = time.Now()
			earlier = last
		}
		if last != earlier && isDenial(last) {
			q.link.denial.Store(new(denied(last)))
			if time.Since(quietSince) > doubtAfter {
				return a, unanswered(r.Subject, errors.Join(denied(last), ctx.Err()))
			}
		}
		isUnheard := errors.Is(err, nats.ErrNoResponders)
		if isUnheard && isFirstLook && r.Header.Get(headerAck) != "" {
			isFirstLook = false
			if q.lacksStream(ctx, r.Subject) {
				return a, fmt.Errorf("no stream has the subject %s: create the stream, or add that to its subjects", r.Subject)
			}
		}
		if !q.link.isHeard.Load() && time.Since(onlineSince) > doubtAfter {
			if why := q.checkServers(ctx); why != nil {
				return a, unanswered(r.Subject, why)
			}
		}
		isOverdue := time.Now().After(end) && !(r.isEndless && q.link.isHeard.Load())
		if isOverdue || !sleep(ctx, pause) {
			if isDenial(last) {
				err = fmt.Errorf("%w, after %w", err, denied(last))
			}
			return a, unanswered(r.Subject, errors.Join(err, ctx.Err()))
		}
	}
}

// checkServers returns an error if the connection works, and yet the simplest request about jobs
// gets no answer.
func (q *Queue) checkServers(ctx context.Context) error {
	if ctx.Err() != nil || q.nc.FlushTimeout(firstWait) != nil {
		return nil
	}
	_, err := q.try(ctx, request{Msg: q.message(q.jobAPI("USE.OPEN"), nil)}, firstWait)
	last := q.nc.LastError()
	switch {
	case q.link.isHeard.Load() || ctx.Err() != nil:
	case errors.Is(err, nats.ErrNoResponders):
		return errNobody
	case isDenial(last):
		return denied(last)
	case errors.Is(err, context.DeadlineExceeded):
		return errTooOld
	}
	return nil
}

func unanswered(subject string, err error) error {
	return fmt.Errorf("no answer on %s, so %w: %w", subject, ErrUnknownOutcome, err)
}

// try sends nothing without a connection that would do harm later. The client would keep the
// message, and send it when the queue may have forgotten the id of an earlier try.
func (q *Queue) try(ctx context.Context, r request, wait time.Duration) (a answer, _ error) {
	if !r.late && q.nc.IsReconnecting() {
		return a, errOffline
	}
	caller := ctx
	ctx, end := context.WithCancelCause(caller)
	defer end(nil)
	t := &openTry{
		Queue: q, number: q.link.tries.Add(1), began: time.Now(), wait: wait + time.Duration(len(r.Data))*timePerByte,
		reconnects: q.nc.Stats().Reconnects,
	}
	defer time.AfterFunc(firstWait, func() { end(t.watch(ctx)) }).Stop()
	if r.first == nil {
		r.first = q.nc.RequestMsgWithContext
	}
	reply, err := r.first(ctx, r.Msg)
	if errors.Is(err, context.Canceled) && caller.Err() == nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return a, err
	}
	q.link.isHeard.Store(true)
	q.link.denial.Store(nil)
	if len(reply.Data) > 0 { // the answer to an ack is empty
		if err := json.Unmarshal(reply.Data, &a); err != nil {
			return a, fmt.Errorf("the answer on %s is not from JetStream: %w", r.Subject, err)
		}
	}
	if a.Error != nil {
		err = a.Error
	}
	if !mayPass(err) {
		q.link.answered.Store(int64(time.Since(epoch)))
		q.link.reached.Store(t.number)
	}
	return a, err
}

// openTry is a request that waits for its answer.
type openTry struct {
	*Queue
	number     int64
	began      time.Time
	wait       time.Duration
	reconnects uint64
}

// watch returns when no answer will come, or when ctx ends. On a thin line, a request may still be
// behind others. So its wait begins again with each answer to an earlier one.
func (t *openTry) watch(ctx context.Context) error {
	for since := t.began; ; {
		if t.link.reached.Load() < t.number {
			since = t.link.silentSince(since)
		}
		if time.Since(since) >= t.wait || t.nc.Stats().Reconnects != t.reconnects {
			return context.DeadlineExceeded
		}
		if !sleep(ctx, 250*time.Millisecond) {
			return nil
		}
	}
}

// mayPass reports whether a restart of a server can cause the error.
func mayPass(err error) bool {
	if err == nil {
		return false
	}
	switch code(err) {
	case codeUnavailable, codeBusy, codeAckTimeout:
		return true
	}
	isOffline := err == errOffline || errors.Is(err, nats.ErrDisconnected) || errors.Is(err, nats.ErrReconnectBufExceeded)
	return isOffline || isOfSocket(err) || errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrNoResponders)
}

// lacksStream tells a missing stream from one that has no leader at the moment.
func (q *Queue) lacksStream(ctx context.Context, subject string) bool {
	data, _ := json.Marshal(fields{"subject": subject}) // strings cannot fail
	a, err := q.try(ctx, request{Msg: &nats.Msg{Subject: q.config.API + ".STREAM.NAMES", Data: data}}, firstWait)
	return err == nil && len(a.Streams) == 0
}

func isDenial(err error) bool { return errors.Is(err, nats.ErrPermissionViolation) }

func denied(err error) error {
	return fmt.Errorf("%w: allow that subject in the user's permissions", err)
}
