package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// streamDelete answers $JS.API.STREAM.DELETE.<stream> on the meta leader, once the assignment is
// deleted and the other nodes know of it. From then on the name is free.
func (c *call) streamDelete() *apierr.Error {
	if err := c.readNothing(); err != nil {
		return err
	}
	if c.restoring() {
		return apierr.JSStreamNotFoundErr
	}
	result, ok := c.proposeMeta(&meta.StreamDelete{Account: c.Account, Name: c.stream()})
	if !ok {
		return result.Err
	}
	c.svc.cfg.Logger.Noticef("Stream %s > %s was deleted by %s", c.Account, c.stream(), c.requester())
	c.svc.whenSettled(ownWork, func() {
		if result.Assignment != nil {
			c.node.AwaitDeletionKnown(c.svc.ctx, result.Assignment)
		}
		c.ok()
		c.svc.adviseStream(c.acc, c.stream(), api.DeleteAction)
	})
	return nil
}
