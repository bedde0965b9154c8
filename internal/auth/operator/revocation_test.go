package operator

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/jwt/v2"

	"weir/internal/auth/account"
	"weir/internal/auth/operator/operatortest"
)

// reissue signs a user's claims again, so that they are dated now.
func (w *world) reissue(a *operatortest.Account, u *operatortest.User) *operatortest.User {
	w.t.Helper()
	claims, err := jwt.DecodeUserClaims(u.Token)
	if err != nil {
		w.t.Fatal(err)
	}
	again := *u
	again.Token, err = claims.Encode(a.KeyPair)
	if err != nil {
		w.t.Fatal(err)
	}
	return &again
}

// A revocation covers the tokens of one user, or of all users, that were issued up to and including
// its second.
func TestUsersIssuedAfterARevocationComeIn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, nil, nil)
		a := w.operator.Account("A")
		w.store(a)
		joe, jim := a.User("joe"), a.User("jim")
		connected := []*account.User{w.login(joe), w.login(jim)}
		expect := func(what string, want ...account.End) {
			t.Helper()
			for i, u := range connected {
				if _, end := recheck(u); end != want[i] {
					t.Errorf("%s: %s: %v, want %v", what, u.DisplayName, end, want[i])
				}
			}
		}
		a.Claims.Revoke(joe.Public)
		w.push(a)
		expect("joe is revoked", account.EndRevoked, account.Stays)
		w.refused("revoked", credentials(joe))
		w.refused("revoked", credentials(w.reissue(a, joe)))
		time.Sleep(time.Second)
		joe = w.reissue(a, joe)
		connected[0] = w.login(joe)

		a.Claims.Revoke(jwt.All)
		w.push(a)
		expect("all are revoked", account.EndRevoked, account.EndRevoked)
		w.refused("revoked", credentials(jim))
		time.Sleep(time.Second)
		w.login(w.reissue(a, jim))
	})
}

func TestConnectedUserEndsWithItsHours(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, nil, nil)
		a := w.operator.Account("A")
		w.store(a)
		now := time.Now().UTC()
		end := now.Add(time.Minute)
		u := w.login(a.User("joe", func(c *jwt.UserClaims) {
			c.Locale, c.Times = "UTC", []jwt.TimeRange{{Start: now.Format(time.TimeOnly), End: end.Format(time.TimeOnly)}}
		}))
		if !u.Expires.Equal(end) {
			t.Errorf("the connection is to end at %v, want %v", u.Expires, end)
		}
		time.Sleep(time.Minute)
		if _, end := recheck(u); end != account.EndUserExpired {
			t.Errorf("after its hours: %v", end)
		}
	})
}
