package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
)

// consumerPause answers $JS.API.CONSUMER.PAUSE.<stream>.<consumer> on the stream's leader. A
// request without a time, or with a time in the past, resumes the consumer.
func (c *call) consumerPause() *apierr.Error {
	var req api.ConsumerPauseRequest
	st, err := c.replica(c.decodeOptional(&req))
	if st == nil {
		return err
	}
	cmd := &groupstate.ConsumerPause{Name: c.consumer()}
	if !req.PauseUntil.IsZero() {
		cmd.Until = &req.PauseUntil
	}
	return c.proposeChange(st, c.consumer(), cmd, func(groupstate.Reply) *apierr.Error {
		doc := api.ConsumerPauseResponse{Response: c.response(), PauseUntil: req.PauseUntil}
		if left := req.PauseUntil.Sub(c.svc.cfg.Clock.Now()); left > 0 {
			doc.Paused, doc.PauseRemaining = true, left
		}
		return c.answer(doc)
	}, func() {})
}
