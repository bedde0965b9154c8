package router

import (
	"bytes"
	"sync"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
)

// # Imports
//
// There are two kinds of imports. Both are implemented as subscriptions, so matching a message
// costs the same as without imports.
//
// A stream import takes effect when a client subscribes. A subscription that covers imported
// subjects gets a shadow: a second subscription in the exporting account, under the corresponding
// subject there. Shadows are ordinary interest, so other nodes learn of them, and queue groups of
// the same name share messages across accounts. A shadow has no shadows of its own, because an
// account does not export what it imports. Subscriptions of leaf nodes and hubs are handled by
// importedPeer.
//
// A service import takes effect when a client publishes. A subscription in the importing account
// publishes each request again in the exporting account. That subscription is Local, so only the
// node where a request enters does so. The requestor's reply subject means nothing in the other
// account, so the request gets a new reply subject there, to which this node listens; see replies.

// ImportEnv gives imports access to the server.
type ImportEnv struct {
	Clock base.Clock
	// Describe returns the JSON that tells a service who sent a request.
	Describe func(*ClientInfo) []byte
	// Many reports whether a request may have many answers although its export allows only one.
	// Only a status ends those answers.
	Many func(subject, body []byte) bool
	// Tail returns the suffix of a reply subject that the service parses, or nil for most subjects.
	// The new reply subject keeps that suffix, and allows many answers.
	Tail func(reply []byte) []byte
}

// RequestInfoHeader tells a service who sent the request.
const RequestInfoHeader = "Nats-Request-Info"

// maxCrossings bounds the accounts that a message passes through.
const maxCrossings = 16

// importing is the router's state for imports.
type importing struct {
	env     ImportEnv
	replies replies
	pulls   pullInboxes
	secret  []byte // see signed_replies.go

	mu       sync.Mutex                  // held during UpdateImports; locked before interestMu
	services map[*account.Account][]*Sub // the subscriptions that serve each account's imports
	answers  map[*account.Account]bool   // the accounts in which this node listens to replies.prefix
	// mapped holds the subjects that are announced for each account's mappings, by account name.
	mapped map[string][]string

	// importers are the accounts that import streams, by name; guarded by interestMu.
	importers map[string]*account.Account
}

// Imported reports whether the subscription's account imports a service under the subject of m.
// The server's own services ignore such requests, since the import takes them elsewhere.
func (s *Sub) Imported(m *Msg) bool { return s.subs.imports(m.Route()) }

// Imports reports whether the account imports a service under a literal subject.
func (r *Router) Imports(acc *account.Account, literal string) bool {
	return r.subsOf(acc).imports([]byte(literal))
}

// Service follows the imports for a request's subject to the account that serves the request. It
// returns that account and the subject there.
func (r *Router) Service(acc *account.Account, literal string) (*account.Account, string) {
	for range maxCrossings {
		im, there := importOf(acc, literal)
		if im == nil {
			break
		}
		acc, literal = im.From, there
	}
	return acc, literal
}

func importOf(acc *account.Account, literal string) (im *account.ServiceImport, there string) {
	for _, im := range acc.ServiceImports() {
		if there, ok := im.Mapping.Apply(literal); ok {
			return im, there
		}
	}
	return nil, ""
}

func (subs *accountSubs) imports(literal []byte) bool {
	services := subs.services.Load()
	if services == nil {
		return false
	}
	for _, pattern := range *services {
		if subject.MatchBytes(literal, pattern) {
			return true
		}
	}
	return false
}

// addShadowsLocked gives a subscription its shadows. The caller holds interestMu.
func (r *Router) addShadowsLocked(s *Sub) {
	for _, im := range s.acc.StreamImports() {
		if origin, ok := im.Mapping.Origin(s.Subject); ok {
			r.addShadowLocked(s, im, origin)
		}
	}
}

func (r *Router) addShadowLocked(s *Sub, im *account.StreamImport, origin string) {
	shadow := &Sub{Subject: origin, Queue: s.Queue, of: s, stream: im, acc: im.From, subs: r.subsOf(im.From)}
	s.shadows = append(s.shadows, shadow)
	shadow.subs.local.Insert(shadow.Subject, shadow.Queue, shadow)
	r.changeInterestLocked(shadow, shadow.weight())
}

