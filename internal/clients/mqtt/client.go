package mqtt

import (
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/clients/conn"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/protocol/subject"
	"weir/internal/router"
)

// client implements the MQTT protocol on a conn.Session.
//
// The reader's goroutine owns the client. Other goroutines deliver messages (AppendMsg) and end the
// connection (AppendEnd); the fields that they need are atomic.
type client struct {
	*conn.Session
	service *Service
	framer  packet.Framer
	// ending is the reason code for the end of the connection. If it is 0, the code follows from
	// the conn.Reason.
	ending atomic.Uint32
	// version is 0 until CONNECT has been read. accepted is set when CONNECT has been accepted.
	version  atomic.Uint32
	accepted atomic.Bool
	leaving  atomic.Bool // the connection has ended

	id string // the client id
	// since is the time of the connection in Unix nanoseconds. Of two connections with the same id,
	// the later one stays.
	since   int64
	will    *packet.Will // nil if the client has no will
	delayed *delayedWill // the stored will, if the will has a delay
	// birth gets the sequence of the client's latest retained message on its will's topic, when
	// that is stored. It is nil if there is no such message.
	birth   *atomic.Uint64
	subject []byte        // a buffer for the subject of the current message
	gone    chan struct{} // closed when the connection has been cleaned up
	// whenGone holds functions to call after the cleanup. Service.mu guards it.
	whenGone []func()
	// movedTo is the latest connection that the client has since begun on another server, or nil.
	// Service.mu guards it.
	movedTo *arrival
	entry   entry
	// refused is closed by refuse, through noteRefused. It ends the wait for a turn.
	refused     chan struct{}
	noteRefused func()
	turn        atomic.Pointer[steps] // the client's latest turn; see awaitTurn
	// wasQueued means that the client had to wait for a turn, so later CONNECTs may have passed it.
	wasQueued bool

	store       *store // the account's JetStream
	expiry      uint32 // seconds that the session outlives the connection
	kept        bool   // the session outlives the connection
	resumed     bool   // the session existed before this connection
	owns        bool   // the stored record was given this server as its owner, for the will
	hasStored   bool   // the client has stored a message in $MQTT_qos2in
	record      record // the session's state, even if the session is not kept
	recordSeq   uint64 // the record's sequence in its stream
	incoming    incoming
	numReceived int               // counts messages with QoS 2, for their ids
	aliases     map[uint32][]byte // the topics of the aliases that the client defined
	serverDied  bool              // the server of the previous connection died
	// uncertain is set if the client's previous server died. That server may have delivered the
	// messages stored before this time, so they get the DUP flag.
	uncertain time.Time
	// bridge means that the client is another broker. Its subscriptions then exclude its own
	// messages, and keep the retain flag as published.
	bridge  bool
	noLocal bool // some subscription excludes the client's own messages
	// maxPacket is the size of the largest packet that the client accepts; 0 means no limit.
	maxPacket int
	lastRank  int
	subs      map[string]*subscription     // by their keys
	filters   subject.Index[*subscription] // finds the members of subs by their patterns; nil while they are few
	// ensuring counts the running calls of ensureConsumer. They must not create a consumer after
	// the session was deleted.
	ensuring sync.WaitGroup
	asking   turns
	releases *router.Sub // the subscription to the consumer record.PubRel, or nil

	answers   answers
	out       outgoing
	postponed []*subscription // subscriptions whose retained messages are postponed
	// answeredRetained counts the retained messages that the client has acknowledged since
	// saveRetained last stored the record. unreleased holds the retained messages whose PUBREL
	// waits for the record to be stored. The reader owns both fields.
	answeredRetained int
	unreleased       []*delivery
	sentAliases      sentAliases
	overtaken        overtaken
}

var (
	_ conn.Protocol = (*client)(nil)
	_ conn.Closer   = (*client)(nil)
	_ conn.Parter   = (*client)(nil)
)

