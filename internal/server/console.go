package server

import (
	"crypto/tls"
	"errors"
	"net/http"

	"weir/internal/auth/account"
	"weir/internal/monitoring/console"
	"weir/internal/protocol/wire"
)

// newConsole returns the web console for the monitoring port, or nil if the console is off or there
// is no such port.
func (s *Server) newConsole() *console.Console {
	if !s.cfg.ServesConsole() || !s.cfg.HasMonitoringPort() {
		return nil
	}
	return console.New(console.Options{
		BasePath: s.cfg.HTTPBasePath, PlainHTTP: s.cfg.Console.PlainHTTP, Actions: s.cfg.Console.Actions,
		ServerName: s.name, ClusterName: s.clusterName(), Version: wire.ServerVersion, Servers: s.clusterSize,
		Known: s.knownServers, Removed: s.wasRemoved,
		Connect: s.clients.ConsoleConn, SystemAccount: func() string { return s.accounts.System().Name() },
		Access: func(cs *tls.ConnectionState) console.Access { return consoleAccess(s.accounts, cs) },
		Clock:  s.clock, Logger: s.log,
	})
}

// consoleAdvice says how to turn the console on.
const consoleAdvice = "Set console: true in the configuration and restart the server"

// consoleAccess says who may log in to the console over a connection.
func consoleAccess(accounts *account.Registry, cs *tls.ConnectionState) (a console.Access) {
	var err error
	a.Anybody, a.Closed, err = accounts.MayEnter(account.EntranceConsole, cs)
	switch {
	case err == nil:
	case errors.Is(err, account.ErrNotNamed):
		a.Notice = consoleAdvice + " to see streams and messages here without a password. " +
			"Everybody who can open this page will see them, too."
	case errors.Is(err, account.ErrNoCertificate):
		a.Notice = "Clients of this server need a certificate. Open the console over HTTPS, in a browser that has one."
	default:
		a.Notice = "The certificate of your browser is refused: " + err.Error()
	}
	return a
}

// serveConsoleOff answers requests for the console while it is off.
func serveConsoleOff(w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "The console of this server is off. "+consoleAdvice+".\n"+
		"Over the network it needs HTTPS: set https and tls, too.", http.StatusNotFound)
}

// logConsoleOff logs why the console is off, unless the configuration sets the option explicitly.
func (s *Server) logConsoleOff() {
	if s.console == nil && s.cfg.Console.Enabled == nil {
		s.log.Noticef("Console is off, as other machines can reach the monitoring port. %s to turn it on", consoleAdvice)
	}
}
