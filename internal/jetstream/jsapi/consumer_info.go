package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// consumerInfo answers $JS.API.CONSUMER.INFO.<stream>.<consumer> on the node where the consumer
// runs, so that the number of waiting pulls and the binding of a push consumer are exact. The
// answer reflects all acks that were sent before the request.
func (c *call) consumerInfo() *apierr.Error {
	st, err := c.replica(c.readNothing())
	if st == nil {
		return err
	}
	if !st.AwaitCurrent(c.consumer()) {
		return apierr.JSClusterNotAvailErr
	}
	return c.describeConsumer(st, c.consumer(), func(info *api.ConsumerInfo) *apierr.Error {
		if info == nil {
			return apierr.JSConsumerNotFoundErr
		}
		addStatus(info)
		return c.answer(api.ConsumerCreateResponse{Response: c.response(), ConsumerInfo: info})
	})
}
