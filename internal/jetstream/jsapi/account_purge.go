package jsapi

import (
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// accountPurge answers $JS.API.ACCOUNT.PURGE.<account> (system account) on the meta leader. It
// deletes all streams of the account, and leaves its backups to the system account.
func (c *call) accountPurge() *apierr.Error {
	if err := c.svc.restorer.Withhold(c.arg(0)); err != nil {
		return apierr.WeirBackups(err)
	}
	if result, ok := c.proposeMeta(&meta.AccountPurge{Account: c.arg(0)}); !ok {
		return result.Err
	}
	return c.answer(api.AccountPurgeResponse{Response: c.response(), Initiated: true})
}
