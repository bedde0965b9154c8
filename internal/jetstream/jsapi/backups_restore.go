package jsapi

import (
	"errors"

	"weir/internal/base"
	"weir/internal/jetstream/backups"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// backupsRestore answers $JS.API.BACKUPS.RESTORE on the meta leader, with a series of answers. It
// restores the streams that are in the bucket but not in the cluster: those of the caller's account
// or, for the system account, those of all accounts. nats-server has no such request.
func backupsRestore(c *call) *apierr.Error {
	var req api.BackupsRestoreRequest
	if !isEmpty(c.Body) {
		if err := c.decode(&req); err != nil {
			return err
		}
	}
	if err := req.Check(); err != nil {
		return badBackupsRequest(err)
	}
	if req.AllowUnencrypted && !c.acc.IsSystem() {
		return badBackupsRequest(errors.New("only a user of the system account may allow unencrypted backups"))
	}
	if err := chooseAccount(c, &req.Account); err != nil {
		return err
	}
	err := c.svc.restorer.Restore(&backups.Request{BackupsRestoreRequest: req, Operator: c.acc.IsSystem()}, func(doc *api.BackupsRestoreResponse) {
		answer := *doc
		answer.Type, answer.Server = c.endpoint.response, c.svc.cfg.Name
		if answer.Done || answer.Error != nil {
			c.answer(answer)
			return
		}
		c.publish(nil, base.JSON(answer))
	})
	if err != nil {
		return apierr.WeirBackups(err)
	}
	return nil
}

// chooseAccount checks the account that a request about backups names. Only the system account may
// name another account, or leave the name empty to mean all accounts.
func chooseAccount(c *call, name *string) *apierr.Error {
	switch {
	case !c.acc.IsSystem() && *name != "" && *name != c.Account:
		return badBackupsRequest(errors.New("only a user of the system account may name another account"))
	case !c.acc.IsSystem():
		*name = c.Account
	case *name != "" && c.svc.cfg.Accounts.Account(*name) == nil: // a configured account may have any name
		if err := api.CheckName("an account", *name); err != nil {
			return badBackupsRequest(err)
		}
	}
	return nil
}

// badBackupsRequest is the usual error for a bad request, with the reason.
func badBackupsRequest(why error) *apierr.Error {
	e := *apierr.JSBadRequestErr
	e.Description += ": " + why.Error()
	return &e
}
