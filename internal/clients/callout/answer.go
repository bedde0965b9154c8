package callout

import (
	"bytes"
	"fmt"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"weir/internal/auth/operator"
	"weir/internal/config"
)

// asked holds the facts of a request that its answer must match.
type asked struct {
	service string // name of the service's account
	userKey string // the user nkey created for this login
	server  string // the id of this server
	xkey    string // the service's X key; empty if answers are not encrypted
}

// open returns the token of an answer, which the service may have encrypted.
func (k *Keys) open(answer []byte, q *asked) (string, error) {
	if len(answer) == 0 {
		return "", refusef("Auth callout violation: %q on account %q", "no reason supplied", q.service)
	}
	if q.xkey == "" || !bytes.HasPrefix(answer, []byte(nkeys.XKeyVersionV1)) {
		return string(answer), nil
	}
	token, err := k.curve.Open(answer, q.xkey)
	if err != nil {
		return "", refusef("Error decrypting auth callout response on account %q: %v", q.service, err)
	}
	return string(token), nil
}

// readResponse checks an answer as far as that is possible without knowing who may sign it. An
// answer that refuses the client is an error with the service's reason.
func readResponse(token string, q *asked, now time.Time) (*jwt.AuthorizationResponseClaims, error) {
	claims, err := config.DecodeToken(token, jwt.DecodeAuthorizationResponseClaims)
	if err != nil {
		return nil, sentence(err)
	}
	if err := operator.Validate(claims, now); err != nil {
		return nil, refusef("Authorization response had validation errors: %v", err)
	}
	switch {
	case claims.Subject != q.userKey:
		return nil, refusef("Auth callout violation: auth callout response is not for expected user")
	case claims.Audience != q.server:
		return nil, refusef("Auth callout violation: auth callout response is not for server")
	case claims.Error != "":
		return nil, refusef("Auth callout service returned an error: %s", claims.Error)
	}
	return claims, nil
}

// readUser checks the user of an answer as far as that is possible without knowing the
// accounts.
func readUser(token string, q *asked, now time.Time) (*jwt.UserClaims, error) {
	claims, err := config.DecodeToken(token, jwt.DecodeUserClaims)
	if err != nil {
		return nil, sentence(err)
	}
	if err := operator.Validate(claims, now); err != nil {
		return nil, refusef("Error validating user JWT: %v", err)
	}
	if claims.Subject != q.userKey {
		return nil, refusef("Expected authorized user of %q but got %q on account %q", q.userKey, claims.Subject, q.service)
	}
	return claims, nil
}

// Refusal is the reason why an answer is not accepted. It is a sentence for the log and the event,
// in nats-server's words.
type Refusal string

func (r Refusal) Error() string { return string(r) }

const errUnknownSigner = Refusal("Auth callout signing key is unknown")

func refusef(format string, args ...any) error { return Refusal(fmt.Sprintf(format, args...)) }

// sentence makes a refusal of a library's error, which begins with a small letter.
func sentence(err error) error {
	text := err.Error()
	first, size := utf8.DecodeRuneInString(text)
	return Refusal(string(unicode.ToUpper(first)) + text[size:])
}
