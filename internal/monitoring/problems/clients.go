package problems

import (
	"fmt"
	"time"
)

// Rejected counts the clients that a server has lately refused or cut off for one reason.
type Rejected struct {
	Kind    Kind   // ClientsRefused, LoginsRefused or SlowClients
	Account string // empty if the clients have not logged in
	Count   int
	First   time.Time
	// NoCallout means that the auth callout service has not judged these logins.
	NoCallout bool
	// IP and Name are those of the last client.
	IP, Name string
}

// manyLogins is how many refused logins are more than a slip of the fingers.
const manyLogins = 5

// clients finds clients that cannot connect, or cannot stay.
func (s *search) clients() {
	for _, r := range s.Rejected {
		p := Problem{Kind: r.Kind, Severity: Warning, Subject: Subject{Server: s.Server, Account: r.Account}, Since: r.First, Title: serverName(s.Server)}
		p.Detail = "the last client came from " + r.IP
		if r.Name != "" {
			p.Detail += fmt.Sprintf(" and is called %.80q", r.Name)
		}
		connections := counted(r.Count, "connection was", "connections were")
		switch {
		case r.Kind == SlowClients:
			p.Title += " disconnects slow clients"
			p.Cause = connections + " closed because messages arrived faster than the client read them. Plain subscriptions lose these messages."
			p.Action = `"nats server report connections --state closed" names the clients. Make them faster, or let them pull from a stream.`
		case r.Kind == LoginsRefused && r.Count < manyLogins:
			continue
		case r.NoCallout:
			p.Title += " gets no answers from the auth callout service"
			p.Cause = connections + " refused because the service was offline, too slow or silent. Clients try again."
			p.Action = "Start the service, or more instances of it. Let it answer wrong credentials with an error. The server's log names its account."
		case r.Kind == LoginsRefused:
			p.Title += " refuses logins"
			p.Cause = connections + " refused for wrong credentials."
			p.Action = "The server's log names the users. Give these clients valid credentials, or stop them."
		case r.Account != "":
			p.Severity, p.Title = Critical, p.Title+" refuses clients of account "+r.Account
			p.Cause = "The account is at its max_connections. " + connections + " refused."
			p.Action = "Look for a program that leaks connections, or raise the account's limit."
		default:
			p.Severity, p.Title = Critical, p.Title+" refuses clients"
			p.Cause = "The server is at max_connections, or at its limit of open files. " + connections + " refused."
			p.Action = "Look for a program that leaks connections, raise the limit, or add servers."
		}
		s.add(p)
	}
}
