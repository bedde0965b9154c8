package operator

import "cmp"

// signsWith reports whether a key may sign users, activation tokens and the answers of a callout
// service in the account's name.
func (l *loaded) signsWith(key string) bool {
	if key == l.claims.Subject {
		return !l.claims.StrictSigningKeyUsage
	}
	return l.claims.SigningKeys.Contains(key)
}

// hasIssued reports whether claims are the account's. Unless issuer is the account's name, the
// claims must also name the account, which is passed as named.
func (l *loaded) hasIssued(issuer, named string) bool {
	return l.signsWith(issuer) && cmp.Or(named, issuer) == l.claims.Subject
}