func (r *Router) removeShadowLocked(shadow *Sub) {
	shadow.closed.Store(true)
	shadow.subs.local.Remove(shadow.Subject, shadow.Queue, shadow)
	r.changeInterestLocked(shadow, -shadow.weight())
}

// cross returns a copy of m for another account, with the subject that the import maps it to.
func cross(mapping *subject.Mapping, m *Msg) (Msg, bool) {
	out := *m
	out.Header = withoutRights(m.Header)
	from := base.View(m.Route())
	to, ok := mapping.Apply(from)
	switch {
	case to == from:
	case len(m.To) > 0:
		out.To = []byte(to)
	default:
		out.Subject = []byte(to)
	}
	return out, ok
}

// Map applies the account's mappings to the subject of m. It returns false if the message has to be
// dropped.
func Map(acc *account.Account, m *Msg) bool {
	if !acc.Maps(m.Route()) {
		return true
	}
	to, ok := acc.MapSubject(string(m.Route()))
	if len(m.To) > 0 {
		m.To = []byte(to)
	} else {
		m.Subject = []byte(to)
	}
	return ok
}

// crossing has spare copies for deliverShadow. No receiver keeps a message after its delivery.
var crossing = sync.Pool{New: func() any { return new(Msg) }}

// deliverShadow hands m to the subscription that the shadow s belongs to.
func (r *Router) deliverShadow(s *Sub, from *Source, m *Msg) bool {
	if m.Crossed {
		return false
	}
	out := crossing.Get().(*Msg)
	defer func() {
		*out = Msg{}
		crossing.Put(out)
	}()
	var ok bool
	*out, ok = cross(s.stream.Mapping, m)
	if !ok {
		return false
	}
	if from.trace != nil {
		from.trace.exported(s.of.acc.Name(), string(out.Route()))
		if !s.stream.AllowTrace {
			if from.trace.only {
				return true
			}
			untraced := from.Traced(nil)
			from = &untraced
		}
	}
	if s.of.client == nil {
		r.limitExportedOrders(s.of.acc, s.acc, out)
	}
	if s.of.client == nil && r.writes(s.of.acc, base.View(Unmarked(out.Reply))) {
		out.Reply = nil // the exporter has chosen where a stream of the importer would answer
	}
	if len(out.Reply) == 0 {
		return r.deliver(s.of, from, out)
	}
	return r.deliver(s.of, from, withSafeReply(s.of.acc, r.stampDelivery(s.of.subs, stampOf(s.acc), out)))
}

// requestService publishes m in the account that exports the service. It returns false if the
// service has no subscriber.
func (r *Router) requestService(s *Sub, from *Source, m *Msg) bool {
	if from.crossings >= maxCrossings {
		return false
	}
	if m = r.toAccount(s, m); m == nil {
		return false
	}
	out, ok := cross(s.service.Mapping, m)
	if !ok {
		return false
	}
	out.Crossed = true
	if !Map(s.service.From, &out) {
		return true
	}
	out = *r.announceStamp(s.service.From.Name(), &out, func(ack string) api.Stamp { return r.stampOfAnswers(s, &out, ack) })
	across := *from
	if t := from.trace; t != nil {
		t.requested(s.service.From.Name(), string(m.Route()), string(out.Route()))
		switch {
		case s.service.AllowTrace:
			out.Header = t.across(s, &r.importing.replies, out.Header)
		case t.only:
			return true
		default:
			across.trace = nil
		}
	}
	if across.trace == nil {
		out.Header = WithoutTrace(out.Header)
	}
	out.Reply = nil // the request gets a reply subject of the exporter's below
	if r.authorizeImport(s.acc, s.service.From, &out) != nil {
		return false
	}
	if dest, _ := askedDest(out.Header); dest == traceDisabled {
		across.trace = nil
	}
	across.crossings++
	across.info = describeRequestor(s, from)
	out.Header = wire.SetHeader(out.Header, RequestInfoHeader, ascii.JSON(r.importing.env.Describe(across.info)))
	if from.trace.Only() { // there is no answer
		return r.Publish(s.service.From, across, &out) > 0
	}
	if isAck(m.Reply) || isSignedAck(base.View(m.Reply)) {
		out.Reply = r.ackSubjectFor(s.service.From, s.acc, m)
		return r.Publish(s.service.From, across, &out) > 0
	}
	latency := r.measure(s, across.info, m)
	var name string
	if len(m.Reply) > 0 {
		name = r.routeAnswers(s, m, out.Route(), latency)
		out.Reply = []byte(name)
	}
	delivered := r.Publish(s.service.From, across, &out)
	if delivered == 0 && name != "" {
		r.importing.replies.drop(name)
		latency.failed(latencyNoResponders)
	}
	return delivered > 0
}

