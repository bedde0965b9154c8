package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"weir/internal/config/syntax"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"
)

// Operator says whose accounts this server accepts. With Trusted or TrustedKeys set, the server is
// in operator mode: signed claims (JWTs) describe accounts and users in place of this
// configuration.
type Operator struct {
	Trusted []TrustedOperator `key:"operator" reload:"live"` // CheckOperators limits what a reload may change
	// TrustedKeys are public operator keys, in place of Trusted.
	TrustedKeys []string `read:"operator keys"`
	// PinnedAccounts are the only accounts that may connect, besides the system account; nil allows
	// all.
	PinnedAccounts []string `key:"resolver_pinned_accounts" reload:"live" read:"account keys"`
	// DefaultSentinel is the user JWT for clients that present none. It is a bearer token.
	DefaultSentinel string `reload:"live"`
}

// TrustedOperator is an operator's own JWT.
type TrustedOperator struct {
	Token  string
	Claims *jwt.OperatorClaims
}

// Enabled reports whether the server is in operator mode.
func (o *Operator) Enabled() bool { return len(o.Trusted) > 0 || len(o.TrustedKeys) > 0 }

// decodeOperators reads operator JWTs. Each is given literally or as the path of a file.
func decodeOperators(d *decoder, f *field, c *Config) {
	list, ok := readStrings(d, f)
	if !ok {
		return
	}
	c.Operator.Trusted = nil
	for _, text := range list {
		o, err := readOperator(text)
		if errors.Is(err, ErrPostQuantum) {
			d.fault(f, "has a key that "+postQuantum)
			continue
		}
		if err != nil {
			d.faults.Addf(f.Value.Pos, "error parsing operator JWT: %v", err)
			continue
		}
		c.Operator.Trusted = append(c.Operator.Trusted, o)
	}
	c.fillFromOperator()
}

// fillFromOperator takes settings that the file does not have from the operators' JWTs. Keys that
// come later win.
func (c *Config) fillFromOperator() {
	if named := c.Operator.systemAccounts(); c.SystemAccount == DefaultSystemAccount && len(named) > 0 {
		c.SystemAccount = named[0]
	}
	if len(c.Operator.Trusted) != 1 {
		return
	}
	claims := c.Operator.Trusted[0].Claims
	if c.Resolver.Type == "" && claims.AccountServerURL != "" {
		c.Resolver.Type, c.Resolver.URL = ResolverURL, strings.TrimSuffix(claims.AccountServerURL, "/")+"/accounts"
	}
}

// tokenStart is what every JWT begins with: '{"' in base64.
const tokenStart = "eyJ"

func readOperator(text string) (o TrustedOperator, err error) {
	o.Token = strings.TrimSpace(text)
	if !strings.HasPrefix(o.Token, tokenStart) {
		raw, err := readFile(text)
		if err == nil {
			raw, err = PlainText(raw)
		}
		if err != nil {
			return o, err
		}
		o.Token, err = nkeys.ParseDecoratedJWT(raw) // that of package jwt knows fewer banners
		if err != nil {
			return o, err
		}
		o.Token = strings.TrimSpace(o.Token)
	}
	o.Claims, err = DecodeToken(o.Token, jwt.DecodeOperatorClaims)
	if err != nil {
		return o, err
	}
	var result jwt.ValidationResults
	o.Claims.Operator.Validate(&result)
	if result.IsBlocking(false) {
		return o, result.Errors()[0]
	}
	return o, nil
}

