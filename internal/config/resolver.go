package config

import (
	"errors"
	"net/url"
	"strings"
	"time"

	"weir/internal/config/syntax"

	"github.com/nats-io/jwt/v2"
)

// ResolverType says where account JWTs come from in operator mode.
type ResolverType string

// The types.
const (
	ResolverMemory ResolverType = "MEMORY" // the preloaded JWTs
	ResolverURL    ResolverType = "URL"    // an account server
	ResolverFull   ResolverType = "FULL"   // a directory with every account
	ResolverCache  ResolverType = "CACHE"  // a directory with the accounts in use
)

// Resolver holds the keys resolver, resolver_tls and resolver_preload.
type Resolver struct {
	Type ResolverType `reload:"restart"`                 // empty if not configured
	URL  string       `key:"/resolver" reload:"restart"` // the key of an account is appended to it

	Dir string `reload:"restart"`
	// Limit is the most accounts that the directory takes; 0 is unlimited.
	Limit int `read:"limit"`
	// TTL is how long a cache keeps an unused account; 0 means until its JWT expires.
	TTL time.Duration
	// Interval is the time between two comparisons with another server's directory.
	Interval time.Duration
	// Timeout bounds the wait for other servers.
	Timeout time.Duration
	// AllowDelete accepts requests to delete accounts. With HardDelete their files are removed;
	// without it they are renamed.
	AllowDelete, HardDelete bool

	// TLS is for the connections to the account server; nil means the system's defaults.
	TLS *TLS `key:"/resolver_tls"`

	// Preload is account JWTs by account key, for every type but URL.
	Preload map[string]string `key:"/resolver_preload"`
}

// Defaults of the directories.
const (
	defaultResolverInterval = time.Minute
	defaultResolverTimeout  = 1900 * time.Millisecond
	defaultCacheLimit       = 1000
)

const blockResolver = "resolver" // the block's name in options.csv

const badResolver = `error parsing account resolver, should be MEM or  URL("url") or a map containing dir and type state=[FULL|CACHE])`

func decodeResolver(d *decoder, f *field, r *Resolver) {
	switch f.Value.Kind {
	case syntax.KindString:
		text := strings.TrimSpace(f.Value.Text)
		if address, ok := cutCall(text, "URL"); ok {
			decodeResolverURL(d, f, address, r)
		} else {
			r.Type, r.URL = resolverType(text), ""
			if r.Type != ResolverMemory {
				d.faults.Addf(f.Value.Pos, badResolver)
			}
		}
	case syntax.KindBlock:
		decodeResolverBlock(d, f, r)
	default:
		d.fault(f, "must be MEMORY, URL(…) or a block, not %s", syntax.Describe(f.Value))
	}
}

// cutCall returns the text between the parentheses of name(…), without quotes.
func cutCall(text, name string) (argument string, ok bool) {
	if len(text) < len(name) || !strings.EqualFold(text[:len(name)], name) {
		return "", false
	}
	text, open := strings.CutPrefix(text[len(name):], "(")
	text, closed := strings.CutSuffix(text, ")")
	return strings.Trim(text, `"' `), open && closed
}

func decodeResolverURL(d *decoder, f *field, address string, r *Resolver) {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
		d.fault(f, "must have the http or https URL of an account server")
		return
	}
	r.Type, r.URL = ResolverURL, address
}

func resolverType(name string) ResolverType {
	switch strings.ToLower(name) {
	case "mem", "memory":
		return ResolverMemory
	case "full":
		return ResolverFull
	case "cache":
		return ResolverCache
	}
	return ""
}

func resolverSchema() schema[Resolver] {
	return schemaOf(blockResolver, map[string]handler[Resolver]{
		"type": func(d *decoder, f *field, r *Resolver) {
			if name, ok := readString(d, f); ok {
				r.Type = resolverType(name)
			}
		},
	})
}

func decodeResolverBlock(d *decoder, f *field, r *Resolver) {
	*r = Resolver{TLS: r.TLS, Preload: r.Preload, Timeout: -1}
	before := len(d.faults)
	resolverSchema().decode(d, f.Value.Fields, r)
	if len(d.faults) > before {
		return
	}
	for _, fault := range r.misfits() {
		d.faults.Addf(f.Value.Pos, "%s", fault)
	}
	if r.Interval == 0 {
		r.Interval = defaultResolverInterval
	}
	if r.Timeout < 0 {
		r.Timeout = defaultResolverTimeout
	}
	if r.Type == ResolverCache && r.Limit == 0 {
		r.Limit = defaultCacheLimit
	}
}

// misfits returns the faults of options that do not go together. Timeout must be -1 unless it was
// given.
func (r *Resolver) misfits() (faults []string) {
	add := func(wrong bool, text string) {
		if wrong {
			faults = append(faults, text)
		}
	}
	switch r.Type {
	case "":
		return []string{badResolver}
	case ResolverMemory:
		return nil
	case ResolverCache:
		add(r.Interval > 0, "CACHE does not accept sync")
		add(r.AllowDelete, "CACHE does not accept allow_delete")
		add(r.HardDelete, "CACHE does not accept hard_delete")
	case ResolverFull:
		add(r.TTL != 0, "FULL does not accept ttl")
		add(r.HardDelete && !r.AllowDelete, "hard_delete has no effect without delete")
	}
	add(r.Dir == "", "dir has no value and needs to point to a directory")
	add(r.Timeout == 0, "Fetch timeout 0s is too smal")
	return faults
}

// readPreload reads JWTs by account key.
func readPreload(d *decoder, f *field) (map[string]string, bool) {
	if !d.is(f, syntax.KindBlock) {
		return nil, false
	}
	preload := map[string]string{}
	for _, account := range f.Value.Fields.Fields {
		token, ok := readString(d, account)
		if !ok {
			continue
		}
		claims, err := DecodeToken(token, jwt.DecodeAccountClaims)
		switch {
		case errors.Is(err, ErrPostQuantum):
			d.fault(account, "has a key that "+postQuantum)
		case err != nil:
			d.faults.Addf(account.Value.Pos, "invalid account JWT")
		case claims.Subject != account.Key:
			d.warn(account, "has no effect: the JWT is that of account %s", claims.Subject)
		default:
			preload[account.Key] = token
		}
	}
	return preload, true
}
