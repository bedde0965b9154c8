package jsapi

import (
	"context"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/msg"
)

// consumerPending answers $JS.API.CONSUMER.PENDING.<stream>.<consumer> on the node where the
// consumer runs. It lists the messages that are in flight or wait for a retry, in pages.
// nats-server has no such request.
func (c *call) consumerPending() *apierr.Error {
	var req api.ConsumerPendingRequest
	var wrong *apierr.Error
	if !isEmpty(c.Body) {
		wrong = c.read(&req)
	}
	st, wrong := c.replica(wrong)
	if st == nil {
		return wrong
	}
	if !st.AwaitCurrent(c.consumer()) {
		return apierr.JSClusterNotAvailErr
	}
	doc, err := st.ListPending(c.consumer(), &req)
	if doc != nil && req.Count {
		doc.Counts, err = st.CountJobs(c.consumer(), true)
	}
	switch {
	case err != nil:
		return c.readFailed(st, err)
	case doc == nil && !st.HasConsumer(c.consumer()):
		return apierr.JSConsumerNotFoundErr
	case doc == nil, req.Count && doc.Counts == nil:
		return apierr.JSClusterNotAvailErr
	}
	if req.Trace {
		if refused := c.traceMessage(st, req.From, doc); refused != nil {
			return refused
		}
	}
	doc.Response = c.response()
	return c.answer(doc)
}

func (c *call) traceMessage(st *replica.Stream, seq uint64, doc *api.ConsumerPendingResponse) *apierr.Error {
	var m msg.Message
	switch ok, err := st.Store().Reader().Load(seq, &m, nil); {
	case err != nil:
		return c.readFailed(st, err)
	case !ok:
		return nil
	}
	ctx, cancel := context.WithTimeout(c.svc.ctx, proposeTimeout)
	defer cancel()
	known := false
	if run := st.Runner(c.consumer()); run != nil {
		doc.Undelivered, known = run.AwaitsDelivery(ctx, &m)
	}
	if !known {
		return apierr.JSClusterNotAvailErr
	}
	return nil
}