// routeAnswers returns the reply subject that the request m gets in the account of the service,
// where its subject is there.
func (r *Router) routeAnswers(s *Sub, m *Msg, there []byte, latency *measurement) string {
	e := &replyRoute{in: s.service.From, to: s.acc, subject: string(m.Reply), many: s.service.Many, threshold: s.service.Threshold, latency: latency}
	if r.importing.env.Many(there, m.Payload) {
		e.many, e.untilStatus = true, true
	}
	if tail := r.importing.env.Tail(m.Reply); tail != nil {
		e.many, e.tail = true, string(tail)
	} else if latency != nil {
		e.tail = measuredTail
	}
	if e.untilStatus && e.tail == "" {
		e.prefix = r.importing.pulls.prefixFor(e.in, e.to, e.subject)
	}
	return r.importing.replies.add(e)
}

// describeRequestor returns the information about a request's sender that the service may see.
func describeRequestor(s *Sub, from *Source) *ClientInfo {
	if from.info != nil { // the request has already crossed an account boundary
		info := *from.info
		info.Service = s.acc.Name()
		return &info
	}
	c := from.Client()
	switch {
	case c == nil:
		return &ClientInfo{Account: s.acc.Name()}
	case s.service.Share:
		return c
	}
	return &ClientInfo{Account: c.Account, RTT: c.RTT}
}

// forwardAnswer publishes the answer of a service in the requestor's account.
func (r *Router) forwardAnswer(sub *Sub, from Source, m *Msg) {
	if from.crossings >= maxCrossings {
		return
	}
	name := string(m.Route())
	if to, reply := r.importing.verify(sub.acc.Name(), name); to != "" {
		r.returnAck(sub.acc, to, reply, from, m)
	} else if reply != "" {
		r.Publish(sub.acc, Source{unstored: true, batch: from.batch}, rerouted(m, []byte(reply)))
	} else if e, ok := r.importing.replies.lookUp(name, sub.acc, m); ok {
		r.answerAlong(e, from, m)
	}
}

// answerAlong publishes an answer in the account that its route leads to.
func (r *Router) answerAlong(e *replyRoute, from Source, m *Msg) {
	out := *m
	out.Crossed = true
	out.Header = withoutRights(WithoutTrace(m.Header))
	if len(m.To) > 0 {
		out.To = []byte(e.subject)
	} else {
		out.Subject = []byte(e.subject)
	}
	if len(m.Reply) > 0 && !bytes.HasPrefix(m.Reply, []byte("$JS.")) {
		// If the answer has a reply subject, add a route in the opposite direction.
		out.Reply = []byte(r.importing.replies.add(&replyRoute{in: e.to, to: e.in, subject: string(m.Reply), threshold: e.threshold}))
	}
	across := Source{may: min(from.may, Acknowledgement), batch: from.batch, crossings: from.crossings + 1}
	if isAck(Unmarked(m.Reply)) {
		across.passed = r.stampAnswer(e, from.passed, &out)
	}
	if r.Publish(e.to, across, &out) == 0 {
		r.importing.replies.drop(e.name) // no answer will come
		e.latency.failed(latencyNoRequestor)
	}
	e.latency.answered(&from, e.in)
}