func (s *Service) newClient(session *conn.Session) conn.Protocol {
	c := &client{Session: session, service: s, subs: make(map[string]*subscription), gone: make(chan struct{}), asking: turns{most: maxAskedByClient}}
	c.refused = make(chan struct{})
	c.noteRefused = sync.OnceFunc(func() { close(c.refused) })
	c.answers.client, c.out.client, c.out.open = c, c, make(map[uint16]*delivery)
	c.framer.MaxSize = session.PreAuthPayload()
	return c
}

// Start does nothing, because an MQTT client speaks first.
func (c *client) Start() {
	c.EndWhenSilent(0) // until CONNECT names a keep-alive
}

// Parse handles every packet that data completes.
func (c *client) Parse(data []byte) error {
	err := c.framer.Feed(data, c.handle)
	if err == nil {
		err = c.saveRetained()
	}
	if fault, ok := errors.AsType[*packet.Error](err); ok {
		c.Logger().Errorf("%v", fault)
		c.refuse(fault.Code, conn.ReasonProtocolViolation)
	}
	return err
}

// errEnded is returned by handlers that ended the connection.
var errEnded = errors.New("connection ended")

// refuse ends the connection. Clients of version 5 get the code.
func (c *client) refuse(code packet.Code, reason conn.Reason) error {
	c.ending.CompareAndSwap(0, uint32(code))
	c.End(reason, "")
	c.noteRefused()
	return errEnded
}

func (c *client) speaks() packet.Version { return packet.Version(c.version.Load()) }

// handle handles one packet, and then sends postponed retained messages if there is room for them.
func (c *client) handle(first byte, body []byte) error {
	if err := c.handlePacket(first, body); err != nil {
		return err
	}
	return c.sendPostponed()
}

// handlePacket handles one packet. CONNECT must be the first packet, and must come only once.
func (c *client) handlePacket(first byte, body []byte) error {
	kind := packet.Type(first >> 4)
	if c.Traces() {
		// The content is not logged, because CONNECT contains secrets.
		c.Logger().Tracef("<<- [%s %d bytes]", kind, len(body))
	}
	if (kind == packet.CONNECT) == c.accepted.Load() {
		return &packet.Error{Code: packet.CodeProtocolError, Text: "CONNECT has to be the first packet, and no other one"}
	}
	switch kind {
	case packet.CONNECT:
		return c.connect(first, body)
	case packet.PUBLISH:
		return c.publish(first, body)
	case packet.PUBREL:
		return c.release(first, body)
	case packet.PUBACK, packet.PUBREC, packet.PUBCOMP:
		return c.out.acknowledged(first, body)
	case packet.SUBSCRIBE:
		return c.subscribe(first, body)
	case packet.UNSUBSCRIBE:
		return c.unsubscribe(first, body)
	case packet.PINGREQ:
		if err := packet.ReadPing(first, body); err != nil {
			return err
		}
		c.Answer(packet.Pingresp)
		return nil
	case packet.DISCONNECT:
		return c.disconnect(first, body)
	}
	return &packet.Error{Code: packet.CodeProtocolError, Text: "packet that clients do not send"}
}

// disconnect handles DISCONNECT. The will is discarded unless the packet reports an error or asks
// for the will to be published.
func (c *client) disconnect(first byte, body []byte) error {
	d, err := packet.ReadDisconnect(c.speaks(), first, body)
	if err != nil {
		return err
	}
	if n, ok := d.Properties.Number(packet.SessionExpiry); ok && n != c.expiry {
		if c.expiry == 0 {
			return &packet.Error{Code: packet.CodeProtocolError, Text: "DISCONNECT with an expiry for a session that had none"}
		}
		if n == 0 {
			c.expiry = 0
		} else if err := c.setExpiry(n); err != nil {
			return c.storeFailed(err)
		}
	}
	if d.Code == packet.CodeSuccess {
		c.will = nil
	}
	c.End(conn.ReasonClientClosed, "")
	return errEnded
}

