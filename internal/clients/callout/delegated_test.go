package callout

import (
	"errors"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/operator"
)

// TestAnotherAccountSigns checks that an answer is refused if the user's account has signed it
// instead of the service's account, even though the service may place users in that account.
func TestAnotherAccountSigns(t *testing.T) {
	own, other := publicKey(must(nkeys.CreateAccount(nkeys.AlgEd25519))), publicKey(must(nkeys.CreateAccount(nkeys.AlgEd25519)))
	service := jwt.NewAccountClaims(own)
	service.Authorization.AllowedAccounts.Add(jwt.AnyAccount)
	r := &reply{response: jwt.NewAuthorizationResponseClaims(own), user: jwt.NewUserClaims(own)}
	r.response.Issuer, r.user.Issuer = other, other
	in := &operator.Login{AccountClaims: service, AccountSignsWith: func(key string) bool { return key == own }}
	if u, err := new(Delegated).judge(t.Context(), r, in); !errors.Is(err, errUnknownSigner) {
		t.Errorf("let in %v, %v", u, err)
	}
}
