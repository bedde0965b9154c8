package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
)

// isForbidden reports whether the sender of the request may not publish to the subject in a field;
// see router.Router.Authorize.
func (c *call) isForbidden(field string) (forbidden bool) {
	wire.VisitHeaders(c.Header, func(key, value []byte) bool {
		forbidden = string(key) == api.ForbiddenHeader && string(value) == field
		return !forbidden
	})
	return forbidden
}

// checkDestinations refuses to make a consumer write into a stream to which the sender may not
// publish. A consumer that has the subject keeps it, as workers repeat their request at each start.
func (c *consumerCreation) checkDestinations() *apierr.Error {
	asked, has := &c.req.Config, &api.ConsumerConfig{}
	c.st.View(func(m *groupstate.Machine) {
		if x := m.Consumer(asked.Name); x != nil {
			*has = *x.Config
		}
	})
	switch letters := asked.Metadata[api.DeadLetterField]; {
	case c.isForbidden(api.DeliverField) && asked.DeliverSubject != has.DeliverSubject:
		return apierr.WeirForbidden(api.DeliverField, asked.DeliverSubject)
	case c.isForbidden(api.DeadLetterField) && letters != has.Metadata[api.DeadLetterField]:
		return apierr.WeirForbidden(api.DeadLetterField, letters)
	}
	return nil
}
