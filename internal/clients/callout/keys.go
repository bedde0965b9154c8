package callout

import (
	"fmt"

	"github.com/nats-io/nkeys"
)

// Keys are a server's own key pairs, created at every start. The public signing key is the server's
// id.
type Keys struct {
	ID   string // public key that requests are signed with
	XKey string // public key that answers may be encrypted for

	signing, curve nkeys.KeyPair
}

// NewKeys makes the keys of a server that starts.
func NewKeys() (*Keys, error) {
	signing, err := nkeys.CreateServer(nkeys.AlgEd25519)
	if err != nil {
		return nil, fmt.Errorf("make the server's nkey: %w", err)
	}
	curve, err := nkeys.CreateCurveKeys(nkeys.AlgX25519)
	if err != nil {
		return nil, fmt.Errorf("make the server's xkey: %w", err)
	}
	k := &Keys{signing: signing, curve: curve}
	k.ID, err = signing.PublicKey()
	if err != nil {
		return nil, fmt.Errorf("server's nkey: %w", err)
	}
	k.XKey, err = curve.PublicKey()
	if err != nil {
		return nil, fmt.Errorf("server's xkey: %w", err)
	}
	return k, nil
}
