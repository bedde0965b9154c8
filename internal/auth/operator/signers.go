package operator

import (
	"cmp"
	"encoding/base64"
	"encoding/json"
	"strings"
)

// restrictions are the fields of an account's JWT that take rights from its identity key. The JWT
// library that builds with this version of Go drops them.
type restrictions struct {
	// Strict means that only signing keys sign in the account's name.
	Strict bool `json:"strict_signing_key_usage"`
	// PublicKey is a post-quantum key that has replaced the identity key, or is empty.
	PublicKey string `json:"public_key"`
}

// restrictionsIn reads a JWT whose signature was checked. Fields that cannot be read restrict.
func restrictionsIn(token string) restrictions {
	parts := strings.Split(token, ".")
	if len(parts) != 3 {
		return restrictions{} // a stand-in has no JWT
	}
	var claims struct{ Nats restrictions }
	payload, err := base64.RawURLEncoding.DecodeString(parts[1])
	if err != nil || json.Unmarshal(payload, &claims) != nil {
		claims.Nats.Strict = true
	}
	return claims.Nats
}

// isIdentity reports whether a key is the account's identity key, and has not been replaced.
func (l *loaded) isIdentity(key string) bool {
	return key == l.claims.Subject && (l.PublicKey == "" || l.PublicKey == key)
}

// signsWith reports whether a key may sign users, activation tokens and the answers of a callout
// service in the account's name.
func (l *loaded) signsWith(key string) bool {
	if l.isIdentity(key) {
		return !l.Strict
	}
	return l.claims.SigningKeys.Contains(key)
}

// hasIssued reports whether claims are the account's. Unless issuer is the account's name, the
// claims must also name the account, which is passed as named.
func (l *loaded) hasIssued(issuer, named string) bool {
	return l.signsWith(issuer) && cmp.Or(named, issuer) == l.claims.Subject
}
