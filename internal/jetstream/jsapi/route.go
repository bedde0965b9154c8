package jsapi

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/jsroute"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// route answers the call, sends it to the responsible node, or holds it while no such node is
// known.
func (c *call) route() { c.contain(c.routeNow) }

// contain calls f and answers with the error that f returns. If f panics, only this request fails.
func (c *call) contain(f func() *apierr.Error) (ok bool) {
	err := apierr.InternalError
	c.svc.contain(func() { err = f() })
	c.fail(err)
	return err == nil
}

// later runs f, which answers the call, on one of the reader goroutines.
func (c *call) later(f func() *apierr.Error) { c.svc.laterFor(c.Account, func() { c.contain(f) }) }

func (c *call) routeNow() *apierr.Error {
	if err := c.authorise(); err != nil {
		return err
	}
	if err := cmp.Or(c.takenOver(), c.checkJobFormat(0)); err != nil {
		return err
	}
	if c.endpoint.by == jsroute.EveryNode {
		c.svc.requests.SendToAll(c.Request)
		return c.handle()
	}
	if c.endpoint.by == jsroute.AnyNode {
		return c.handle()
	}
	if c.node != nil {
		c.node.Hurry(c.Account, c.stream())
	}
	switch place := c.svc.requests.Locate(c.Request, c.answerer(), c.stream(), c.consumer()); {
	case place.Here:
		// The last working replica of a broken stream may still take itself for the leader or the
		// runner. It could commit nothing, and the client would get no answer.
		if by := c.answerer(); by == jsroute.StreamLeader || by == jsroute.ConsumerRunner {
			if err := c.broken(); err != nil {
				return err
			}
		}
		return c.handle()
	case !place.Missing:
		if err := c.checkJobFormat(place.Node); err != nil {
			return err
		}
		c.svc.requests.Send(c.Request, place.Node)
	case c.svc.requests.ShallDeny(c.Request, c.stream()):
		return c.missing()
	}
	return nil
}

// takenOver returns an error that clients retry on if the call's stream is being taken over from
// nats-server, and nil otherwise. Such a stream can only be deleted.
func (c *call) takenOver() (err *apierr.Error) {
	if c.node == nil || c.stream() == "" || c.endpoint.subject == "STREAM.DELETE.*" {
		return nil
	}
	c.node.View(func(st *meta.State) {
		if a := st.Stream(c.Account, c.stream()); a != nil && a.TakenOver() {
			err = apierr.WeirTakeover(a.Name)
		}
	})
	return err
}

// answerer returns the node role that answers the call. That is the endpoint's role, or the
// stream's leader if the meta leader has passed the call on.
func (c *call) answerer() jsroute.Answerer {
	if c.passedOn() {
		return jsroute.StreamLeader
	}
	return c.endpoint.by
}

// missing answers a call about a stream or consumer that does not exist.
func (c *call) missing() *apierr.Error {
	err := apierr.JSStreamNotFoundErr
	if c.consumer() != "" && c.endpoint.by == jsroute.ConsumerRunner && c.svc.requests.Stream(c.Account, c.stream()) != nil {
		err = apierr.JSConsumerNotFoundErr
	}
	if c.endpoint.bodyFirst || c.svc.cfg.Cluster == "" && c.endpoint.by != jsroute.DirectReader && !c.passedOn() {
		c.absent = err
		return c.handle()
	}
	return err
}

// GiveUp fails a request for which no node was found in time, or whose node was lost. It ignores
// requests that every node answers, because other nodes will answer them.
func (s *Service) GiveUp(r *jsroute.Request) {
	if c := s.newCall(r); c != nil && c.endpoint.by != jsroute.EveryNode {
		s.later(func() { c.fail(c.unavailableError()) })
	}
}

// unavailableError returns the error for a call that no node answers, because its stream is offline
// or has lost its data, or because the meta group has no leader.
func (c *call) unavailableError() *apierr.Error {
	return cmp.Or(c.unsupported(), c.offline(), c.streamError(c.node.Loss), c.minority(), apierr.JSClusterNotAvailErr)
}

// unsupported returns an error if this version cannot run the call's stream, and nil otherwise.
func (c *call) unsupported() *apierr.Error {
	return c.streamError(func(a *meta.Assignment) string { return a.Unsupported(api.Level) })
}

// lost returns an error if the call's stream can never have a leader again, and nil otherwise. It
// also returns nil while the stream's servers are still deciding which log to continue with.
func (c *call) lost() *apierr.Error {
	return c.streamError(func(a *meta.Assignment) string {
		if a.Survey != nil {
			return ""
		}
		return c.node.Loss(a)
	})
}

// broken returns an error if the replicas of the call's stream have failed, or if the call needs
// the meta group and its only replica has failed. Otherwise it returns nil.
func (c *call) broken() *apierr.Error {
	if c.node == nil {
		return nil
	}
	why := c.node.Meta().Broken()
	switch {
	case c.answerer() != jsroute.MetaLeader || why == nil:
		return c.streamError(c.node.Broken)
	case c.stream() != "":
		return apierr.JSStreamOfflineReasonErrF(why)
	}
	return apierr.JSClusterNotAvailErr
}

// streamError returns an offline error with the text that reason gives for the call's stream. It
// returns nil if that text is empty or if the meta leader answers the call.
func (c *call) streamError(reason func(*meta.Assignment) string) *apierr.Error {
	if c.answerer() == jsroute.MetaLeader || c.node == nil {
		return nil
	}
	var a *meta.Assignment
	c.node.View(func(st *meta.State) { a = st.Stream(c.Account, c.stream()) })
	why := ""
	if a != nil {
		why = reason(a)
	}
	switch {
	case why == "":
		return nil
	case c.ofConsumer():
		return apierr.JSConsumerOfflineReasonErrF(why)
	}
	return apierr.JSStreamOfflineReasonErrF(why)
}

func (c *call) ofConsumer() bool { return strings.HasPrefix(c.endpoint.subject, "CONSUMER.") }

// offline returns an error if none of the nodes of the call's stream is linked, and nil otherwise.
func (c *call) offline() (err *apierr.Error) {
	if c.answerer() == jsroute.MetaLeader || c.node == nil {
		return nil
	}
	c.node.View(func(st *meta.State) {
		a := st.Stream(c.Account, c.stream())
		switch {
		case a == nil || !c.svc.allOffline(a):
		case c.ofConsumer():
			err = apierr.JSConsumerOfflineErr
		default:
			err = apierr.JSStreamOfflineErr
		}
	})
	return err
}

// offlineDelay is how long a call about an offline stream or consumer is held before it is refused,
// in case a node is about to come back.
const offlineDelay = 500 * time.Millisecond

// Refuse answers a held request if waiting is pointless: its stream has failed, needs a later
// version, or has been offline or lost for offlineDelay. Otherwise it returns false.
func (s *Service) Refuse(r *jsroute.Request) bool {
	c := s.newCall(r)
	if c == nil {
		return false
	}
	err := cmp.Or(c.broken(), c.unsupported())
	if err == nil && s.cfg.Clock.Now().Sub(r.Since) >= offlineDelay {
		if c.answerCutOff() {
			return true
		}
		err = cmp.Or(c.offline(), c.lost())
	}
	if err != nil {
		s.later(func() { c.fail(err) })
	}
	return err != nil
}

func (s *Service) allOffline(a *meta.Assignment) bool {
	return !slices.ContainsFunc(a.Replicas, func(r base.Replica) bool { return s.node.Linked(r.Node) })
}