// Closed returns unacknowledged messages to their consumers, and publishes the will of a client
// that did not send DISCONNECT.
func (c *client) Closed(reason conn.Reason) {
	defer close(c.gone)
	if c.store == nil {
		return // the client never logged in
	}
	defer c.service.leave(c)
	c.leaving.Store(true)
	if reason == conn.ReasonTakenOver {
		c.service.replaced(c)
	} else {
		c.service.left(c)
	}
	for _, s := range c.subs {
		c.detach(s)
	}
	if c.releases != nil {
		c.service.cfg.Router.Unsubscribe(c.releases)
	}
	c.out.end()
	openRetained := c.noteRetained()
	c.incoming.await()
	goingDown := reason == conn.ReasonServerShutdown
	if c.kept && !goingDown {
		c.awaitFeeds()
	}
	c.ensuring.Wait() // every request to JetStream ends
	if c.accepted.Load() {
		c.closeSession(goingDown, openRetained)
		c.endWill(goingDown)
	}
}

// endCodes are the codes for the reasons why connections end.
var endCodes = map[conn.Reason]packet.Code{
	conn.ReasonAuthFailure:        packet.CodeNotAuthorized,
	conn.ReasonAuthTimeout:        packet.CodeServerBusy, // only clients that have sent CONNECT get a code
	conn.ReasonNoCallout:          packet.CodeServerUnavailable,
	conn.ReasonAuthExpired:        packet.CodeNotAuthorized,
	conn.ReasonCredentialsRevoked: packet.CodeNotAuthorized,
	conn.ReasonProxyRequired:      packet.CodeNotAuthorized,
	conn.ReasonProxyNotTrusted:    packet.CodeNotAuthorized,
	conn.ReasonStale:              packet.CodeKeepAliveTimeout,
	conn.ReasonProtocolViolation:  packet.CodeProtocolError,
	conn.ReasonMaxPayload:         packet.CodePacketTooLarge,
	conn.ReasonMaxConnections:     packet.CodeQuotaExceeded,
	conn.ReasonMaxAccountConns:    packet.CodeQuotaExceeded,
	conn.ReasonMaxSubscriptions:   packet.CodeQuotaExceeded,
	conn.ReasonServerShutdown:     packet.CodeServerShuttingDown,
	conn.ReasonKicked:             packet.CodeAdministrative,
	conn.ReasonTakenOver:          packet.CodeSessionTakenOver,
}

// AppendEnd appends CONNACK if the client waits for it, else DISCONNECT, which only version 5 has.
func (c *client) AppendEnd(dst []byte, reason conn.Reason) []byte {
	code := packet.Code(c.ending.Load())
	if code == 0 {
		var known bool
		if code, known = endCodes[reason]; !known {
			code = packet.CodeUnspecified
		}
	}
	var props packet.Properties
	if code == packet.CodeServerShuttingDown {
		if others := c.service.cfg.Others(); len(others) > 0 {
			code, props = packet.CodeUseAnotherServer, packet.Properties{{ID: packet.ServerReference, Text: strings.Join(others, " ")}}
		}
	}
	if code == packet.CodeServerUnavailable && c.accepted.Load() {
		code = packet.CodeServerBusy // DISCONNECT cannot carry CodeServerUnavailable
	}
	switch v := c.speaks(); {
	case v == 0:
		return dst
	case !c.accepted.Load():
		return packet.AppendConnack(dst, v, false, code, props)
	case v >= packet.Version5:
		return packet.AppendDisconnect(dst, code, props)
	}
	return dst
}

// AppendError implements conn.Protocol. MQTT has no packet to report that a subscription has ended
// because its permission was removed.
func (c *client) AppendError(dst []byte, reason conn.Reason, _ string) []byte {
	if reason == "" {
		return dst
	}
	return c.AppendEnd(dst, reason)
}

// AppendMsg appends PUBLISH with QoS 0.
func (c *client) AppendMsg(dst []byte, sub *router.Sub, m *router.Msg) (text []byte, size int) {
	return c.appendMsg(dst, sub.Tag.(*subscription), m)
}
