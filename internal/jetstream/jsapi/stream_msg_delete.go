package jsapi

import (
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
)

// streamMsgDelete answers $JS.API.STREAM.MSG.DELETE.<stream> on the stream's leader. nats-server
// lacks the field cancel.
func (c *call) streamMsgDelete() *apierr.Error {
	var req api.StreamMsgDeleteRequest
	st, err := c.replica(c.read(&req))
	if st == nil {
		return err
	}
	if req.Cancel != nil {
		return c.cancelJob(st, &req)
	}
	return c.proposeRemoval(st, &groupstate.DeleteMsg{Seq: req.Seq, NoErase: req.NoErase}, c.applied)
}

func (c *call) cancelJob(st *replica.Stream, req *api.StreamMsgDeleteRequest) *apierr.Error {
	if req.Seq != 0 || req.Cancel.Seq == 0 {
		return apierr.JSInvalidJSONErr("cancel: want seq in it, and none beside it")
	}
	cancel := func() *apierr.Error {
		if _, refused := st.WithdrawJob(*req.Cancel, &groupstate.DeleteMsg{Seq: req.Cancel.Seq, NoErase: req.NoErase}); refused != nil {
			return refused
		}
		st.AfterRunners(func() { c.contain(c.ok) })
		return nil
	}
	if !c.svc.waiters.Push(c.Account, func() { c.contain(cancel) }) {
		return apierr.JSStreamTooManyRequests
	}
	return nil
}
