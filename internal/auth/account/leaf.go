package account

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"weir/internal/config"
)

// authenticateLeaf finds the user of a leaf node among the users of the leafnodes block.
func (r *Registry) authenticateLeaf(ctx context.Context, s *registryState, c *Credentials) (*User, error) {
	a := &s.leaves
	u, err := s.leafOf(c)
	if err != nil {
		return nil, err
	}
	if (u.ProxyRequired || a.ProxyRequired) && c.Proxy == "" {
		return nil, ErrProxyRequired
	}
	name := cmp.Or(u.Account, GlobalName)
	acc, err := r.Lookup(ctx, name)
	if err != nil {
		return nil, fmt.Errorf("%w: account %q: %w", ErrUnauthorized, name, err)
	}
	return keep(nil, u.Username, acc, config.User{Username: u.Username, Password: u.Password}), nil
}

// recheckLeaf is Recheck for a user of the leafnodes block.
func (s *registryState) recheckLeaf(u *User, c *Credentials) (*User, End) {
	now, err := s.leafOf(c)
	switch {
	case errors.Is(err, ErrBusy):
		return nil, EndUndecided
	case err != nil:
		return nil, EndCredentials
	case s.accounts.get(cmp.Or(now.Account, GlobalName)) != u.Account:
		return nil, EndRemoved
	}
	return u, Stays
}

// placesLeaves reports whether the leafnodes block decides which account a leaf node joins. It does
// if the block has users of its own, or if it names an account and the server is open to all. A
// server with an Authenticator is not open, even without configured users.
func (r *Registry) placesLeaves(s *registryState) bool {
	return s.leaves.HasUsers() || s.open && s.leaves.Account != "" && r.authenticator.Load() == nil
}

func (s *registryState) leafOf(c *Credentials) (*config.LeafUser, error) {
	if s.open && !s.leaves.HasUsers() {
		if s.entrances[c.Entrance].uncertified {
			return nil, errUncertified
		}
		return &config.LeafUser{Account: s.leaves.Account}, nil
	}
	return findLeaf(&s.leaves, c)
}

// findLeaf returns the entry of the block that the credentials are for.
func findLeaf(a *config.LeafAuthorization, c *Credentials) (*config.LeafUser, error) {
	if a.NKey != "" {
		if c.NKey != a.NKey {
			return nil, fmt.Errorf("%w: unknown nkey", ErrUnauthorized)
		}
		return &config.LeafUser{Username: a.NKey, Account: a.Account}, verifyNonce(c, c.NKey, c.Signature)
	}
	users := a.Users
	if a.Username != "" {
		users = []config.LeafUser{{Username: a.Username, Password: a.Password, Account: a.Account}}
	}
	find := func(name string) *config.LeafUser {
		if i := slices.IndexFunc(users, func(u config.LeafUser) bool { return u.Username == name }); i >= 0 {
			return &users[i]
		}
		return nil
	}
	if !c.MapCertificate || a.Username != "" && a.Password != "" {
		// A single user with a password is identified by the password, whatever name the
		// certificate has.
		return prove(find(c.User), c)
	}
	if c.TLS == nil || len(c.TLS.PeerCertificates) == 0 {
		return nil, fmt.Errorf("%w: the leaf has no certificate, which names the user", ErrUnauthorized)
	}
	names := make([]string, len(users))
	for i := range users {
		names[i] = users[i].Username
	}
	suitable := func(string) bool { return true }
	name, _ := NewCertificateUsers(slices.Values(names)).Find(c.TLS.PeerCertificates[0], suitable, func(string, ...any) {})
	return prove(find(name), c)
}

// prove returns the user if the credentials have its password.
func prove(u *config.LeafUser, c *Credentials) (*config.LeafUser, error) {
	if u == nil {
		return nil, ErrUnauthorized
	}
	if err := checkPassword(u.Password, c.Password); err != nil {
		return nil, err
	}
	return u, nil
}
