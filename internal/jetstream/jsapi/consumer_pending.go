package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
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
	switch {
	case err != nil:
		return c.readFailed(st, err)
	case doc == nil && !st.HasConsumer(c.consumer()):
		return apierr.JSConsumerNotFoundErr
	case doc == nil:
		return apierr.JSClusterNotAvailErr
	}
	doc.Response = c.response()
	return c.answer(doc)
}
