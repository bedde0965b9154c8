package jsroute

import (
	"encoding/binary"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

const (
	// patientHops is how often a request is sent on without a pause. Before each further hop it
	// waits for a moment, because the nodes do not agree yet about the answering node.
	patientHops = 2
	// maxHops is how often a request is sent on before it waits at the client's node. That node
	// keeps sending it again until it is loopTime old.
	maxHops  = 8
	loopTime = 4 * time.Second
)

// Send sends a request to the node that answers it. It holds the request if that node is not known
// (to is 0), or if the request cannot be sent now.
func (d *Dispatcher) Send(r *Request, to base.NodeID) {
	if to != 0 && (r.Hops < patientHops || r.state == retried) && !d.isOutdated(r) {
		// That node has received the request itself. But a hub sends an answer to flow control only
		// over the link that has asked for it.
		if r.Everywhere && !strings.HasPrefix(r.Subject, api.FlowPrefix) {
			if wantsMessages(r) {
				d.witness(r, to)
			}
			return
		}
		if d.forward(to, r) {
			return
		}
	}
	d.Hold(r)
}

// SendToAll sends a client's request to all other nodes with JetStream, unless they get it from
// another node.
func (d *Dispatcher) SendToAll(r *Request) {
	if r.Hops > 0 || r.Everywhere {
		return
	}
	for _, node := range d.at.Peers() {
		sent := *r
		d.forward(node, &sent)
	}
}

// forward sends a request to the node to, if its client is connected to this node. Otherwise it
// sends the request back to the client's node, which sends it there. It returns false if the
// request could not be sent.
func (d *Dispatcher) forward(to base.NodeID, r *Request) bool {
	now := d.cfg.Clock.Now()
	fromHere := r.Origin == d.edge.node
	r.Hops++
	if r.Hops > maxHops {
		if fromHere && r.age(now) < loopTime {
			r.Hops = maxHops / 2 // allows more hops after the request has waited
		}
		d.cfg.Logger.Debugf("Forward %s: nodes keep redirecting the request to each other", r.Subject)
		return false
	}
	sent := *r
	sent.Age = r.age(now)
	var err error
	if !fromHere {
		frame := binary.LittleEndian.AppendUint64(nil, uint64(to))
		err = d.cfg.Links.SendRequest(r.Origin, frameRedirect, sent.encode(frame))
	} else if d.sent.note(&d.cfg, r, to, now) { // false if the client has pulled again
		err = d.cfg.Links.SendRequest(to, frameRequest, sent.encode(nil))
	}
	if err != nil {
		d.sent.unsent(&d.cfg, r, to)
		d.cfg.Logger.Debugf("Forward %s: %v", r.Subject, err)
	}
	return err == nil
}

// redirected handles a request of a local client that another node has sent back.
func (d *Dispatcher) redirected(from base.NodeID, frame []byte) {
	to, r := decodeRedirect(frame, d.edge.node)
	if r == nil {
		return
	}
	d.sent.unsent(&d.cfg, r, from)
	if to == d.edge.node { // the other node may be behind
		d.hints.forget(consumerOf(r))
	} else {
		d.hints.learn(consumerOf(r), to)
		if d.forward(to, r) {
			return
		}
	}
	d.Handle(r)
}

// decodeRedirect decodes the frame that forward sends back to the client's node: the answering
// node, and the request. r is nil if the frame is malformed or the request did not come from self.
func decodeRedirect(frame []byte, self base.NodeID) (to base.NodeID, r *Request) {
	if len(frame) < 8 {
		return 0, nil
	}
	r, err := decodeRequest(frame[8:])
	if err != nil || r.Origin != self {
		return 0, nil
	}
	return base.NodeID(binary.LittleEndian.Uint64(frame)), r
}