// systemAccounts returns the distinct system accounts that the operators name. An operator need not
// name one.
func (o *Operator) systemAccounts() (keys []string) {
	for _, t := range o.Trusted {
		if key := t.Claims.SystemAccount; key != "" && !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	return keys
}

// canSign reports whether accounts can be signed at all: strict operators only sign with signing
// keys.
func (o *Operator) canSign() bool {
	return len(o.TrustedKeys) > 0 || slices.ContainsFunc(o.Trusted, func(t TrustedOperator) bool {
		return !t.Claims.StrictSigningKeyUsage || len(t.Claims.SigningKeys) > 0
	})
}

// CheckOperators returns an error if a reload would make the server trust other operators. The same
// operators may have new claims, such as new signing keys.
func CheckOperators(old, new *Config) error {
	const refused = "config reload not supported for TrustedOperators: "
	before, after := old.Operator.Trusted, new.Operator.Trusted
	if len(before) != len(after) {
		return errors.New(refused + "operator count changed")
	}
	for i := range before {
		if key := before[i].Claims.Subject; key != after[i].Claims.Subject {
			return fmt.Errorf(refused+"operator subject change from %q requires a server restart", key)
		}
	}
	return nil
}

func readOperatorKeys(d *decoder, f *field) ([]string, bool) {
	return readKeys(d, f, nkeys.IsValidPublicOperatorKey, "%q is not a valid public operator nkey")
}

func readAccountKeys(d *decoder, f *field) ([]string, bool) {
	return readKeys(d, f, nkeys.IsValidPublicAccountKey, `pinned account key "%s" is not a valid public account nkey`)
}

func readKeys(d *decoder, f *field, valid func(string) bool, fault string) ([]string, bool) {
	keys, ok := readStrings(d, f)
	for _, key := range keys {
		if isPostQuantum(key) {
			d.fault(f, postQuantum)
			ok = false
		} else if !valid(key) {
			d.faults.Addf(f.Value.Pos, fault, syntax.Conceal(f.Value, key))
			ok = false
		}
	}
	return keys, ok
}

// operator reports settings that contradict operator mode.
func (v *validator) operator() {
	c, o := v.cfg, &v.cfg.Operator
	if o.DefaultSentinel != "" {
		if err := o.checkSentinel(); err != nil {
			// The error does not contain the token.
			v.faults.Addf(c.keyPos[blockTop+" default_sentinel"], "%v", err)
		}
	}
	if !o.Enabled() {
		return
	}
	if len(c.Accounts) > 0 {
		v.faultf(blockTop, "accounts", "operators do not allow Accounts to be configured directly")
	}
	if len(c.Authorization.Users) > 0 {
		v.faultf(blockTop, "authorization", "operators do not allow users to be configured directly")
	}
	if len(o.Trusted) > 0 && len(o.TrustedKeys) > 0 {
		v.faultf(blockTop, "trusted_keys", "conflicting options for 'TrustedKeys' and 'TrustedOperators'")
	}
	if named := o.systemAccounts(); len(named) > 1 {
		v.faultf(blockTop, "operator", "system_account in operator JWTs must be identical")
	} else if len(named) == 1 && named[0] != c.SystemAccount {
		v.faultf(blockTop, "system_account", "system_account in config and operator JWT must be identical")
	}
	if !o.canSign() {
		v.faultf(blockTop, "operator", "trusted operators produced no usable signing keys")
	}
	if isPostQuantum(c.SystemAccount) {
		v.faultf(blockTop, "system_account", "system_account %s", postQuantum)
	} else if c.SystemAccount != DefaultSystemAccount && !nkeys.IsValidPublicAccountKey(c.SystemAccount) {
		v.faultf(blockTop, "system_account", "system_account %q is not a public account nkey, as operators need", c.SystemAccount)
	}
	if c.NoAuthUser != "" {
		v.faultf(blockTop, "no_auth_user", "no_auth_user not compatible with Trusted Operator")
	}
	v.resolver()
}

// resolver reports settings that the resolver lacks.
func (v *validator) resolver() {
	r := &v.cfg.Resolver
	switch r.Type {
	case "":
		v.faultf(blockTop, "operator", "operators need a resolver for the JWTs of accounts, such as resolver: MEMORY with resolver_preload")
	case ResolverURL:
		if len(r.Preload) > 0 {
			v.faultf(blockTop, "resolver_preload", "resolver preloads only available for writeable resolver types MEM/DIR/CACHE_DIR")
		}
	case ResolverFull, ResolverCache:
		if v.cfg.SystemAccount == DefaultSystemAccount {
			v.faultf(blockTop, "resolver", "using nats based account resolver - the system account needs to be specified in configuration or the operator jwt")
		}
	}
}

func (o *Operator) checkSentinel() error {
	if !o.Enabled() {
		return fmt.Errorf("default sentinel requires operators and accounts")
	}
	user, err := DecodeToken(o.DefaultSentinel, jwt.DecodeUserClaims)
	if err != nil {
		return fmt.Errorf("default sentinel JWT not valid")
	}
	// A user of a scoped key gets its settings from the key's template, which is known only at the
	// login.
	if !user.BearerToken && !(user.IssuerAccount != "" && user.HasEmptyPermissions()) {
		return fmt.Errorf("default sentinel must be a bearer token")
	}
	return nil
}
