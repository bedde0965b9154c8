package main

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"net/url"
	"os"
	"regexp"
	"strings"
	"time"

	"weir/internal/monitoring/problems"
	"weir/internal/protocol/wire"
)

const (
	localAddress = "127.0.0.1:4222"
	// greetingTimeout is how long a server may take to send its INFO.
	greetingTimeout = 2 * time.Second
)

// audience says what a command is about, which decides where scripts expect it to act.
type audience int

const (
	// ofServers is for commands that hooks run on a server, about that server's cluster.
	ofServers audience = iota
	// ofAccount is for commands that stand beside those of nats, about the streams of an account.
	ofAccount
	// ofThisMachine is for an answer on which scripts act here. A selected context never applies.
	ofThisMachine
)

// chooseServers decides whether the context that "nats context select" has chosen applies, and sets
// it in the login if so. docs/reference/flags.md states the rule.
func (s *session) chooseServers() error {
	l := &s.login
	selected := selectedContext()
	switch {
	case l.context != "" || l.noContext || selected == "":
		return nil
	case l.server != "" && s.audience == ofAccount:
		l.context, l.borrows = selected, true
		return nil
	case l.server != "":
		return nil
	}
	s.guessed = true
	applies := s.audience == ofAccount
	if s.terminal && s.audience != ofThisMachine { // a script may have a terminal, too
		monitored := s.overHTTP && s.listens(strings.TrimPrefix(defaultMonitorURL, "http://"))
		switch {
		case monitored: // that port shows all accounts
		case namesThisMachine(selected):
			applies = true
		case s.changes && (s.audience == ofServers || s.listens(localAddress)):
			return s.askWhich(selected)
		case !applies:
			applies = !s.listens(localAddress)
		}
	}
	if applies {
		l.context = selected
	}
	return nil
}

// askWhich lets the user choose between this machine and the selected context.
func (s *session) askWhich(selected string) error {
	switch s.askUser(fmt.Sprintf("Where do you want this change: on this [m]achine, or in the selected [c]ontext %s? ", visibleWord(selected))) {
	case "m", "machine":
	case "c", "context":
		s.login.context = selected
	default:
		return fmt.Errorf("nothing was changed. Add --no-context for this machine, or --context %s", problems.ShellWord(selected))
	}
	return nil
}

// namesThisMachine reports whether a context has only the default address, and leads no further.
func namesThisMachine(context string) bool {
	l := login{context: context}
	if l.applyContext() != nil || l.proxy+l.domain+l.apiPrefix+os.Getenv(proxyVariable) != "" {
		return false
	}
	return defaultServer.MatchString(l.server)
}

var defaultServer = regexp.MustCompile(`^((nats|tls)://)?([^,@]*@)?(127\.0\.0\.1|localhost|\[::1\])(:4222)?$|^$`)

// greeting returns the INFO of the server at an address, or nil.
func (s *session) greeting(address string) (info *wire.Info) {
	ctx, cancel := context.WithTimeout(s.ctx, greetingTimeout)
	defer cancel()
	conn, err := s.network.Dial(ctx, address)
	if err != nil {
		return nil
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	const enough = 1 << 20
	line, _ := bufio.NewReader(io.LimitReader(conn, enough)).ReadString('\n') // a part is no JSON
	if json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &info) != nil {
		return nil
	}
	return info
}

func (s *session) listens(address string) bool {
	ctx, cancel := context.WithTimeout(s.ctx, greetingTimeout)
	defer cancel()
	conn, err := s.network.Dial(ctx, address)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

// place names the cluster that the session is connected to, for questions and changes.
func (s *session) place() string { return s.describe(s.login.domain, s.login.apiPrefix) }

func (s *session) describe(domain, apiPrefix string) string {
	var details []string
	add := func(what, name string) {
		if name != "" {
			details = append(details, what+" "+visibleWord(name))
		}
	}
	add("context", s.login.context)
	add("domain", domain)
	add("API prefix", apiPrefix)
	text := "the server"
	if cluster := s.nc.ConnectedClusterName(); cluster != "" {
		text = "cluster " + visibleWord(cluster)
	} else if name := s.nc.ConnectedServerName(); name != s.nc.ConnectedServerId() {
		text = "server " + visibleWord(name)
	}
	text += " at " + s.connectedURL()
	if len(details) > 0 {
		text += " (" + strings.Join(details, ", ") + ")"
	}
	return text
}

// connectedURL returns the URL of the connection without its password or token.
func (s *session) connectedURL() string {
	u, err := url.Parse(s.nc.ConnectedUrl())
	if err != nil || u.Host == "" {
		return unknownServer
	}
	return (&url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path}).String()
}

// unknownServer stands in advice for an address that the user has to fill in. It is no valid URL.
const unknownServer = "HOST:PORT"

// targetFlags returns the flags with which another command of weir or nats reaches the same
// streams. They include no secret.
func (s *session) targetFlags() string {
	given := &s.given
	flags := s.serverFlags() + s.loginBlanks()
	for _, f := range [][2]string{{"--js-domain", given.domain}, {"--js-api-prefix", given.apiPrefix}} {
		if f[1] != "" {
			flags += " " + f[0] + " " + problems.ShellWord(f[1])
		}
	}
	return flags
}

// serverFlags returns the flags with which another command reaches the same servers.
func (s *session) serverFlags() string {
	flags := "--server " + problems.ShellWord(s.connectedURL())
	if s.given.proxy != "" { // its URL may have a password
		flags += " --socks-proxy " + unknownServer
	}
	context := "--context " + problems.ShellWord(s.login.context)
	switch {
	case s.login.context == "":
		return flags + " --no-context"
	case s.given.server+s.given.proxy == "":
		return context
	}
	return flags + " " + context
}

// userBlanks stands in advice for a login that the user has to fill in.
const userBlanks = " --user USER --password PASSWORD"

// loginBlanks returns the flags of the login that was on the command line, with blanks for their
// values. Without them, advice would act in the account of no_auth_user.
func (s *session) loginBlanks() (flags string) {
	s.flags.Visit(func(f *flag.Flag) {
		switch f.Name {
		case "user", "password", "token", "creds", "nkey", "jwt", "seed", "tlscert", "tlskey":
			flags += " --" + f.Name + " " + strings.ToUpper(f.Name)
		}
	})
	if flags == "" && strings.Contains(s.given.server, "@") {
		return userBlanks
	}
	return flags
}
