package config

import "weir/internal/config/syntax"

const blockCallout = "authorization.auth_callout"

// AuthCallout lets a service decide about logins.
type AuthCallout struct {
	Issuer  string   `read:"issuer"` // public account key that the service signs answers with
	Account string   // the account of the service
	Users   []string // names and nkeys that log in without a callout, such as the service's own
	XKey    string   `key:"xkey" read:"xkey"` // public curve key to encrypt requests for; empty means no encryption
	// AllowedAccounts lists the accounts whose configured users the service decides on, too. Users
	// of other accounts log in as usual. If the list is empty, the service decides on all users.
	AllowedAccounts []string
}

func decodeCallout(d *decoder, f *field, a *Authorization) {
	if !d.is(f, syntax.KindBlock) {
		return
	}
	c := &AuthCallout{Account: GlobalAccount}
	faults := len(d.faults)
	schemaOf[AuthCallout](blockCallout, nil).decode(d, f.Value.Fields, c)
	a.Callout = c
	switch {
	case len(d.faults) > faults:
	case c.Issuer == "":
		d.faults.Addf(f.Pos, "Authorization callouts require an issuer to be specified")
	case len(c.Users) == 0:
		d.faults.Addf(f.Pos, "Authorization callouts require authorized users to be specified")
	}
}

// callout looks for names in auth_callout that refer to nothing.
func (v *validator) callout() {
	c := v.cfg.Authorization.Callout
	if c == nil {
		return
	}
	if v.cfg.Operator.Enabled() {
		v.faultf(blockAuthorization, "auth_callout", "operators do not allow authorization callouts to be configured directly")
		return
	}
	if !v.cfg.hasAccount(c.Account) {
		v.faultf(blockCallout, "account", "auth_callout account %q not found in configured accounts", c.Account)
	}
	for _, name := range c.AllowedAccounts {
		if !v.cfg.hasAccount(name) {
			v.faultf(blockCallout, "allowed_accounts", "auth_callout allowed account %q not found in configured accounts", name)
		}
	}
}

func (c *Config) hasAccount(name string) bool {
	return name == GlobalAccount || name == c.SystemAccount || c.account(name) != nil
}

// User returns the configured user with the given name or nkey, or nil if there is none.
func (c *Config) User(name string) *User {
	lists := [][]User{c.Authorization.Users}
	if c.Authorization.Username != "" {
		lists = append(lists, []User{{Username: c.Authorization.Username, Password: c.Authorization.Password}})
	}
	for i := range c.Accounts {
		lists = append(lists, c.Accounts[i].Users)
	}
	for _, users := range lists {
		for i := range users {
			if users[i].Username == name || users[i].NKey == name {
				return &users[i]
			}
		}
	}
	return nil
}
