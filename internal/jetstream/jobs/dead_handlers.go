package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/state/msg"
)

// The handlers for dead jobs share a plain consumer on the stream of the dead letters. The server
// pulls and acknowledges for them, so that they need no further rights and read no letter.
const (
	// deadWait is how long a request waits for a dead job.
	deadWait = 5 * time.Second
	// deadLease is how long a handler has a dead job after its last sign of life.
	deadLease = 15 * time.Second
)

// deadRetries are the waits after a handler's failures. The last is repeated.
var deadRetries = []time.Duration{time.Second, 5 * time.Second, 30 * time.Second, 2 * time.Minute, 10 * time.Minute}

func (n names) deadStream() string { return api.DeadStreamPrefix + n.Layout.Name }

// readHandling decodes a request of a handler for dead jobs.
func (q *Queue) readHandling() (*api.JobRequest, *agent, error) {
	req, err := q.readWork()
	if err = cmp.Or(err, q.may(api.GetMessage, q.deadStream())); err != nil {
		return nil, nil, err
	}
	if !q.isDeclared() {
		return nil, nil, invalid("a handler for dead jobs needs a declared queue")
	}
	a, err := q.newAgent()
	return req, a, err
}

// TakeDead answers USE.DEAD with a dead job that no handler has finished, or after deadWait
// without one.
func TakeDead(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, a, err := q.readHandling()
	if err != nil {
		return nil, err
	}
	defer a.Close()
	if req.Start {
		return new(api.JobResponse), q.createDeadConsumer(ctx, a)
	}
	pulling, cancel := context.WithTimeout(ctx, deadWait+2*time.Second)
	defer cancel()
	m, err := a.send(pulling, api.NextPrefix+q.deadStream()+"."+api.DeadConsumer, fmt.Appendf(nil, `{"batch":1,"expires":%d}`, deadWait))
	if err != nil || len(m.Reply) == 0 {
		if err == nil && statusOf(m) == http.StatusRequestTimeout {
			return new(api.JobResponse), nil
		}
		// The consumer is moving, or was deleted.
		return new(api.JobResponse), cmp.Or(q.createDeadConsumer(ctx, a), q.pause(ctx))
	}
	job, _ := q.describeLetter(q.deadStream(), &msg.Message{Header: m.Header, Data: m.Payload})
	if job == nil { // another queue has its letters there, too
		_, err = a.send(ctx, string(m.Reply), []byte("+ACK"))
		return new(api.JobResponse), err
	}
	job.Time = timeIn(m.Header, "Weir-Dead-Time")
	return &api.JobResponse{Job: job, Lease: string(m.Reply)}, q.addProgress(ctx, job)
}

func (q *Queue) createDeadConsumer(ctx context.Context, a *agent) error {
	request := &api.ConsumerCreateRequest{Stream: q.deadStream(), Action: api.ActionCreate, Config: api.ConsumerConfig{
		Durable: api.DeadConsumer, Description: "The handlers for the dead jobs of a queue",
		AckPolicy: api.AckExplicit, AckWait: deadLease, MaxWaiting: 100_000,
		MaxAckPending: -1, // so that calls which keep failing hold up no others
	}}
	err := a.ask(ctx, api.CreateConsumer+"."+q.deadStream()+"."+api.DeadConsumer, request, new(api.ConsumerInfo))
	if errors.Is(err, apierr.JSConsumerAlreadyExists) { // an operator has changed it
		return nil
	}
	return err
}

// Handled answers USE.HANDLED. Its state says whether the handler of a lease is done, is still
// running, or has failed and is to be called again.
func Handled(ctx context.Context, q *Queue) (*api.JobResponse, error) {
	req, a, err := q.readHandling()
	if err != nil {
		return nil, err
	}
	defer a.Close()
	numbers, isOwn := strings.CutPrefix(api.WithoutScope(req.Lease), api.AckPrefix+q.deadStream()+"."+api.DeadConsumer+".")
	if !isOwn || len(req.Lease) > maxSubject || !subject.ValidLiteral(req.Lease) {
		return nil, invalid("%.100q is no lease of this queue", req.Lease)
	}
	var answer []byte
	switch req.State {
	case api.JobDone:
		answer = []byte("+ACK")
	case api.JobRunning:
		answer = []byte("+WPI")
	case api.JobRetrying:
		first, _, _ := strings.Cut(numbers, ".")
		calls, _ := strconv.Atoi(first) // 0 gets the first wait
		wait := deadRetries[min(max(calls, 1), len(deadRetries))-1]
		answer = append([]byte("-NAK "), base.JSON(map[string]time.Duration{"delay": wait})...)
	default:
		return nil, invalid("a handler is done, running or retrying")
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second) // an ack that is lost gets no answer
	defer cancel()
	m, err := a.send(ctx, req.Lease, answer)
	if err == nil && statusOf(m) != 0 {
		err = apierr.JSClusterNotAvailErr
	}
	return new(api.JobResponse), err
}

func statusOf(m *router.Msg) int {
	code, _, _ := wire.Status(m.Header)
	return code
}
