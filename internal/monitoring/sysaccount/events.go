package sysaccount

import (
	"crypto/sha256"
	"crypto/x509"
	"encoding/json"
	"slices"

	"weir/internal/auth/account"
	"weir/internal/clients/conn"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/router"
)

// Types of the events.
const (
	clientConnectType      = "io.nats.server.advisory.v1.client_connect"
	clientDisconnectType   = "io.nats.server.advisory.v1.client_disconnect"
	accountConnectionsType = "io.nats.server.advisory.v1.account_connections"
)

// clientConnected is the event for a client that has connected.
type clientConnected struct {
	api.Advisory
	Server *Identity       `json:"server"`
	Client *api.ClientInfo `json:"client"`
}

// clientDisconnected is the event for a client that has disconnected. Sent and Received are from
// the client's point of view.
type clientDisconnected struct {
	clientConnected
	Sent     monitor.DataStats `json:"sent"`
	Received monitor.DataStats `json:"received"`
	Reason   string            `json:"reason"`
}

// accountConnections tells how many clients an account has here.
type accountConnections struct {
	api.Advisory
	Server *Identity `json:"server"`
	*monitor.AccountStat
}

var _ conn.Observer = (*Service)(nil)

// Connected publishes the event for a client that has connected. Without a subscriber, the event is
// only remembered.
func (s *Service) Connected(c *conn.ConnInfo) {
	s.connectionsChanged(c.Account)
	subject, event := "$SYS.ACCOUNT."+c.Account+".CONNECT", &clientEvent{s, s.advisory(clientConnectType), c, false}
	s.cfg.Remember("CONNECT", c.Account, subject, event)
	s.publish(subject, event)
}

// Disconnected publishes the event for a client that has disconnected or was refused. As in
// nats-server, the event for a client that never had an account names $G. Such an event is
// remembered for the system account only, because it has the user name that the client gave, which
// may be a password of another account.
func (s *Service) Disconnected(c *conn.ConnInfo) {
	var subjects []string
	reader := c.Account
	if c.Account != "" {
		s.connectionsChanged(c.Account)
	} else {
		reader = s.acc.Name()
		unknown := *c
		unknown.Account, unknown.NameTag = account.GlobalName, account.GlobalName
		if c = &unknown; c.Reason.LoginRefused() {
			subjects = append(subjects, "$SYS.SERVER."+s.cfg.Identity.ID+".CLIENT.AUTH.ERR")
		}
	}
	event, last := &clientEvent{s, s.advisory(clientDisconnectType), c, true}, "$SYS.ACCOUNT."+c.Account+".DISCONNECT"
	s.cfg.Remember("DISCONNECT", reader, last, event)
	for _, subject := range append(subjects, last) {
		s.publish(subject, event)
	}
}

// clientEvent reports that a client connected or disconnected. Its document is built on request.
type clientEvent struct {
	from *Service
	api.Advisory
	client *conn.ConnInfo
	left   bool
}

var _ monitor.PrivateEvent = (*clientEvent)(nil)

// WithoutTexts leaves out the name of a refused login.
func (e *clientEvent) WithoutTexts() any {
	return &clientEvent{e.from, e.Advisory, monitor.WithoutRefusedName(e.client), e.left}
}

// MarshalJSON makes the document.
func (e *clientEvent) MarshalJSON() ([]byte, error) {
	if !e.left {
		return json.Marshal(clientConnected{e.Advisory, e.from.Identity(), eventClient(e.client)})
	}
	doc := e.from.clientDisconnected(eventClient(e.client), e.client)
	doc.Advisory = e.Advisory
	return json.Marshal(doc)
}

func (s *Service) clientDisconnected(client *api.ClientInfo, c *conn.ConnInfo) clientDisconnected {
	client.RTT, client.Stop = c.RTT, c.Stop
	return clientDisconnected{
		clientConnected: clientConnected{s.advisory(clientDisconnectType), s.Identity(), client},
		Sent:            monitor.DataStats{Msgs: c.InMsgs, Bytes: c.InBytes},
		Received:        monitor.DataStats{Msgs: c.OutMsgs, Bytes: c.OutBytes},
		Reason:          string(c.Reason),
	}
}

// connectionsChanged publishes the counts of an account. Counting looks at all clients, so the
// worker does it.
func (s *Service) connectionsChanged(account string) {
	if !s.countsHeard(account) {
		return
	}
	// If the queue is full, the next change publishes the counts.
	_ = s.jobs.add(0, func() { s.publishCounts(monitor.AccstatzOptions{Accounts: []string{account}, IncludeUnused: true}) })
}

// countSubjects returns the two subjects that the number of an account's connections is published
// on.
func countSubjects(account string) [2]string {
	return [...]string{"$SYS.ACCOUNT." + account + ".SERVER.CONNS", "$SYS.SERVER.ACCOUNT." + account + ".CONNS"}
}

func (s *Service) countsHeard(account string) bool {
	subjects := countSubjects(account)
	return slices.ContainsFunc(subjects[:], func(subject string) bool { return s.cfg.Router.HasInterest(s.acc, subject) })
}

