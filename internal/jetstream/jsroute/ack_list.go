package jsroute

import (
	"bytes"
	"encoding/binary"
	"strings"
	"sync"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/jetstream"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/router"
)

// ackList gathers the plain acks that one read from a client has for one consumer. A plain ack is
// "+ACK" without a reply subject. The consumer's runner is looked up once for the list. A runner on
// this node gets each ack at once and is woken once. A runner on another node gets one frame.
//
// The list is a shortcut that decides nothing. It is sent before any later request or PING of its
// client is handled, and whenever it cannot reach a runner, its acks take the way of all requests.
type ackList struct {
	d   *Dispatcher
	acc *account.Account
	// sender is the client's connection.
	sender runner.Client
	// prefix is the part of the acks' subjects before the numbers. It names the consumer.
	prefix []byte
	run    *runner.Runner  // nil if the consumer runs on another node
	place  jetstream.Place // that node
	acks   []byte          // the encoded acks for that node
	last   runner.Ack      // the last of these
	frame  []byte
}

var ackLists = sync.Pool{New: func() any { return new(ackList) }}

const (
	// ackListVersion takes the place of requestVersion in a frame with a list of acks. The id of
	// the connection, the account, the prefix and the encoded acks follow it.
	ackListVersion = 6
	// compat(0.10.0): its lists lack the id.
	anonymousListVersion = 2
	// maxAckListBytes is the size of the encoded acks at which a list is sent. The list must fit
	// into lastSent.
	maxAckListBytes = maxLastSentBytes / 2
)

// gatherAck adds a plain ack to the list of its client's current read. It returns false if m is
// anything else, or must take the way of all requests.
func (d *Dispatcher) gatherAck(sub *router.Sub, from router.Source, m *router.Msg) bool {
	batch := from.Batch()
	if batch == nil {
		return false
	}
	isPlain := len(m.Reply) == 0 && len(m.Header) == 0 && runner.IsPlainAck(m.Payload)
	if isPlain && from.Kind() == router.KindClient && !from.Crossed() && !sub.Imported(m) {
		l, _ := batch.Gathered().(*ackList)
		if l == nil || l.acc != sub.Account() || !bytes.HasPrefix(m.Subject, l.prefix) {
			batch.FlushGathered()
			if l = d.newAckList(sub.Account(), base.View(m.Subject)); l == nil {
				return false
			}
			l.sender = runner.Client{Node: d.edge.node, ID: from.Connection()}
			batch.Gather(l)
		}
		if l.add(base.View(m.Subject[len(l.prefix):])) {
			return true
		}
	}
	batch.FlushGathered()
	return false
}

// newAckList returns an empty list for the consumer that an ack's subject names. It returns nil
// unless the runner is known and can take a list.
func (d *Dispatcher) newAckList(acc *account.Account, subj string) *ackList {
	s, _ := runner.ReadSubject(subj)
	if !strings.HasPrefix(subj, api.AckPrefix) || s.Consumer == "" || s.Scope != "" && s.Scope != runner.Scope(d.cfg.Domain, acc.Hash()) {
		return nil
	}
	var place jetstream.Place
	_, run := d.localRunner(acc.Name(), s.Stream, s.Consumer)
	if run == nil {
		place = d.at.ConsumerRunner(acc.Name(), s.Stream, s.Consumer, d.hints.find(consumerKey{acc.Name(), s.Stream, s.Consumer}))
		if place.Node == 0 || (d.cfg.IsFar != nil && d.cfg.IsFar(place.Node)) {
			return nil
		}
	}
	l := ackLists.Get().(*ackList)
	l.d, l.acc, l.run, l.place = d, acc, run, place
	l.prefix = append(l.prefix[:0], subj[:len(subj)-len(s.Rest)]...)
	return l
}

