package account

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net/url"

	"weir/internal/config"
	"weir/internal/config/tlsconf"

	"github.com/nats-io/jwt/v2"
)

// Entrance is a way into the server: a protocol and the transport that carries it.
type Entrance uint8

// All entrances.
const (
	EntranceClient Entrance = iota
	EntranceWebSocket
	EntranceInProcess
	EntranceMQTT
	EntranceMQTTWebSocket
	EntranceLeaf
	EntranceLeafWebSocket
	EntranceRoute
	EntranceGateway
	EntranceFarLink // JetStream links to the servers of other clusters
	// EntranceConsole is for users of the web console. They connect to the monitoring port, and
	// their NATS client runs in this process.
	EntranceConsole
)

// entrances says, for each entrance, which blocks of the configuration decide on logins. A
// connection at an entrance without a row is refused.
var entrances = [...]entrance{
	EntranceClient:        {jwt.ConnectionTypeStandard, top, top, top, []block{top}},
	EntranceWebSocket:     {jwt.ConnectionTypeWebsocket, webSocket, webSocket, webSocket, []block{webSocket, top}},
	EntranceInProcess:     {jwt.ConnectionTypeInProcess, none, none, top, []block{top}},
	EntranceMQTT:          {jwt.ConnectionTypeMqtt, mqtt, mqtt, mqtt, []block{mqtt, top}},
	EntranceMQTTWebSocket: {jwt.ConnectionTypeMqttWS, webSocket, mqtt, mqtt, []block{mqtt, top}},
	EntranceLeaf:          {jwt.ConnectionTypeLeafnode, leafNodes, leafNodes, leafNodes, []block{top}},
	EntranceLeafWebSocket: {jwt.ConnectionTypeLeafnodeWS, webSocket, leafNodes, leafNodes, []block{webSocket, top}},
	EntranceRoute:         {"", cluster, cluster, cluster, nil},
	EntranceGateway:       {"", gateway, gateway, gateway, nil},
	EntranceFarLink:       {"", gateway, gateway, gateway, nil},
	EntranceConsole:       {jwt.ConnectionTypeInProcess, monitoring, top, top, []block{top}},
}

type entrance struct {
	// connection is the entrance's name in allowed_connection_types. It is empty for entrances of
	// servers, which are not users.
	connection string
	// carrier is the block whose tls settings encrypt the connection and decide whether a
	// certificate is required.
	carrier block
	// certificate is the block whose tls settings say what a certificate means: verify_and_map and
	// verify_cert_and_check_known_urls, with that block's ca_file, pinned_certs and ocsp_peer.
	certificate block
	// login is the block whose authorization, if it has one, replaces the server's users.
	login block
	// noAuthUser lists the blocks whose no_auth_user applies to clients without credentials. The
	// first block that sets one counts.
	noAuthUser []block
}

// block is a part of the configuration that has settings for logins.
type block uint8

const (
	none block = iota
	top
	webSocket
	mqtt
	leafNodes
	cluster
	gateway
	// monitoring is the port of http or https. It has no logins, so the rules of other blocks are
	// checked after it.
	monitoring
)

func (b block) tls(c *config.Config) *config.TLS {
	return [...]*config.TLS{
		top: c.TLS, webSocket: c.WebSocket.TLS, mqtt: c.MQTT.TLS, leafNodes: c.LeafNodes.TLS, cluster: c.Cluster.TLS, gateway: c.Gateway.TLS, monitoring: nil,
	}[b]
}

// single returns the user or token of a block's authorization. It is empty for top, whose user is
// among the server's users, and for leafNodes, which findLeaf reads.
func (b block) single(c *config.Config) (login config.Authorization) {
	return [...]config.Authorization{
		webSocket: c.WebSocket.Authorization, mqtt: c.MQTT.Authorization, cluster: c.Cluster.Authorization, gateway: c.Gateway.Authorization, monitoring: {},
	}[b]
}

// ownNoAuthUser returns a block's no_auth_user. It returns "" for top, whose no_auth_user is
// handled with the server's users.
func (b block) ownNoAuthUser(c *config.Config) string {
	return [...]string{top: "", webSocket: c.WebSocket.NoAuthUser, mqtt: c.MQTT.NoAuthUser, gateway: ""}[b]
}

