package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// consumerNames answers $JS.API.CONSUMER.NAMES.<stream> on the stream's leader with a page of
// names. The request's field subject is accepted and ignored.
func (c *call) consumerNames() *apierr.Error {
	var req api.ConsumerNamesRequest
	st, err := c.replica(c.decodeOptional(&req))
	if st == nil {
		return err
	}
	names := st.ConsumerNames(false)
	from, to, paged := page(req.Offset, len(names), namesPage)
	return c.answer(api.ConsumerNamesResponse{Response: c.response(), Paged: paged, Consumers: names[from:to]})
}

// consumerList answers $JS.API.CONSUMER.LIST.<stream> on the stream's leader with a page of
// consumer infos. They reflect all deliveries and acks from before the request.
func (c *call) consumerList() *apierr.Error {
	var req api.ConsumerListRequest
	st, err := c.replica(c.decodeOptional(&req))
	if st == nil {
		return err
	}
	names := st.ConsumerNames(false)
	from, to, paged := page(req.Offset, len(names), listPage)
	doc := api.ConsumerListResponse{Response: c.response(), Paged: paged, Consumers: []*api.ConsumerInfo{}}
	clients, current := st.SyncAll(c.svc.ctx, names[from:to])
	if !current {
		return apierr.JSClusterNotAvailErr
	}
	take := func(info *api.ConsumerInfo) {
		clients.Complete(info)
		doc.Consumers = append(doc.Consumers, info)
	}
	return c.describeConsumers(st, names[from:to], take, func() *apierr.Error { return c.answer(doc) })
}
