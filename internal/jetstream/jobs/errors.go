package jobs

import (
	"errors"
	"fmt"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/raft/rafthost"
)

// explain returns the error for a client. It adds what the user has to change. Every error that is
// not the API's means that the request may be repeated.
func (q *Queue) explain(err error) *apierr.Error {
	refused := apierr.From(err)
	switch {
	case refused != nil:
		return q.names.advise(refused)
	case errors.Is(err, rafthost.ErrOverloaded):
		return apierr.JSStreamTooManyRequests
	case errors.Is(err, rafthost.ErrTooLarge):
		return invalid("the request is too large")
	}
	q.Logger.Debugf("JetStream queue %s > %s: %v", q.account, q.Stream, err)
	return apierr.JSClusterNotAvailErr
}

// isPassing reports whether the client gets an error after which it repeats its request.
func isPassing(err error) bool {
	return apierr.From(err) == nil || errors.Is(err, apierr.JSStreamTooManyRequests) || errors.Is(err, apierr.JSClusterNotAvailErr)
}

// Advise adds to the error of a request that has not reached its queue what the user has to change.
func Advise(stream, consumer string, header []byte, refused *apierr.Error) *apierr.Error {
	layout, _ := api.LayoutOf(stream, header) // without one, the advice is for an operator's queue
	return names{stream, consumer, layout}.advise(refused)
}

func (n names) advise(refused *apierr.Error) *apierr.Error {
	advice := n.adviceFor(refused)
	if advice == "" {
		return refused
	}
	advised := *refused
	advised.Description += ": " + advice
	return &advised
}

func (n names) adviceFor(e *apierr.Error) string {
	is := func(other *apierr.Error) bool { return e.ErrCode == other.ErrCode }
	isMissing := is(apierr.JSStreamNotFoundErr) || is(apierr.JSConsumerNotFoundErr)
	isFull := *e == *apierr.JSStreamStoreFailedF("maximum messages exceeded") || *e == *apierr.JSStreamStoreFailedF("maximum bytes exceeded")
	name := textOf(n.Layout.Name)
	switch {
	case name != "" && isMissing:
		return fmt.Sprintf("declare the queue %q", name)
	case name != "" && isFull:
		return fmt.Sprintf("the queue %q is full, so run its jobs or raise its limit", name)
	case is(apierr.JSStreamNotFoundErr):
		return fmt.Sprintf("create the stream %s, as queue.conf does", n.Stream)
	case is(apierr.JSConsumerNotFoundErr):
		return fmt.Sprintf("create the consumer %s of the stream %s, as queue.conf does", n.Consumer, n.Stream)
	case is(apierr.JSStreamNotMatchErr), is(apierr.JSMessageSchedulesTargetInvalidErr):
		return fmt.Sprintf("the stream %s needs the subjects %s.> and %s.>", n.Stream, n.Layout.Jobs, n.Layout.Later)
	case is(apierr.JSMessageSchedulesDisabledErr):
		return "set allow_msg_schedules: true in the stream " + n.Stream
	case is(apierr.JSMessageSchedulesPatternInvalidErr):
		return `write five or six fields such as "0 3 * * *"`
	case is(apierr.JSMessageSchedulesTimeZoneInvalidErr):
		return "name a zone such as Europe/Berlin"
	}
	return ""
}
