package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// consumerDelete answers $JS.API.CONSUMER.DELETE.<stream>.<consumer> on the stream's leader.
func (c *call) consumerDelete() *apierr.Error {
	st, err := c.replica(c.readNothing())
	if st == nil {
		return err
	}
	if st.AcksDelete() { // otherwise a message that the client has just acknowledged could stay
		st.SyncAll(c.svc.ctx, []string{c.consumer()})
	}
	cmd := &groupstate.ConsumerDelete{Name: c.consumer(), Time: c.svc.cfg.Clock.Now().UnixNano()}
	var deliver string
	st.View(func(m *groupstate.Machine) {
		if x := m.Consumer(cmd.Name); x != nil {
			cmd.Volatile, deliver = consumer.IsVolatile(x.Config), x.Config.DeliverSubject
		}
	})
	_, sparesBound := wire.GetHeader(c.Header, api.UnlessBoundHeader)
	if sparesBound && c.svc.cfg.Router.IsSubscribed(c.acc, deliver) {
		return apierr.JSConsumerNameExistErr
	}
	return c.proposeChange(st, cmd.Name, cmd, c.applied, func() {})
}