// hosts returns the URLs of the other servers that a block configures.
func (b block) hosts(c *config.Config) (urls []*url.URL) {
	switch b {
	case cluster:
		urls = c.Cluster.Routes
	case gateway:
		for i := range c.Gateway.Remotes {
			urls = append(urls, c.Gateway.Remotes[i].URLs...)
		}
	}
	return urls
}

// configured is an entrance with the settings of one configuration.
type configured struct {
	*entrance
	carried    *config.TLS // the TLS settings of entrance.carrier
	tls        *config.TLS // the TLS settings of entrance.certificate
	single     config.Authorization
	noAuthUser string // the no_auth_user of this entrance alone
	// certified means that clients need a certificate, and that the carrier has not asked for one.
	certified bool
	// named means that clients without credentials are refused here, although other entrances may
	// accept them.
	named bool
	// uncertified means that the client port asks for certificates and this entrance does not. Who
	// needs no credentials there has proved something, so no one comes in here without them.
	uncertified bool
}

func configureEntrances(c *config.Config) []configured {
	list := make([]configured, len(entrances))
	for i := range entrances {
		e := &entrances[i]
		list[i] = configured{entrance: e, carried: e.carrier.tls(c), tls: e.certificate.tls(c), single: e.login.single(c)}
		for _, b := range e.noAuthUser {
			list[i].noAuthUser = b.ownNoAuthUser(c)
			if list[i].noAuthUser != "" {
				break
			}
		}
		if e.carrier == monitoring {
			list[i].certified = c.TLS != nil && !c.AllowNonTLS && c.TLS.MayRefuseClients()
			list[i].named = c.Console.Enabled == nil || !*c.Console.Enabled
		}
		hasOwnPort := e.carrier == webSocket || e.carrier == mqtt || e.carrier == leafNodes
		list[i].uncertified = hasOwnPort && c.SkipsCertificates(list[i].carried)
	}
	return list
}

// UpdateTLS applies a configuration that differs from the current one only in its tls blocks.
func (r *Registry) UpdateTLS(c *config.Config) {
	r.updateMu.Lock()
	defer r.updateMu.Unlock()
	state := *r.current.Load()
	state.entrances = configureEntrances(c)
	r.current.Store(&state)
}

// mapsCertificates reports whether certificates name the users.
func (r *configured) mapsCertificates() bool { return r.tls != nil && r.tls.VerifyAndMap }

// guarded reports whether the entrance has a user or token of its own that clients must present.
func (r *configured) guarded() bool { return r.single.Username != "" || r.single.Token != "" }

// RequiredAt reports whether clients have to present credentials at an entrance.
func (r *Registry) RequiredAt(e Entrance) bool {
	rules := &r.current.Load().entrances[e]
	return rules.guarded() || rules.noAuthUser == "" && r.Required()
}

// CheckPinned returns a [*tlsconf.NotPinnedError] if a connection's certificate is not pinned for
// the entrance. A connection from before TLS was enabled, for which cs is nil, passes.
func (r *Registry) CheckPinned(e Entrance, cs *tls.ConnectionState) error {
	rules := &r.current.Load().entrances[e]
	if cs == nil {
		return nil
	}
	if rules.carried != nil {
		if err := tlsconf.CheckPinned(rules.carried, cs); err != nil {
			return err
		}
	}
	if rules.mapsCertificates() || rules.certified {
		return tlsconf.CheckPinned(rules.tls, cs)
	}
	return nil
}

// CheckCertificates sets the function that checks the certificate of a client whose protocol has
// its own tls block, as MQTT over WebSocket has. The handshake has verified such a certificate only
// by the carrier's block. Call CheckCertificates before the first login.
func (r *Registry) CheckCertificates(check func(*config.TLS, *tls.ConnectionState) error) {
	r.checkCertificate = check
}

// Reasons why people may not use the web console, though the server is open to them as clients.
var (
	ErrNoCertificate = fmt.Errorf("%w: clients need a certificate", ErrUnauthorized)
	ErrNotNamed      = fmt.Errorf("%w: the configuration does not open the console to those without credentials", ErrUnauthorized)
)

// errUncertified refuses a client without credentials at an entrance that is uncertified.
var errUncertified = fmt.Errorf("%w: clients need a certificate, and this port asks for none. "+
	"Set verify in its tls block, or give it an authorization", ErrUnauthorized)

