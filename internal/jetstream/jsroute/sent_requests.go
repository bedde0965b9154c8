package jsroute

import (
	"bytes"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
)

// Repeat says what the client's server does with an API request when the node that it was sent to
// is lost. The request may or may not have been carried out.
type Repeat byte

const (
	// Never means that the client gets error 10008. That holds for every request that changes
	// something: it may have been answered long ago, and a repetition would undo later changes.
	Never Repeat = iota
	// NeverNorRefuse means that the client gets nothing. A backup may be sent to the reply subject,
	// where the client would mistake an error for a part of the backup.
	NeverNorRefuse
	// Harmless means that the request is sent again. It changes nothing and has one answer, and
	// clients ignore a second one.
	Harmless
	// HarmlessIfSingle is Harmless for a direct get of one message, and Never for a batch.
	HarmlessIfSingle
)

// sentRequests records requests of this node's clients that may stay unanswered if the node that
// they were sent to is lost.
type sentRequests struct {
	pulls  sentPulls
	acks   lastSent
	reads  lastSent
	writes lastSent
}

// lost handles the loss of a node. It ends the pulls that were sent there, and passes requests that
// are safe to repeat to again. It passes the other requests, which may or may not have been
// executed, to giveUp.
func (s *sentRequests) lost(cfg *Config, node base.NodeID, now time.Time, again, giveUp func(*Request)) {
	s.pulls.end(cfg, node, now)
	for _, r := range singleAcks(s.acks.take(node, now)) {
		r.Header = r.runner.MarkRepeated(r.Header)
		again(&r)
	}
	for _, r := range s.reads.take(node, now) {
		again(&r)
	}
	for _, r := range s.writes.take(node, now) {
		r.InDoubt = true
		giveUp(&r)
	}
}

// maxRepeatedAcks is how many of the latest acks are repeated after the loss of a node. The others
// were committed long before, and would crowd out the requests that wait for the next runner.
const maxRepeatedAcks = 16 << 10

// singleAcks returns the latest of the acks that were sent, with a request for each ack of a list.
func singleAcks(sent []Request) (acks []Request) {
	for i := len(sent) - 1; i >= 0 && len(acks) < maxRepeatedAcks; i-- {
		r, before := &sent[i], len(acks)
		if !r.isAckList {
			acks = append(acks, *r)
			continue
		}
		eachAck(r.Body, func(a runner.Ack) { acks = append(acks, *r.single(a)) })
		slices.Reverse(acks[before:])
	}
	slices.Reverse(acks)
	return acks
}

// note records a request that is about to be sent to a node, if lost would need it. It returns
// false for a pull that has ended and must not be sent.
func (s *sentRequests) note(cfg *Config, r *Request, to base.NodeID, now time.Time) bool {
	switch {
	case wantsMessages(r):
		if r.Reply != "" {
			s.pulls.sweep(now, cfg.listens)
			return s.pulls.note(keyOf(cfg, r), r, to, now)
		}
	case isAck(r) && isFinalAck(r.Body):
		s.acks.note(r, to, now)
	case !isData(r.Subject) && r.Reply != "":
		switch how := cfg.RepeatOf(r.Subject); {
		case how == Harmless, how == HarmlessIfSingle && !bytes.Contains(r.Body, []byte(`"batch"`)) && !bytes.Contains(r.Body, []byte(`"multi_last"`)):
			s.reads.note(r, to, now)
		case how != NeverNorRefuse:
			s.writes.note(r, to, now)
		}
	}
	return true
}

// unsent removes the record of a request that a node has not taken. Otherwise the loss of that node
// would end the request with an error, while it is still on its way to another one.
func (s *sentRequests) unsent(cfg *Config, r *Request, to base.NodeID) {
	if isChange(cfg, r) {
		s.writes.remove(r, to)
	}
}

// isChange reports whether r is an API request that may change something.
func isChange(cfg *Config, r *Request) bool {
	return !isData(r.Subject) && cfg.RepeatOf(r.Subject) == Never
}

// isOutdated reports whether r is a change that its client's node has answered with an error,
// because the link to this node was lost meanwhile. The client may have made later changes.
func (d *Dispatcher) isOutdated(r *Request) bool {
	return r.Origin != d.edge.node && r.losses != d.losses.of(r.Origin) && isChange(&d.cfg, r)
}

// giveUpInDoubt ends a request that may have been answered already.
func (d *Dispatcher) giveUpInDoubt(r *Request) {
	r.InDoubt = true
	d.api.GiveUp(r)
}

// lastSent is a ring of the most recent requests of one kind (acks, reads or writes) that this
// node's clients sent to other nodes, answered or not. When such a node is lost, its acks and reads
// are sent again to the node that takes over. Otherwise messages whose acks were not committed
// would be redelivered, and clients would get no answer. A repeated ack names the runner that it
// was meant for; see runner.Appointment.
type lastSent struct {
	mu   sync.Mutex
	ring []sentRequest
	next int // index of the oldest request, once ring is full
}

type sentRequest struct {
	r  Request
	to base.NodeID
	at time.Time
}

const (
	maxLastSent      = 4096
	maxLastSentBytes = 4 << 10 // maximum size of one request
	// answerTime is how long a request may be unanswered when the loss of its node is noticed.
	// Nearly all requests are answered within two seconds, and it takes three more to notice that a
	// node is suspended.
	answerTime = 5 * time.Second
)

// note remembers a request that is about to be sent to a node, unless it is unusually large.
func (a *lastSent) note(r *Request, to base.NodeID, now time.Time) {
	if len(r.Subject)+len(r.Reply)+len(r.Header)+len(r.Body) > maxLastSentBytes {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.ring) < maxLastSent {
		a.ring = append(a.ring, sentRequest{*r, to, now})
		return
	}
	a.ring[a.next] = sentRequest{*r, to, now}
	a.next = (a.next + 1) % maxLastSent
}

// remove forgets the latest request to a node that has the subject and the reply subject of r.
func (a *lastSent) remove(r *Request, to base.NodeID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := len(a.ring) - 1; i >= 0; i-- {
		if s := &a.ring[(a.next+i)%len(a.ring)]; s.to == to && s.r.Reply == r.Reply && s.r.Subject == r.Subject {
			*s = sentRequest{}
			return
		}
	}
}

// isFinalAck reports whether an ack finishes a message and asks for nothing else. Other acks have a
// new effect each time they are repeated.
func isFinalAck(word []byte) bool {
	return len(word) == 0 || bytes.HasPrefix(word, []byte("+ACK")) || bytes.HasPrefix(word, []byte("+OK")) || bytes.HasPrefix(word, []byte("+TERM"))
}

// take removes and returns the requests that were sent to a node within answerTime, in order.
func (a *lastSent) take(node base.NodeID, now time.Time) (list []Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for i := range a.ring {
		s := &a.ring[(a.next+i)%len(a.ring)]
		if s.to == node && now.Sub(s.at) < answerTime {
			s.r.Since, s.r.Age, s.r.Hops = time.Time{}, 0, 0
			list = append(list, s.r)
			*s = sentRequest{}
		}
	}
	return list
}
