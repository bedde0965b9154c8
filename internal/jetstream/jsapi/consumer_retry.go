package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// consumerRetry answers $JS.API.CONSUMER.RETRY.<stream>.<consumer> on the node where the consumer
// runs. One message that waits for its retry becomes due, or all of them. Their attempts are kept,
// and messages in flight are left alone. nats-server has no such request.
func (c *call) consumerRetry() *apierr.Error {
	var req api.ConsumerRetryRequest
	var wrong *apierr.Error
	if !isEmpty(c.Body) {
		wrong = c.read(&req)
	}
	st, wrong := c.replica(wrong)
	if st == nil {
		return wrong
	}
	if !st.HasConsumer(c.consumer()) {
		return apierr.JSConsumerNotFoundErr
	}
	answer := func(retried int, err error) {
		c.later(func() *apierr.Error {
			if err != nil {
				return apierr.JSClusterNotAvailErr
			}
			return c.answer(api.ConsumerRetryResponse{Response: c.response(), Retried: retried})
		})
	}
	if run := st.Runner(c.consumer()); run == nil || !run.RetryNow(req.Seq, answer) {
		return apierr.JSClusterNotAvailErr
	}
	return nil
}
