package mqtt

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/clients/mqtt/topic"
	"weir/internal/router"
)

// connect handles CONNECT: it authenticates the client and opens the session of its client id.
func (c *client) connect(first byte, body []byte) error {
	p, err := packet.ReadConnect(first, body)
	c.version.Store(uint32(p.Version))
	if fault := new(packet.Error); errors.As(err, &fault) && fault.Code == packet.CodeUnsupportedVersion {
		// Choose a version for the answer that older and newer clients understand.
		c.version.Store(uint32(packet.Version311))
		if p.Version > packet.Version5 {
			c.version.Store(uint32(packet.Version5))
		}
	}
	if err != nil {
		return err
	}
	if p.Version >= packet.Version5 && c.service.block.Load().RejectVersion5 {
		return &packet.Error{Code: packet.CodeUnsupportedVersion, Text: "version 5 is switched off"}
	}
	if code := c.adopt(&p); code != packet.CodeSuccess {
		return c.refuse(code, conn.ReasonProtocolViolation)
	}
	if err := c.authenticate(&p); err != nil {
		return err
	}
	c.framer.MaxSize = c.maxPacketSize()
	expiry, _ := p.Properties.Number(packet.SessionExpiry)
	if p.Version < packet.Version5 && !p.CleanStart {
		expiry = neverExpires
	}
	c.bridge, c.noLocal = p.Bridge, p.Bridge
	c.expiry, c.kept, c.will, c.out.limit = expiry, expiry > 0, p.Will, c.service.maxAckPending()
	if n, ok := p.Properties.Number(packet.ReceiveMaximum); ok {
		c.out.limit = min(c.out.limit, int(n))
	}
	if n, ok := p.Properties.Number(packet.MaximumPacketSize); ok {
		c.maxPacket = int(n)
	}
	if n, ok := p.Properties.Number(packet.TopicAliasMaximum); ok {
		c.sentAliases.most = min(n, maxAliases)
	}
	endTurn, err := c.awaitAdmission()
	defer endTurn()
	if err != nil {
		return c.notEntered(err)
	}
	defer c.endEntry()
	present, err := c.enter(p.CleanStart, expiry)
	if err == nil {
		err = c.keepWill()
	}
	if err != nil {
		return c.notEntered(err)
	}
	c.own()
	// Start anywhere in the upper half, because a client that comes back from a dead server may
	// still have identifiers in use.
	c.out.lastID = 1<<15 | uint16(c.since>>10)
	c.accepted.Store(true)
	c.EndWhenSilent(time.Duration(c.keepAlive(&p)) * time.Second * 3 / 2)
	c.Answer(packet.AppendConnack(nil, p.Version, present, packet.CodeSuccess, c.offer(&p)))
	if present {
		c.out.base = c.record.Base
		c.resume()
	}
	return nil
}

// keepAlive returns the keep-alive interval in seconds. It is the interval that the client asks
// for, limited by max_keep_alive if the client speaks version 5.
func (c *client) keepAlive(p *packet.Connect) uint16 {
	most := uint16(min(c.service.block.Load().MaxKeepAlive/time.Second, 1<<16-1))
	if most == 0 || p.Version < packet.Version5 || p.KeepAlive != 0 && p.KeepAlive <= most {
		return p.KeepAlive
	}
	return most
}

// offer returns the CONNACK properties that tell a version 5 client the server's limits.
func (c *client) offer(p *packet.Connect) packet.Properties {
	if p.Version < packet.Version5 {
		return nil
	}
	props := packet.Properties{
		{ID: packet.ReceiveMaximum, Number: receiveMaximum},
		{ID: packet.MaximumPacketSize, Number: c.offeredSize()},
		{ID: packet.TopicAliasMaximum, Number: maxAliases},
	}
	if k := c.keepAlive(p); k != p.KeepAlive {
		props = append(props, packet.Property{ID: packet.ServerKeepAlive, Number: uint32(k)})
	}
	if c.service.block.Load().RejectQoS2Publish {
		props = append(props, packet.Property{ID: packet.MaximumQoS, Number: 1})
	}
	if p.ClientID == "" {
		props = append(props, packet.Property{ID: packet.AssignedClientID, Text: c.id})
	}
	if n, _ := p.Properties.Number(packet.RequestResponseInfo); n == 1 {
		props = append(props, packet.Property{ID: packet.ResponseInfo, Text: "_INBOX/" + c.inboxID()})
	}
	return props
}

