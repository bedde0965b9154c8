package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"golang.org/x/net/proxy"

	"weir/internal/base"
	"weir/internal/config/syntax"
	"weir/internal/protocol/api"
)

// login holds the servers and credentials with which a command connects. They come from the same
// flags and variables as for the nats command.
type login struct {
	server, proxy, domain, apiPrefix, inboxPrefix string
	user, password, token, creds, nkey, jwt, seed string
	cert, key, ca                                 string
	tlsFirst                                      bool
	// context names a context of the nats command, which may also set the fields above.
	context   string
	noContext bool
	// borrows means that the context is only the selected one, and other servers are named.
	borrows bool
}

const proxyVariable = "NATS_SOCKS_PROXY"

func (l *login) define(set *flag.FlagSet) {
	for _, f := range []struct {
		to             *string
		name, variable string
	}{
		{&l.server, "server", "NATS_URL"}, {&l.server, "s", "NATS_URL"}, {&l.proxy, "socks-proxy", ""},
		{&l.user, "user", "NATS_USER"}, {&l.password, "password", "NATS_PASSWORD"}, {&l.token, "token", "NATS_TOKEN"},
		{&l.creds, "creds", "NATS_CREDS"}, {&l.nkey, "nkey", "NATS_NKEY"}, {&l.jwt, "jwt", ""}, {&l.seed, "seed", ""},
		{&l.cert, "tlscert", "NATS_CERT"}, {&l.key, "tlskey", "NATS_KEY"}, {&l.ca, "tlsca", "NATS_CA"},
		{&l.domain, "js-domain", ""}, {&l.apiPrefix, "js-api-prefix", ""}, {&l.inboxPrefix, "inbox-prefix", ""},
	} {
		set.StringVar(f.to, f.name, os.Getenv(f.variable), "")
	}
	set.BoolVar(&l.tlsFirst, "tlsfirst", false, "")
	// The later of these two flags counts, so that a context can be added to printed advice.
	set.StringVar(&l.context, "context", os.Getenv("NATS_CONTEXT"), "")
	set.BoolFunc("no-context", "", func(value string) (err error) {
		l.noContext, err = strconv.ParseBool(value)
		if l.noContext {
			l.context = ""
		}
		return err
	})
}

// applyVariables reads the variables that do not by themselves make a command log in, or lead it
// away from this machine. Each replaces only the same setting of a context, and none that is given.
func (l *login) applyVariables(given *login) {
	l.jwt, l.seed = cmp.Or(given.jwt, os.Getenv("NATS_JWT"), l.jwt), cmp.Or(given.seed, os.Getenv("NATS_SEED"), l.seed)
	if l.server+l.context != "" {
		l.proxy = cmp.Or(given.proxy, os.Getenv(proxyVariable), l.proxy)
	}
}

// isGiven reports whether the login says where or how to log in.
func (l *login) isGiven() bool { return *l != login{noContext: l.noContext} }

func (l *login) hasCredentials() bool { return l.user+l.token+l.creds+l.nkey+l.jwt != "" }

// connect logs in. told receives asynchronous errors, such as the server's refusal of a request.
func (l *login) connect(env *environment, name string, told func(error)) (*nats.Conn, error) {
	if l.domain != "" && l.apiPrefix != "" {
		return nil, errors.New("a JetStream domain and an API prefix exclude each other")
	}
	options, err := l.credentials()
	if err != nil {
		return nil, err
	}
	options = append(options, nats.Name(name), nats.MaxReconnects(-1), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { told(err) }))
	options = append(options, env.natsOptions...)
	path := func(file string) string { return strings.TrimPrefix(file, "file://") }
	for _, file := range []string{l.cert, l.key, l.ca} {
		if _, err := os.Stat(path(file)); file != "" && err != nil { // the value may be the key itself
			return nil, errors.New("--tlscert, --tlskey or --tlsca names no file that can be read")
		}
	}
	if l.cert != "" || l.key != "" {
		options = append(options, nats.ClientCert(path(l.cert), path(l.key)))
	}
	if l.ca != "" {
		options = append(options, nats.RootCAs(path(l.ca)))
	}
	if l.inboxPrefix != "" {
		options = append(options, nats.CustomInboxPrefix(l.inboxPrefix))
	}
	if l.tlsFirst {
		options = append(options, nats.TLSHandshakeFirst())
	}
	if l.proxy != "" {
		dialer, err := proxyDialer(l.proxy, env.network)
		if err != nil {
			return nil, err
		}
		options = append(options, nats.SetCustomDialer(dialer), nats.SkipHostLookup())
	}
	nc, err := nats.Connect(cmp.Or(l.server, nats.DefaultURL), options...)
	if errors.Is(err, nats.ErrAuthorization) {
		err = fmt.Errorf("%w. Log in with --user and --password, --creds or --context", err)
	}
	if err != nil {
		return nil, withoutSecrets(cmp.Or(l.server, nats.DefaultURL), err)
	}
	return nc, nil
}

func proxyDialer(address string, network base.Network) (dialer proxy.Dialer, err error) {
	u, err := url.Parse(address)
	if err == nil {
		dialer, err = proxy.FromURL(u, directDialer{network})
	}
	if err != nil { // which would repeat the password
		return nil, errors.New("--socks-proxy must be a URL such as socks5://host:1080")
	}
	return dialer, nil
}

// directDialer reaches a proxy.
type directDialer struct{ network base.Network }

func (d directDialer) Dial(_, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), statusTimeout)
	defer cancel()
	return d.network.Dial(ctx, address)
}

// withoutSecrets names the servers in the error of a connection, without the passwords and tokens
// in their URLs. A password with a comma or a slash spoils its URL, and the error would repeat
// pieces of it. So everything before the last "@" is hidden.
func withoutSecrets(servers string, err error) error {
	shown := syntax.RedactAddress(servers)
	at := strings.LastIndexByte(servers, '@')
	switch {
	case errors.As(err, new(*url.Error)):
		err = errors.New("this is not a URL. Use --password for a password with special characters")
	case at >= 0 && strings.ContainsAny(strings.Replace(servers[:at], "://", "", 1), ",/?#") && errors.As(err, new(*net.OpError)):
		err = nats.ErrNoServers
	}
	return fmt.Errorf("%s: %w", shown, err)
}

// apiSubject returns the subject of a JetStream API request, with the login's domain or prefix.
func (l *login) apiSubject(request string) string {
	if l.apiPrefix != "" {
		return strings.TrimSuffix(l.apiPrefix, ".") + "." + request
	}
	if l.domain != "" {
		return api.DomainPrefix(l.domain) + request
	}
	return api.Prefix + request
}