// publishAllCounts publishes the counts again, for new subscribers.
func (s *Service) publishAllCounts() {
	if slices.ContainsFunc(s.cfg.Accounts.Accounts(), func(a *account.Account) bool { return s.countsHeard(a.Name()) }) {
		s.publishCounts(monitor.AccstatzOptions{})
	}
}

func (s *Service) publishCounts(of monitor.AccstatzOptions) {
	for _, st := range s.cfg.Monitor.Accstatz(of).Accounts {
		for _, subject := range countSubjects(st.Account) {
			s.publish(subject, s.accountConnections(st))
		}
	}
}

func (s *Service) accountConnections(st *monitor.AccountStat) accountConnections {
	return accountConnections{s.advisory(accountConnectionsType), s.Identity(), st}
}

func (s *Service) advisory(kind string) api.Advisory {
	return api.Advisory{Type: kind, ID: router.NewID(), Time: s.cfg.Clock.Now().UTC()}
}

func eventClient(c *conn.ConnInfo) *api.ClientInfo {
	return &api.ClientInfo{
		Start: &c.Start, Host: c.IP, ID: c.CID, Account: c.Account, User: c.AuthorizedUser, Name: c.Name,
		Lang: c.Lang, Version: c.Version, NameTag: c.NameTag,
		Jwt: c.JWT, IssuerKey: c.IssuerKey, Tags: c.Tags, Kind: c.Kind, ClientType: c.Type, MQTTClient: c.MQTTClient,
	}
}

// LoginRefused publishes why a client was refused, in the account of its auth callout service.
func (s *Service) LoginRefused(service *account.Account, client *api.ClientInfo, reason string) {
	const subject = "$SYS.ACCOUNT.CLIENT.AUTH.ERR"
	if !s.cfg.Router.HasInterest(service, subject) {
		return
	}
	client.Stop = new(s.cfg.Clock.Now().UTC())
	s.send(service, subject, clientDisconnected{
		clientConnected: clientConnected{s.advisory(clientDisconnectType), s.Identity(), client}, Reason: reason,
	})
}

// Types of the events about certificates of peers.
const (
	ocspLinkInvalidType  = "io.nats.server.advisory.v1.ocsp_peer_link_invalid"
	ocspPeerRejectedType = "io.nats.server.advisory.v1.ocsp_peer_reject"
)

// certificate describes a certificate of a peer.
type certificate struct {
	Subject     string `json:"subject,omitempty"`
	Issuer      string `json:"issuer,omitempty"`
	Fingerprint []byte `json:"fingerprint,omitempty"` // SHA-256
	Raw         []byte `json:"raw,omitempty"`
}

func describeCertificate(c *x509.Certificate) certificate {
	sum := sha256.Sum256(c.Raw)
	return certificate{c.Subject.String(), c.Issuer.String(), sum[:], c.Raw}
}

// ocspLinkInvalid is the event for a certificate in a peer's chain that its authority does not
// vouch for.
type ocspLinkInvalid struct {
	api.Advisory
	Link   certificate `json:"link"`
	Peer   certificate `json:"peer"`
	Server *Identity   `json:"server"`
	Reason string      `json:"reason"`
}

// ocspPeerRejected is the event for a connection that was refused because of such a certificate.
type ocspPeerRejected struct {
	api.Advisory
	Kind   string      `json:"kind"`
	Peer   certificate `json:"peer"`
	Server *Identity   `json:"server"`
	Reason string      `json:"reason"`
}

// LinkInvalid implements ocsp.Observer.
func (s *Service) LinkInvalid(link, peer *x509.Certificate, reason string) {
	s.publish(s.ocspSubject("LINK.INVALID"), ocspLinkInvalid{
		s.advisory(ocspLinkInvalidType), describeCertificate(link), describeCertificate(peer), s.Identity(), reason,
	})
}

// PeerRejected implements ocsp.Observer.
func (s *Service) PeerRejected(kind string, peer *x509.Certificate, reason string) {
	s.publish(s.ocspSubject("CONN.REJECT"), ocspPeerRejected{s.advisory(ocspPeerRejectedType), kind, describeCertificate(peer), s.Identity(), reason})
}

func (s *Service) ocspSubject(event string) string {
	return "$SYS.SERVER." + s.cfg.Identity.ID + ".OCSP.PEER." + event
}

const serviceLatencyType = "io.nats.server.metric.v1.service_latency"

// serviceLatency tells an account how long one of its services took.
type serviceLatency struct {
	api.Advisory
	*router.ServiceLatency
}

// SendLatency publishes how long a service took, in the account of the service.
func (s *Service) SendLatency(acc *account.Account, subject string, l *router.ServiceLatency) {
	s.send(acc, subject, serviceLatency{s.advisory(serviceLatencyType), l})
}

// traceReply is the trace of one message, with the identity of the server that made it.
type traceReply struct {
	Server *Identity `json:"server"`
	*router.TraceDocument
}

// SendTrace sends this server's trace of a message to the trace's destination.
func (s *Service) SendTrace(account, dest string, doc *router.TraceDocument) {
	if acc := s.cfg.Accounts.Account(account); acc != nil {
		s.send(acc, dest, traceReply{s.Identity(), doc})
	}
}
