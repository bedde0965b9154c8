package operator

import (
	"fmt"
	"time"

	"weir/internal/config"
)

// Ending is an operator token that will expire or has expired.
type Ending struct {
	Until   time.Time
	Warning string
}

// Endings returns the operator tokens that have an expiry.
func Endings(o *config.Operator, now time.Time) (list []Ending) {
	for _, t := range o.Trusted {
		until := expiry(&t.Claims.ClaimsData)
		name := fmt.Sprintf("Trusted operator %q (%s)", t.Claims.Name, t.Claims.Subject)
		switch at := time.Unix(t.Claims.Expires, 0).UTC().Format(time.RFC3339); {
		case until.IsZero():
		case now.Before(until):
			list = append(list, Ending{until, fmt.Sprintf("%s has an expiration at %s; renew and reload before expiry to avoid authentication outage", name, at)})
		default:
			list = append(list, Ending{until, fmt.Sprintf("%s expired at %s, so its users cannot log in: renew its token and reload", name, at)})
		}
	}
	return list
}

// Warnings returns the warning of each Ending.
func Warnings(o *config.Operator, now time.Time) (list []string) {
	for _, e := range Endings(o, now) {
		list = append(list, e.Warning)
	}
	return list
}

// hasExpired reports whether all operator tokens with the key that has signed an account have
// expired. All tokens count for the stand-in of the system account, which has no issuer.
func hasExpired(o *config.Operator, issuer string, now time.Time) (expired bool) {
	for _, t := range o.Trusted {
		if issuer != "" && t.Claims.Subject != issuer && !t.Claims.SigningKeys.Contains(issuer) {
			continue
		}
		if until := expiry(&t.Claims.ClaimsData); until.IsZero() || now.Before(until) {
			return false
		}
		expired = true
	}
	return expired
}

// Expired returns a message for each operator token if all of them have expired, and nil otherwise.
func Expired(o *config.Operator, now time.Time) (list []string) {
	for _, t := range o.Trusted {
		if until := expiry(&t.Claims.ClaimsData); until.IsZero() || now.Before(until) {
			return nil
		}
		at := time.Unix(t.Claims.Expires, 0).UTC().Format(time.RFC3339)
		list = append(list, fmt.Sprintf("trusted operator %q JWT expired at %s", t.Claims.Subject, at))
	}
	return list
}