// add takes an ack by the numbers of its subject. It returns false if these are not the five
// numbers of this JetStream's delivery, or if the runner is ending.
func (l *ackList) add(numbers string) bool {
	a, ok := runner.ParseAckTokens(numbers)
	if !ok || strings.Count(numbers, ".") != 4 || api.HasStamp(numbers) {
		return false
	}
	if l.run != nil {
		a.Sender = l.sender
		return l.run.QueueAck(a)
	}
	// Each number is encoded as its difference from the ack before.
	l.acks = binary.AppendVarint(l.acks, int64(a.Deliveries-l.last.Deliveries))
	l.acks = binary.AppendVarint(l.acks, int64(a.Stream-l.last.Stream))
	l.acks = binary.AppendVarint(l.acks, int64(a.Consumer-l.last.Consumer))
	l.acks = binary.AppendVarint(l.acks, a.Time-l.last.Time)
	l.last = a
	if len(l.acks) >= maxAckListBytes {
		l.send()
	}
	return true
}

// eachAck calls visit for the acks that ackList.add has encoded. It stops at a malformed ack.
func eachAck(acks []byte, visit func(runner.Ack)) {
	var a runner.Ack
	for in := (base.Decoder{Rest: acks}); len(in.Rest) > 0; visit(a) {
		a.Deliveries += uint64(in.Varint())
		a.Stream += uint64(in.Varint())
		a.Consumer += uint64(in.Varint())
		a.Time += in.Varint()
		if in.Bad {
			return
		}
	}
}

// Flush ends the list, and brings its acks to the runner's attention.
func (l *ackList) Flush() <-chan struct{} {
	if l.run != nil {
		l.run.Wake()
	} else if len(l.acks) > 0 {
		l.send()
	}
	l.d, l.acc, l.run = nil, nil, nil
	ackLists.Put(l)
	return nil
}

func (l *ackList) send() {
	d := l.d
	list := Request{Account: l.acc.Name(), Subject: string(l.prefix), Body: bytes.Clone(l.acks), Origin: d.edge.node, isAckList: true, runner: l.place.Runner}
	l.frame = binary.AppendUvarint(append(l.frame[:0], ackListVersion), l.sender.ID)
	if d.at.Protocol(l.place.Node) <= base.OldestProtocol { // compat(0.10.0)
		l.frame = append(l.frame[:0], anonymousListVersion)
	}
	l.frame = append(base.AppendBlock(base.AppendBlock(l.frame, list.Account), l.prefix), l.acks...)
	l.acks, l.last = l.acks[:0], runner.Ack{}
	d.sent.acks.note(&list, l.place.Node, d.cfg.Clock.Now())
	if d.cfg.Links.SendRequest(l.place.Node, frameRequest, l.frame) != nil {
		eachAck(list.Body, func(a runner.Ack) { d.Handle(list.single(a)) })
	}
}

// single returns the request for one ack of a list.
func (r *Request) single(a runner.Ack) *Request {
	return &Request{Account: r.Account, Subject: a.Subject(r.Subject), Origin: r.Origin, Hops: r.Hops, runner: r.runner}
}

// takeAckList gives the acks in a frame from their client's node to the runner. If that does not
// run here, each ack goes back as a request of its own.
func (d *Dispatcher) takeAckList(from base.NodeID, frame []byte) {
	in := base.Decoder{Rest: frame[1:]}
	sender := runner.Client{Node: from}
	if frame[0] == ackListVersion { // compat(0.10.0)
		sender.ID = in.Uvarint()
	}
	acc, prefix := in.Block(), in.Block()
	if in.Bad || !bytes.HasPrefix(prefix, []byte(api.AckPrefix)) {
		return
	}
	list := Request{Account: string(acc), Subject: string(prefix), Origin: from, Hops: 1}
	s, _ := runner.ReadSubject(runner.Ack{}.Subject(list.Subject))
	_, run := d.localRunner(list.Account, s.Stream, s.Consumer)
	eachAck(in.Rest, func(a runner.Ack) {
		a.Sender = sender
		if run == nil || !run.QueueAck(a) {
			d.Handle(list.single(a))
		}
	})
	if run != nil {
		run.Wake()
	}
}
