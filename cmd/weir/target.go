package main

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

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
)

// chooseServers decides whether the context that "nats context select" has chosen applies, and sets
// it in the login if so. docs/flags.md states the rule.
func (s *session) chooseServers() error {
	l := &s.login
	selected := selectedContext()
	switch {
	case l.context != "" || l.noContext || selected == "":
		return nil
	case l.server != "" && s.audience == ofAccount:
		l.context = selected // for the login, as with nats
		return nil
	case l.server != "":
		return nil
	}
	s.guessed = true
	switch {
	case !s.terminal && s.audience == ofServers:
		return nil
	case !s.terminal && !s.changes:
		l.context = selected
		return nil
	}
	local, listens := s.greeting(localAddress)
	monitored := s.overHTTP && s.listens(strings.TrimPrefix(defaultMonitorURL, "http://"))
	if !listens && !monitored {
		l.context = selected
		return nil
	}
	if s.leadsTo(selected, local) {
		if !monitored { // that port shows all accounts
			l.context = selected
		}
		return nil
	}
	return s.askWhich(selected)
}

// askWhich lets the user choose between this machine and the selected context.
func (s *session) askWhich(selected string) error {
	both := fmt.Sprintf("a server runs on this machine, but the selected context %s leads elsewhere", visibleWord(selected))
	answer := ""
	if s.terminal {
		answer = s.askUser(fmt.Sprintf("Which do you mean? %s.\nThis [m]achine, or the [c]ontext? ", strings.ToUpper(both[:1])+both[1:]))
	}
	switch answer {
	case "m", "machine":
	case "c", "context":
		s.login.context = selected
	default:
		return fmt.Errorf("%s. Add --no-context for this machine, or --context %s", both, problems.ShellWord(selected))
	}
	return nil
}

// leadsTo reports whether a context leads to a server, or to another one of its cluster. It does
// not compare names, which different clusters share.
func (s *session) leadsTo(name string, server *wire.Info) bool {
	l := s.login
	l.context = name
	if server == nil || l.applyContext() != nil {
		return false
	}
	if s.audience == ofServers && (l.apiPrefix != "" || l.domain != "" && l.domain != server.Domain) {
		return false
	}
	if l.proxy == "" && slices.Contains([]string{"", nats.DefaultURL, localAddress}, l.server) {
		return true // also if the login fails
	}
	nc, err := l.connect(s.environment, s.flags.Name(), func(error) {})
	if err != nil {
		return false
	}
	defer nc.Close()
	return nc.ConnectedServerId() == server.ServerID || l.proxy == "" && slices.Contains(server.ConnectURLs, nc.ConnectedAddr())
}

// greeting returns the INFO of the server at an address. It is nil if TLS comes first there.
func (s *session) greeting(address string) (info *wire.Info, listens bool) {
	ctx, cancel := context.WithTimeout(s.ctx, greetingTimeout)
	defer cancel()
	conn, err := s.network.Dial(ctx, address)
	if err != nil {
		return nil, false
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	const enough = 1 << 20
	line, _ := bufio.NewReader(io.LimitReader(conn, enough)).ReadString('\n') // a part is no JSON
	if json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &info) != nil {
		return nil, true
	}
	return info, true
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
	flags := s.serverFlags()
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