// enter fills in the fields of c that depend on the entrance, and refuses a certificate or an
// anonymous client that the entrance does not accept.
func (r *Registry) enter(s *registryState, c *Credentials) error {
	if int(c.Entrance) >= len(s.entrances) || s.entrances[c.Entrance].connection == "" {
		return fmt.Errorf("%w: no users come in here", ErrUnauthorized)
	}
	rules := &s.entrances[c.Entrance]
	c.ConnectionType, c.MapCertificate = rules.connection, rules.mapsCertificates()
	if err := r.checkCarried(rules, c.TLS); err != nil {
		return err
	}
	if rules.named && r.isAnybody(s, c) {
		return ErrNotNamed
	}
	return nil
}

// checkCarried checks a client's certificate if the carrier has not already checked it by the same
// rules.
func (r *Registry) checkCarried(rules *configured, cs *tls.ConnectionState) error {
	shown := cs != nil && len(cs.PeerCertificates) > 0
	switch {
	case cs != nil && rules.carrier == monitoring && rules.tls != nil && rules.tls.Given != nil:
		return nil // HTTPS has made the same handshake as the client port
	case !shown && rules.certified:
		return ErrNoCertificate
	case !shown, rules.carrier == rules.certificate, rules.tls == nil, r.checkCertificate == nil:
		return nil
	}
	if err := r.checkCertificate(rules.tls, cs); err != nil {
		return fmt.Errorf("%w: %w", ErrUnauthorized, err)
	}
	return nil
}

// isAnybody reports whether the client names no user, or no rule would check the name.
func (r *Registry) isAnybody(s *registryState, c *Credentials) bool {
	if c.MapCertificate && s.certificates != nil {
		return false
	}
	return c.Empty() || s.open && r.authenticator.Load() == nil
}

// MayEnter reports in anybody whether a client on such a connection may log in without credentials.
// err gives the reason for a refusal other than missing credentials. closed means that credentials
// would not help.
func (r *Registry) MayEnter(e Entrance, cs *tls.ConnectionState) (anybody, closed bool, err error) {
	s, c := r.current.Load(), &Credentials{Entrance: e, TLS: cs}
	configured := r.authenticator.Load() == nil
	anonymous := s.noAuth != nil
	if !configured { // in operator mode, the configuration has no users
		anonymous = !s.open && !s.required
	}
	err = r.enter(s, c)
	switch {
	case errors.Is(err, ErrNotNamed) && !anonymous:
		return false, false, nil
	case errors.Is(err, ErrNotNamed):
		return false, s.open, err
	case err != nil || !configured:
		return err == nil && anonymous, err != nil, err
	}
	_, refused := r.AuthenticateConfigured(c)
	return refused == nil, false, nil
}

// findEntrant finds a user by the entrance's own login or no_auth_user. decided is false if neither
// applies.
func (s *registryState) findEntrant(c *Credentials) (u *User, decided bool, err error) {
	rules := &s.entrances[c.Entrance]
	switch {
	case rules.guarded():
		u, err = s.findSingle(&rules.single, c)
		return u, true, err
	case rules.noAuthUser == "" || !c.Empty():
		return nil, false, nil
	}
	if u = s.anybodyAt(c.Entrance); u == nil {
		return nil, true, fmt.Errorf("%w: no_auth_user %q is not a configured user", ErrUnauthorized, rules.noAuthUser)
	}
	u, err = u.ofAnybody()
	return u, true, err
}

// anybodyAt returns the user for clients without credentials at an entrance, or nil.
func (s *registryState) anybodyAt(e Entrance) *User {
	name := s.entrances[e].noAuthUser
	if name == "" {
		return s.noAuth
	}
	if u := s.users[name]; u != nil {
		return u
	}
	return s.nkeys[name]
}

func (s *registryState) findSingle(a *config.Authorization, c *Credentials) (*User, error) {
	name, wanted, given, named := a.Username, a.Password, c.Password, a.Username == c.User
	if a.Token != "" {
		name, wanted, given, named = tokenName, a.Token, c.Token, true
	}
	if !named {
		return nil, ErrUnauthorized
	}
	if err := checkPassword(wanted, given); err != nil {
		return nil, err
	}
	return keep(nil, name, s.accounts.get(GlobalName), config.User{Username: a.Username, Password: wanted}), nil
}
