package jsapi

import (
	"weir/internal/protocol/apierr"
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
	st.View(func(m *groupstate.Machine) {
		x := m.Consumer(cmd.Name)
		cmd.Volatile = x != nil && consumer.IsVolatile(x.Config)
	})
	return c.proposeChange(st, cmd.Name, cmd, c.applied, func() {})
}
