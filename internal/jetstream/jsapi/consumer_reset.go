package jsapi

import (
	"encoding/json"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/groupstate"
)

// consumerReset answers $JS.API.CONSUMER.RESET.<stream>.<consumer> on the stream's leader. Delivery
// starts over after the ack floor, or at the requested sequence.
func (c *call) consumerReset() *apierr.Error {
	var req api.ConsumerResetRequest
	if len(c.Body) > 0 {
		if err := json.Unmarshal(c.Body, &req); err != nil {
			return apierr.JSInvalidJSONErr(err)
		}
	}
	st, err := c.replica(nil)
	if st == nil {
		return err
	}
	st.SyncAll(c.svc.ctx, []string{c.consumer()}) // the ack floor must include the latest acks
	cmd := &groupstate.ConsumerReset{Name: c.consumer(), Seq: req.Seq}
	st.View(func(m *groupstate.Machine) {
		x := m.Consumer(c.consumer())
		cmd.Lasts = x != nil && x.Config.DeliverPolicy == api.DeliverLastPerSubject
	})
	return c.proposeChange(st, c.consumer(), cmd, func(r groupstate.Reply) *apierr.Error {
		return c.describeConsumer(st, c.consumer(), func(info *api.ConsumerInfo) *apierr.Error {
			if info == nil {
				return apierr.JSConsumerNotFoundErr
			}
			if _, asked := wire.GetHeader(c.Header, api.StreamIdentityHeader); asked {
				if _, err := c.identify(st, subject.NewFilter(info.Config.Filters()...)); err != nil {
					return err
				}
			}
			return c.answer(api.ConsumerResetResponse{Response: c.response(), ConsumerInfo: info, ResetSeq: r.Start})
		})
	}, func() {})
}
