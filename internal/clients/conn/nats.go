package conn

import (
	"bytes"
	"errors"
	"sync/atomic"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/jetstream/pulls"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// natsClient implements the NATS protocol on a Session. The parser reports the operations of each
// read as calls of wire.Handler. The Session does all work that is not specific to this protocol.
type natsClient struct {
	*Session
	parser  *wire.Parser
	handler wire.Handler // the client, or a tracer around it; see renewHandler
	options wire.ConnectOptions
	ponged  bool // the first PONG was sent, so asynchronous INFO may follow

	takesHeaders atomic.Bool // the client accepts HMSG
	needsASCII   atomic.Bool // the client fails on headers that are not ASCII
	takesInfo    atomic.Bool // the client accepts asynchronous INFO
}

var (
	_ Protocol     = (*natsClient)(nil)
	_ wire.Handler = (*natsClient)(nil)
)

var (
	okText   = []byte(wire.OK)
	pongText = []byte(wire.Pong)
	// pings is the probe that checks whether a NATS client is still there.
	pings = &probe{ping: []byte(wire.Ping), stale: wire.AppendErr(nil, errStale)}
)

func newNATSClient(s *Session) Protocol {
	c := &natsClient{Session: s, parser: wire.NewParser(s.preAuthLimits()), options: wire.DefaultOptions()}
	c.renewHandler()
	return c
}

// renewHandler turns the tracing of operations on or off, as the configuration says.
func (c *natsClient) renewHandler() {
	c.handler = c
	if c.server.cfg().Log.Traces() {
		c.handler = tracer{c}
	}
}

// Renew implements Renewer.
func (c *natsClient) Renew() {
	c.renewHandler()
	if c.authenticated.Load() {
		c.setLimits()
	} else {
		c.parser.SetLimits(c.preAuthLimits())
	}
}

// setLimits gives the parser the limits of an authenticated client, which come from the server, the
// account and the user.
func (c *natsClient) setLimits() {
	limits := c.server.parserLimits()
	limits.MaxPayload = c.server.maxPayload(c.user)
	c.parser.SetLimits(limits)
}

func (s *Server) parserLimits() wire.Limits {
	limits := &s.cfg().Limits
	return wire.Limits{MaxControlLine: limits.MaxControlLine, MaxConnectLine: limits.MaxConnectLine, MaxPayload: limits.MaxPayload}
}

// preAuthLimits apply until CONNECT succeeds. If the server requires authentication, they
// allow no payload, so that an unauthenticated client cannot make us buffer one.
func (t *transport) preAuthLimits() wire.Limits {
	limits := t.server.parserLimits()
	if t.server.registry.RequiredAt(t.listener.Entrance) {
		limits.MaxPayload = 0
	}
	return limits
}

// Start sends INFO, unless the handshake did, and starts the pings. A client that need not
// authenticate may never send anything but PONG.
func (c *natsClient) Start() {
	if !c.infoSent {
		c.Send(c.server.infoFor(c.transport, nil))
	}
	c.keepAlive(c.pingInterval(), pings)
}

// Parse handles every operation that data completes.
func (c *natsClient) Parse(data []byte) error {
	err := c.parser.Parse(data, c.handler)
	if err != nil {
		c.fail(err)
	}
	return err
}

// fail ends the connection after a parser error. Any other error comes from the handler of an
// operation, which has already reported it.
func (c *natsClient) fail(err error) {
	var fault *wire.ProtocolError
	if !errors.As(err, &fault) {
		return
	}
	if fault.Text == wire.FaultMaxPayload && !c.authenticated.Load() && c.server.registry.RequiredAt(c.listener.Entrance) {
		c.unauthorized(c.options.User, account.ErrUnauthorized)
		return
	}
	c.Logger().Errorf("%v", fault)
	switch fault.Text {
	case wire.FaultMaxPayload:
		c.End(ReasonMaxPayload, fault.Text)
	case wire.FaultMaxControlLine:
		c.End(ReasonMaxControlLine, fault.Text)
	case wire.FaultParser:
		c.End(ReasonProtocolViolation, "")
	default:
		c.End(ReasonProtocolViolation, fault.Text)
	}
}

// AppendMsg appends MSG or HMSG.
func (c *natsClient) AppendMsg(dst []byte, sub *router.Sub, m *router.Msg) (text []byte, size int) {
	header := m.Header
	if len(header) > 0 && !c.takesHeaders.Load() {
		header = nil
	}
	if len(header) > 0 && c.needsASCII.Load() {
		header = ascii.EscapeAll(header)
	}
	// This repeats wire.AppendMsg. That function takes so many arguments that the call costs more
	// than encoding a short message.
	text = wire.AppendMsgLine(dst, m.Subject, sub.WireSID(), m.Reply, len(header), len(m.Payload))
	if len(text) == len(dst) {
		return dst, 0
	}
	text = append(text, header...)
	text = append(text, m.Payload...)
	return append(text, "\r\n"...), len(header) + len(m.Payload)
}

// AppendError appends -ERR.
func (c *natsClient) AppendError(dst []byte, _ Reason, text string) []byte {
	return wire.AppendErr(dst, text)
}

// done acknowledges an operation to a verbose client.
func (c *natsClient) done() error {
	if c.options.Verbose {
		c.Answer(okText)
	}
	return nil
}

// refuse answers an operation with an error that does not end the connection.
func (c *natsClient) refuse(refusal error) error {
	c.Answer(wire.AppendErr(nil, refusal.Error()))
	return nil
}

// login authenticates the client. From then on the limits are those of its account.
func (c *natsClient) login(credentials *account.Credentials) error {
	err := c.Authenticate(credentials, Program{
		Name: c.options.Name, Lang: c.options.Lang, Version: c.options.Version, Protocol: c.options.Protocol,
	})
	if err != nil {
		return err
	}
	c.setLimits()
	c.keepAlive(min(firstPing, c.pingInterval()), pings)
	return nil
}

// ensureAuthenticated runs before every operation but CONNECT. It logs in a client that sent no
// CONNECT as a client without credentials, if the configuration allows such clients.
func (c *natsClient) ensureAuthenticated() error {
	if c.authenticated.Load() {
		return nil
	}
	return c.login(&account.Credentials{})
}

// maxProtocol is the newest client protocol version. Version 1 accepts asynchronous INFO.
const maxProtocol = 1

// errChosenAccount refuses a CONNECT that names an account. A client's account is always the
// account of its user.
var errChosenAccount = errors.New("clients do not choose their account")

// Connect handles CONNECT. A second CONNECT changes the options, but not the user.
func (c *natsClient) Connect(document []byte) error {
	options, err := wire.ParseConnect(document, c.options)
	if err != nil {
		c.Logger().Errorf("%v", err)
		return err
	}
	if options.NoResponders && !options.Headers {
		c.End(ReasonMissingHeaders, errNeedsHeaders)
		return errEnded
	}
	if options.Protocol < 0 || options.Protocol > maxProtocol {
		c.End(ReasonBadProtocol, errBadProtocol)
		return errEnded
	}
	options.Headers = options.Headers && !c.server.cfg().Limits.NoHeaders
	c.options = options
	c.takesHeaders.Store(options.Headers)
	c.needsASCII.Store(options.Lang == "java")
	c.wantsNoResponders.Store(options.NoResponders)
	if !c.authenticated.Load() {
		if options.Account != "" || options.NewAccount {
			return c.unauthorized(options.User, errChosenAccount)
		}
		err := c.login(&account.Credentials{
			User: options.User, Password: options.Pass, Token: options.AuthToken,
			NKey: options.NKey, Signature: options.Sig, JWT: options.JWT, ProxySignature: options.ProxySig,
		})
		if err != nil {
			return err
		}
	}
	c.source = router.FromClient(c.Session, !options.Echo, &c.batch)
	return c.done()
}

// Pub handles PUB and HPUB.
func (c *natsClient) Pub(m *wire.Msg) error {
	if err := c.ensureAuthenticated(); err != nil {
		return err
	}
	if len(m.Header) == 0 {
		c.countIn(m)
		return c.publish(m)
	}
	if !c.options.Headers {
		c.Logger().Errorf("HPUB without headers being agreed on")
		return errors.New("headers were not agreed on")
	}
	c.countIn(m)
	if t := c.router.BeginTrace(c.account.Name(), &c.source, m); t != nil {
		return c.publishTraced(t, m)
	}
	return c.publish(m)
}

func (c *natsClient) publish(m *wire.Msg) error {
	if c.options.Pedantic && !bytes.Equal(m.Subject, c.lastSubject) && !subject.ValidLiteral(base.View(m.Subject)) {
		c.refuse(Refusal(errPublishSubject))
	}
	ok, err := c.checkPublish(m)
	if err != nil {
		return c.refuse(err)
	}
	c.done() // +OK precedes the message, which the client may get itself
	served := false
	if ok && len(m.Reply) > 0 && pulls.IsPull(base.View(m.Subject), m.Payload) {
		served = c.pulls.Publish(c.router, c.source, m)
	} else if ok {
		served = c.router.Publish(c.account, c.source, m) > 0
	}
	if served {
		return nil
	}
	if unserved := c.server.cfg().Unserved; ok && unserved != nil {
		unserved(c.account.Name(), m.Subject)
	}
	if c.options.NoResponders && len(m.Reply) > 0 {
		// A request without a responder is answered at once, also if its subject is not valid.
		status := router.NoResponders(m)
		c.router.DeliverTo(c.account, c.Session, &c.batch, &status)
	}
	return nil
}

// publishTraced publishes a message that asks to be traced. The client must be allowed to publish
// to the trace's destination.
func (c *natsClient) publishTraced(t *router.Trace, m *wire.Msg) error {
	if dest := t.AskedDest(); dest != "" && !c.publishPermitted([]byte(dest)) {
		return c.refuse(c.refusePublish("Trace Destination", []byte(dest), publishRefusal))
	}
	c.source = c.source.Traced(t)
	defer func() {
		c.source = c.source.Traced(nil)
		t.End()
	}()
	return c.publish(m)
}

// Sub handles SUB.
func (c *natsClient) Sub(subj, queue, sid []byte) error {
	if err := c.ensureAuthenticated(); err != nil {
		return err
	}
	if err := c.Subscribe(string(subj), string(queue), string(sid)); err != nil {
		return c.refuse(err)
	}
	return c.done()
}

// Unsub handles UNSUB.
func (c *natsClient) Unsub(sid []byte, most int) error {
	if err := c.ensureAuthenticated(); err != nil {
		return err
	}
	c.Unsubscribe(string(sid), most)
	return c.done()
}

// Ping handles PING. After the first PONG, a client that accepts asynchronous INFO gets an INFO
// with its account, and a new INFO after every later change.
func (c *natsClient) Ping() error {
	if err := c.ensureAuthenticated(); err != nil {
		return err
	}
	c.batch.FlushGathered() // a PONG tells the client that its acks are on their way
	c.Answer(pongText)
	if c.ponged {
		return nil
	}
	c.ponged = true
	if c.options.Protocol >= 1 {
		c.server.infoMu.Lock()
		defer c.server.infoMu.Unlock()
		c.Answer(c.server.infoFor(c.transport, c.user))
		c.takesInfo.Store(true)
	}
	return nil
}

// Pong handles the answer to our PING.
func (c *natsClient) Pong() error {
	if err := c.ensureAuthenticated(); err != nil {
		return err
	}
	c.alive()
	return nil
}

// Info ignores INFO from a client.
func (c *natsClient) Info([]byte) error { return nil }

// OK ignores +OK from a client.
func (c *natsClient) OK() error { return nil }

// Err handles -ERR from a client by ending the connection.
func (c *natsClient) Err(text []byte) error {
	c.Logger().Errorf("client error %q", text)
	c.End(ReasonParseError, "")
	return errEnded
}
