package jsapi

import (
	"context"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

const upgradeResponse = "io.weir.jetstream.api.v1.server_upgrade_response"

// upgradeInfo answers $JS.API.SERVER.UPGRADE.INFO. Any node does, because the meta leader may still
// run a release without this request.
func (c *call) upgradeInfo() *apierr.Error {
	u := c.node.Meta().Upgrade(c.svc.ctx)
	if len(u.Servers) == 0 {
		return apierr.JSClusterNotAvailErr
	}
	return c.answer(api.UpgradeResponse{Response: c.response(), Upgrade: u})
}

// upgradeFinish answers $JS.API.SERVER.UPGRADE.FINISH on the meta leader.
func (c *call) upgradeFinish() *apierr.Error {
	ctx, cancel := context.WithTimeout(c.svc.ctx, proposeTimeout)
	defer cancel()
	if err := c.node.Meta().FinishUpgrade(ctx); err != nil {
		return err
	}
	return c.upgradeInfo()
}
