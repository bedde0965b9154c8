package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
)

// streamMsgDelete answers $JS.API.STREAM.MSG.DELETE.<stream> on the stream's leader.
func (c *call) streamMsgDelete() *apierr.Error {
	var req api.StreamMsgDeleteRequest
	st, err := c.replica(c.read(&req))
	if st == nil {
		return err
	}
	return c.proposeRemoval(st, &groupstate.DeleteMsg{Seq: req.Seq, NoErase: req.NoErase}, c.applied)
}
