package jsroute

import (
	"bytes"
	"cmp"
	"strings"

	"weir/internal/jetstream/replica"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/ascii"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// ackHere gives an ack that is not part of an ackList to its consumer's runner, if that is on the
// client's own node. It is a fast path of handleData that needs no Request. It returns false in all
// other cases, which are left to handleData.
func (d *Dispatcher) ackHere(sub *router.Sub, from router.Source, m *router.Msg, subj string) bool {
	if !strings.HasPrefix(subj, api.AckPrefix) {
		return false
	}
	isFromOtherAccount := sub.Imported(m) || from.Crossed()
	needsRequest := needsConnection(m.Payload) || len(m.Header) > 0
	if isFromOtherAccount || needsRequest {
		return false
	}
	s, _ := runner.ReadSubject(subj)
	if s.Scope != "" || api.HasStamp(s.Rest) {
		return false
	}
	_, run := d.localRunner(sub.Account().Name(), s.Stream, s.Consumer)
	if run == nil || !run.TakesAcks() {
		return false
	}
	a, ok := runner.ParseAckTokens(s.Rest)
	a.Reply, a.Payload, a.Remote = string(m.Reply), append([]byte(nil), m.Payload...), from.IsRemote()
	a.Sender = runner.Client{Node: d.edge.node, ID: from.Connection()}
	return ok && run.Ack(a)
}

// handleData brings a pull, an ack or an answer to flow control to the runner of its consumer. The
// first case that applies decides:
//
//	case                                               action
//	the subject names no consumer                      ignored
//	only a leaf node's domain has the stream           ignored: that domain gets the request, too
//	the subject names another account or domain        answered with "no responders"
//	it wants messages, and JetStream is off            answered with "no responders"
//	its client was told to pull again while it waited  ignored
//	the runner is here                                 given to the runner; held if that is ending
//	the consumer does not exist                        "no responders", except for flow control
//	the runner's node is known                         sent there; see Send
//	no runner is known, or it is about to start here   held
func (d *Dispatcher) handleData(r *Request, s dataSubject) {
	if s.consumer == "" || d.isElsewhere(r, s) {
		return
	}
	if !d.isOurs(r, s) || wantsMessages(r) && d.isOff(r.Account) {
		d.noConsumer(r)
		return
	}
	if r.state == retried && wantsMessages(r) && d.sent.pulls.endedSince(keyOf(&d.cfg, r), r) {
		return
	}
	if st, run := d.localRunner(r.Account, s.stream, s.consumer); run != nil {
		if !d.deliver(st, run, r, s) {
			d.Hold(r)
		}
		return
	}
	switch place := d.runnerOf(consumerKey{r.Account, s.stream, s.consumer}); {
	case !place.Missing:
		r.runner = cmp.Or(r.runner, place.Runner)
		d.Send(r, place.Node)
	case s.kind != flowReply:
		d.noConsumer(r)
	}
}

// isOurs reports whether a subject of version 2 names this domain and the account of the request.
// Only the client's node checks that.
func (d *Dispatcher) isOurs(r *Request, s dataSubject) bool {
	if s.scope == "" || r.Hops > 0 {
		return true
	}
	acc := d.cfg.Accounts.Account(r.Account)
	return acc != nil && s.scope == runner.Scope(d.cfg.Domain, acc.Hash())
}

// isElsewhere reports whether an ack or an answer to flow control is for another domain behind a
// leaf node connection. That is so if this domain has no stream of that name, and a peer subscribes
// to the subject.
func (d *Dispatcher) isElsewhere(r *Request, s dataSubject) bool {
	if s.kind == pull || r.Hops > 0 || d.at.HasStream(r.Account, s.stream) {
		return false
	}
	acc := d.cfg.Accounts.Account(r.Account)
	return acc != nil && d.cfg.Router.HasPeerInterest(acc, r.Subject)
}

// isOff reports whether JetStream was turned off for an account that had it.
func (d *Dispatcher) isOff(account string) bool {
	acc := d.cfg.Accounts.Account(account)
	return acc != nil && acc.JetStreamOff()
}

// localRunner finds the runner of a consumer on this node; nil when it runs elsewhere, or nowhere
// yet.
func (d *Dispatcher) localRunner(account, stream, consumer string) (*replica.Stream, *runner.Runner) {
	st := d.at.Stream(account, stream)
	if st == nil {
		return nil, nil
	}
	return st, st.Runner(consumer)
}

// deliver gives a request to the runner on this node. It returns false if the runner is ending.
func (d *Dispatcher) deliver(st *replica.Stream, run *runner.Runner, r *Request, s dataSubject) bool {
	switch s.kind {
	case pull:
		if api.LevelTooHigh(r.Header) {
			d.Status(r, wire.StatusBlock(412, "Required Api Level"))
			return true
		}
		key := keyOf(&d.cfg, r)
		if r.Origin == d.edge.node {
			d.sent.pulls.forget(key)
		}
		path := d.pathOf(r)
		return run.Pull(runner.PullRequest{
			Reply: r.Reply, Body: r.Body, Again: d.onceCaughtUp(st, r), From: path, Client: path.Client(), Connection: path.connection(),
			Inbox: key.inbox.Subject, LeafLink: r.leafLink(), StampBytes: run.StampBytes(r.Header),
		})
	case ack:
		if r.Reply != "" && !run.TakesAcks() {
			d.noConsumer(r)
			return true
		}
		a, ok := runner.ParseAckTokens(s.numbers)
		if !ok {
			return true // not an ack: ignored
		}
		a.Reply, a.Payload, a.StampBytes = r.Reply, r.Body, run.StampBytes(r.Header)
		a.ReadHeader(r.Header)
		a.Sender = runner.Client{Node: r.Origin, ID: r.connection()}
		if needsConnection(r.Body) {
			a.From = d.pathOf(r).connection()
		}
		return run.Ack(a)
	case flowReply:
		run.FlowReply(r.Subject, r.Header)
	}
	return true
}

var noWait = []byte(`"no_wait"`)

// onceCaughtUp returns the PullRequest.Again for a pull with no_wait on a replica that is behind,
// and nil for other pulls. Such a pull is tried again when the replica has caught up, so that it
// finds all acknowledged messages.
func (d *Dispatcher) onceCaughtUp(st *replica.Stream, r *Request) func() bool {
	if r.caughtUp || !bytes.Contains(r.Body, noWait) || st.HasReached(replica.Announced) {
		return nil
	}
	return func() bool {
		return st.After(replica.Announced, func() {
			r.caughtUp = true
			d.Handle(r)
		})
	}
}

// noConsumer answers an ack or a pull whose consumer does not exist with "no responders". It stays
// silent if the ack may be for a consumer of another domain, behind a leaf node connection.
func (d *Dispatcher) noConsumer(r *Request) {
	if !d.ShallDeny(r, consumerOf(r).stream) {
		return
	}
	acc := d.cfg.Accounts.Account(r.Account)
	if acc == nil || !isAck(r) || !d.cfg.Router.HasPeerInterest(acc, r.Subject) {
		d.NoResponders(r)
	}
}

// NoResponders answers as the protocol does for a subject without subscriptions.
func (d *Dispatcher) NoResponders(r *Request) {
	d.Status(r, wire.StatusBlock(503, "", "Nats-Subject", ascii.Escape(r.Subject)))
}

// Status answers with a header and nothing else.
func (d *Dispatcher) Status(r *Request, header []byte) {
	acc := d.cfg.Accounts.Expect(r.Account)
	if acc == nil || r.Reply == "" {
		return
	}
	d.cfg.Router.Publish(acc, router.Internal, &router.Msg{Subject: []byte(r.Reply), Header: header})
}