// ownInbox matches a subscription to the inbox that a session was offered.
var ownInbox = regexp.MustCompile(`^_INBOX\.([0-9A-Za-z]{8})(\.|$)`)

// inboxID returns the name of the client's inbox. It is random, because other users may subscribe
// to an inbox whose name they know. A session keeps the inbox to which it has subscribed.
func (c *client) inboxID() string {
	for _, key := range slices.Sorted(maps.Keys(c.record.Subs)) {
		if found := ownInbox.FindStringSubmatch(key); found != nil {
			return found[1]
		}
	}
	return base.ShortName(router.NewID())
}

// awaitAdmission waits for the account's streams, and then for a turn; see awaitTurn.
func (c *client) awaitAdmission() (endTurn func(), err error) {
	c.store, err = c.service.storeOf(c.Account())
	if err == nil {
		err = c.store.prepare()
	}
	if err != nil {
		return func() {}, err
	}
	return c.awaitTurn(opening)
}

// enter ends the client's previous connection, and opens its session.
func (c *client) enter(clean bool, expiry uint32) (present bool, err error) {
	if err := c.service.takeOver(c); err != nil {
		return false, err
	}
	return c.openSession(clean, expiry)
}

// notEntered refuses a client whose session cannot be opened.
func (c *client) notEntered(err error) error {
	log := c.fleetLog().Errorf
	if err == errRivals || err == errStopped || err == errLeft { // Service.replaced logs the first case
		log = c.Logger().Debugf
	}
	log("Unable to open the session of client %q: %v", c.id, err)
	if fault := new(packet.Error); errors.As(err, &fault) {
		return c.refuse(fault.Code, conn.ReasonProtocolViolation)
	}
	return c.refuse(packet.CodeServerUnavailable, conn.ReasonProtocolViolation)
}

// adopt takes the client id from CONNECT and checks the rest of the packet. It returns the code
// with which to refuse the client, or CodeSuccess.
func (c *client) adopt(p *packet.Connect) packet.Code {
	c.id = p.ClientID
	if c.id == "" {
		if !p.CleanStart && p.Version < packet.Version5 {
			return packet.CodeInvalidClientID
		}
		c.id = newClientID()
	}
	if _, ok := p.Properties.Text(packet.AuthMethod); ok {
		return packet.CodeBadAuthMethod
	}
	if p.Will == nil {
		return packet.CodeSuccess
	}
	if _, err := topic.AppendSubject(nil, []byte(p.Will.Topic)); err != nil {
		return packet.CodeMalformedPacket
	}
	if p.Will.QoS == 2 && c.service.block.Load().RejectQoS2Publish {
		return packet.CodeQoSNotSupported
	}
	return packet.CodeSuccess
}

// newClientID makes an id of 22 characters for a client without one.
func newClientID() string {
	var raw [16]byte
	rand.Read(raw[:]) // never fails
	return base64.RawURLEncoding.EncodeToString(raw[:])
}

// authenticate logs the client in. A token or a user JWT is sent as the password.
func (c *client) authenticate(p *packet.Connect) error {
	credentials := account.Credentials{User: p.User, Password: p.Password, Token: p.Password}
	if strings.HasPrefix(p.Password, "eyJ") && strings.Count(p.Password, ".") == 2 {
		credentials.JWT = p.Password
	}
	return c.Authenticate(&credentials, conn.Program{MQTT: c.id})
}

// maxPacketSize returns the limit for incoming packets. It has room for the largest payload
// together with the longest topic and properties.
func (c *client) maxPacketSize() int { return c.MaxPayload() + 2*topic.MaxLength }

// offeredSize returns the maximum packet size that is announced to the client. A PUBLISH of that
// size has a payload within max_payload, however short its other fields are. A larger packet is
// accepted if its topic is longer.
func (c *client) offeredSize() uint32 {
	const leastOverhead = 6 // bytes of a PUBLISH with a one-letter topic
	return uint32(max(c.MaxPayload()-len(qosHeaders[0])+leastOverhead, topic.MaxLength))
}

// Renew implements conn.Renewer.
func (c *client) Renew() {
	if c.accepted.Load() {
		c.framer.MaxSize = c.maxPacketSize()
	}
}
