package leaf

import (
	"encoding/base64"
	"fmt"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/config"
)

// logIn puts the remote's credentials into CONNECT. They come from its credentials file or nkey, or
// else from the URL.
func (d *dialling) logIn(c *connect) error {
	r := d.remote
	switch {
	case r.conf.Credentials != "":
		saved, err := r.server.cfg.ReadFile(r.conf.Credentials)
		if err != nil {
			return fmt.Errorf("credentials of the remote: %w", err)
		}
		defer clear(saved)
		text, err := config.PlainText(saved)
		if err != nil {
			return fmt.Errorf("credentials of the remote: %w", err)
		}
		defer clear(text)
		c.JWT, err = nkeys.ParseDecoratedJWT(text) // that of package jwt knows fewer banners
		if err != nil {
			return fmt.Errorf("credentials of the remote: %w", err)
		}
		pair, err := jwt.ParseDecoratedUserNKey(text)
		if err != nil {
			return fmt.Errorf("credentials of the remote: %w", err)
		}
		return d.sign(c, pair)
	case r.conf.NKeySeed != "":
		pair, err := nkeys.FromSeed([]byte(r.conf.NKeySeed))
		if err != nil {
			return fmt.Errorf("nkey of the remote: %w", err)
		}
		c.NKey, err = pair.PublicKey()
		if err != nil {
			return fmt.Errorf("nkey of the remote: %w", err)
		}
		return d.sign(c, pair)
	case d.to.User != nil:
		c.User = d.to.User.Username()
		if password, ok := d.to.User.Password(); ok {
			c.Password = password
		} else {
			c.Token = c.User // a lone name may be a user or a token
		}
	}
	return nil
}

func (d *dialling) sign(c *connect, pair nkeys.KeyPair) error {
	defer pair.Wipe()
	sig, err := pair.Sign([]byte(d.info.Nonce))
	if err != nil {
		return fmt.Errorf("sign the nonce: %w", err)
	}
	c.Signature = base64.RawURLEncoding.EncodeToString(sig)
	return nil
}
