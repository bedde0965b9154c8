package config

import (
	"bytes"
	"encoding/base64"
	"errors"
	"regexp"
	"strings"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// The libraries for keys and tokens also know post-quantum algorithms. Those need rules that Weir
// lacks: keys are named by hashes, and logins are signed with a context. So they are refused here.

// postQuantum is the text of messages about keys, seeds and tokens of the algorithms ML-DSA.
const postQuantum = "is a post-quantum key, which this version does not support; create one with nsc or nk without an algorithm"

// ErrPostQuantum is the error for a token that is signed with a post-quantum key, or is about one.
var ErrPostQuantum = errors.New("the token has a key that " + postQuantum)

var postQuantumKey = regexp.MustCompile(`^S?[A-Z]PQ[235][A-Z2-7]{55,}$`)

// isPostQuantum reports whether a text is a post-quantum key or seed, or looks like one. An Ed25519
// key is shorter.
func isPostQuantum(text string) bool {
	return nkeys.Algorithm(text).IsPostQuantum() || postQuantumKey.MatchString(text)
}

// DecodeToken reads a token with one of the functions of package jwt. Nothing else may call those.
func DecodeToken[T jwt.Claims](token string, decode func(string) (T, error)) (T, error) {
	var none T
	encoded, _, _ := strings.Cut(token, ".")
	header, _ := base64.RawURLEncoding.DecodeString(encoded) // decode reports a bad one
	if bytes.Contains(header, []byte(`"ML-DSA-`)) {
		return none, ErrPostQuantum
	}
	claims, err := decode(token)
	if errors.Is(err, jwt.ErrAlgorithmMismatch) { // an Ed25519 key has signed for one
		return none, ErrPostQuantum
	}
	if err != nil {
		return none, err
	}
	if c := claims.Claims(); isPostQuantum(c.Issuer) || isPostQuantum(c.Subject) {
		return none, ErrPostQuantum
	}
	return claims, nil
}
