package router

import (
	"bytes"
	"encoding/json"
	"strings"
	"sync/atomic"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
)

// # Service latency
//
// An account may want to know how long its service takes to answer other accounts. The node where a
// request enters measures the time from there to the answer, plus the requestor's round-trip time.
// The service's share is that total minus the round trips to the two clients and between the nodes.
//
// Only the responder's node knows who the responder is. The reply subject of a measured request
// ends in measuredTail. When a client publishes to such a subject, its node sends a description of
// the client to the measuring node, on the system account and ahead of the answer.

// LatencyEnv gives latency measurements access to the server.
type LatencyEnv struct {
	Clock  base.Clock
	System *account.Account
	// Describe returns a client as JSON, with its round-trip time as rtt.
	Describe func(*ClientInfo) []byte
	// RTT returns the round-trip time to a peer, or 0 if it is unknown.
	RTT func(Peer) time.Duration
	// Send publishes a measurement on a subject of an account.
	Send func(acc *account.Account, subject string, l *ServiceLatency)
}

// ServiceLatency is the measurement of one request. The durations are 0 if it was not answered.
type ServiceLatency struct {
	Status      int                 `json:"status"`
	Description string              `json:"description,omitempty"`
	Requestor   json.RawMessage     `json:"requestor,omitempty"`
	Responder   json.RawMessage     `json:"responder,omitempty"`
	Header      map[string][]string `json:"header,omitempty"` // the headers that triggered the measurement
	Start       time.Time           `json:"start"`
	Service     time.Duration       `json:"service"`
	System      time.Duration       `json:"system"`
	Total       time.Duration       `json:"total"`
}

// Statuses of requests, with nats-server's descriptions.
const (
	latencyAnswered     = 200
	latencyNoReply      = 400 // the requestor wants no answer
	latencyNoRequestor  = 408 // the requestor did not wait for the answer
	latencyNoResponders = 503
	latencyTimeout      = 504
)

var latencyDescriptions = map[int]string{
	latencyNoReply: "Bad Request", latencyNoRequestor: "Request Timeout",
	latencyNoResponders: "Service Unavailable", latencyTimeout: "Service Timeout",
}

const (
	measuredTail     = ".L"
	responderSubject = "$SYS.LATENCY.RESPONDER."
)

// ServeLatency switches measuring on. Call it once, before the first message.
func (r *Router) ServeLatency(env LatencyEnv) error {
	r.latency = &env
	_, err := r.Subscribe(env.System, responderSubject+r.importing.replies.node+".*", "", r.noteResponder, SubOptions{})
	return err
}

// measurement is the latency measurement of one request. It is nil for a request that is not
// measured.
type measurement struct {
	env     *LatencyEnv
	account *account.Account // the service's account
	subject string
	rtt     time.Duration // the requestor's round-trip time
	result  ServiceLatency
	timeout base.Timer
	done    atomic.Bool
	// responder is the responder's description in JSON, as sent by another node.
	responder atomic.Pointer[[]byte]
}

// measure begins to measure a request if the exporter's sampling selects it.
func (r *Router) measure(s *Sub, requestor *ClientInfo, m *Msg) *measurement {
	im := s.service
	if im.Latency == nil || r.latency == nil {
		return nil
	}
	var header map[string][]string
	if percent := im.Latency.Sampling; percent == 0 {
		if header = sampledHeaders(m.Header); header == nil {
			return nil
		}
	} else if percent < 100 && r.random.IntN(100) >= percent {
		return nil
	}
	if !r.HasInterest(im.From, im.Latency.Subject) {
		return nil
	}
	t := &measurement{env: r.latency, account: im.From, subject: im.Latency.Subject, rtt: requestor.RTT}
	t.result.Requestor, t.result.Header = t.env.Describe(requestor), header
	t.result.Start = t.env.Clock.Now().Add(-t.rtt).UTC()
	if len(m.Reply) == 0 {
		t.report(latencyNoReply)
		return nil
	}
	reply := string(m.Reply)
	t.timeout = t.env.Clock.AfterFunc(im.Threshold, func() {
		if r.HasInterest(s.acc, reply) {
			t.report(latencyTimeout)
		} else {
			t.report(latencyNoRequestor)
		}
	})
	return t
}

// abandon ends the measurement without a report.
func (t *measurement) abandon() {
	if t != nil {
		t.done.Store(true)
		t.timeout.Stop()
	}
}

// failed ends the measurement of a request that got no answer.
func (t *measurement) failed(status int) {
	if t != nil {
		t.timeout.Stop()
		t.report(status)
	}
}

// report sends the status of a request without an answer, unless its end was reported before.
func (t *measurement) report(status int) {
	if t.done.Swap(true) {
		return
	}
	t.result.Status, t.result.Description = status, latencyDescriptions[status]
	t.env.Send(t.account, t.subject, &t.result)
}

// answered completes the measurement after an answer from the source from was delivered.
func (t *measurement) answered(from *Source, responder *account.Account) {
	if t == nil || t.done.Swap(true) {
		return
	}
	t.timeout.Stop()
	l := &t.result
	l.Status, l.Total = latencyAnswered, t.env.Clock.Now().Sub(l.Start)
	if from.peer != nil {
		l.System = t.env.RTT(from.peer)
	}
	if who := from.Client(); who != nil {
		l.Responder = t.env.Describe(who)
	} else if there := t.responder.Load(); there != nil {
		l.Responder = *there
	} else {
		l.Responder = t.env.Describe(&ClientInfo{Account: responder.Name()})
	}
	var known struct{ RTT time.Duration }
	if json.Unmarshal(l.Responder, &known) != nil {
		l.Responder = nil // no node sends invalid JSON here
	}
	// The round-trip times were measured earlier, and may be longer than they were for this
	// request.
	between := max(0, l.Total-t.rtt-known.RTT)
	l.System = min(l.System, between)
	l.Service = between - l.System
	t.env.Send(t.account, t.subject, l)
}

// introduceResponder describes a client that answers a measured request to the node which
// measures it.
func (r *Router) introduceResponder(from *Source, reply []byte) {
	name, ok := bytes.CutPrefix(reply, []byte(replyPrefix))
	if !ok || !bytes.HasSuffix(name, []byte(measuredTail)) || r.latency == nil {
		return
	}
	subj := append([]byte(responderSubject), name[:len(name)-len(measuredTail)]...)
	r.Publish(r.latency.System, Requesting.InBatch(from.batch), &Msg{Subject: subj, Payload: r.latency.Describe(from.Client())})
}

// noteResponder receives a description that introduceResponder has sent.
func (r *Router) noteResponder(_ *Sub, from Source, m *Msg) {
	if from.kind != KindRoute || !json.Valid(m.Payload) {
		return
	}
	token := string(m.Subject[strings.LastIndexByte(string(m.Subject), '.')+1:])
	if t := r.importing.latency(r.importing.replies.prefix + token + measuredTail); t != nil {
		responder := bytes.Clone(m.Payload)
		t.responder.Store(&responder)
	}
}
