package gateway

import (
	"slices"
	"strings"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/links/cluster"
	"weir/internal/protocol/api"
	"weir/internal/router"
)

// # Acks from a cluster with another JetStream
//
// Acks and answers to flow control have no subscription that other clusters could learn of: each
// server of a JetStream takes them from its own clients. A cluster with another JetStream, such as
// one of nats-server, would never send them here. So a server that sends a delivery there first
// subscribes to the acks of that one consumer. Until the other cluster has learned of that, the
// reply subjects are marked (replies.go).
//
// The subscription only draws the acks to this cluster. The server where they arrive gives them to
// JetStream, and recognises them by the subscription's queue group. Other acks may arrive for a
// client that listens to all subjects, and belong to the other cluster's own consumers.

// ackGroup is the prefix of that queue group. The hash of this cluster follows.
const ackGroup = "_ACKS_."

// maxAckSubs bounds the subscriptions in one generation of ackSubs.
const maxAckSubs = 16 << 10

// ackSubs holds the subscriptions to acks. Gateways do not see when a consumer is deleted, so they
// end the subscriptions that were used longest ago.
type ackSubs struct {
	mu            sync.Mutex
	recent, older map[accountSubject]*router.Sub // by api.ConsumerPrefix
}

// askForAcks subscribes to the answers of a delivery or a flow control request with this reply
// subject, before the message goes out.
func (o *outbound) askForAcks(account string, reply []byte) {
	key := accountSubject{account, api.ConsumerPrefix(base.View(reply))}
	if key.subject == "" || o.Stamp() == api.NoStamp {
		return
	}
	g, a := o.gateways, &o.gateways.acks
	a.mu.Lock()
	defer a.mu.Unlock()
	if _, known := a.recent[key]; known {
		return
	}
	key.subject = strings.Clone(key.subject)
	sub := a.older[key]
	delete(a.older, key)
	if sub == nil {
		sub = g.cfg.Router.Attract(account, key.subject+">", ackGroup+g.hash)
	}
	if sub == nil {
		return
	}
	if len(a.recent) >= maxAckSubs {
		for _, unused := range a.older {
			g.cfg.Router.Unsubscribe(unused)
		}
		a.recent, a.older = nil, a.recent
	}
	base.Put(&a.recent, key, sub)
}

// isAckForHere reports whether a message answers a delivery that this cluster has sent to a cluster
// with another JetStream.
func (in *inbound) isAckForHere(m *router.Msg) bool {
	g := in.gateways
	if api.ConsumerPrefix(base.View(router.Unmarked(m.Route()))) == "" {
		return false
	}
	return (slices.Contains(in.queues, ackGroup+g.hash) || router.IsMarked(m.Route())) && in.stamp() != api.NoStamp
}

// A server of nats-server dials a second after its start, or after the loss of its connection, and
// drops acks until then. It may dial another node of this cluster, so the wait has a bound.
const (
	wayBackCheck = 100 * time.Millisecond
	wayBackTime  = 3 * time.Second
)

// CanAnswer implements router.Gateway.
func (o *outbound) CanAnswer() bool { return !o.peer.isNatsServer() || o.hasWayBack.Load() }

// awaitWayBack sets hasWayBack a moment after the other cluster has dialled this server.
func (o *outbound) awaitWayBack() {
	g, dialled := o.gateways, false
	for waited := time.Duration(0); !dialled && waited < wayBackTime; waited += wayBackCheck {
		g.mu.Lock()
		dialled = slices.ContainsFunc(g.inbound, func(in *inbound) bool { return in.peer.ServerID == o.peer.ServerID })
		g.mu.Unlock()
		if !base.Sleep(g.cfg.Clock, wayBackCheck, g.ctx.Done()) {
			return
		}
	}
	o.hasWayBack.Store(true)
	g.cfg.Router.Recheck(o)
}

// Stamp implements router.Border.
func (o *outbound) Stamp() api.Stamp { return api.Stamp(o.stamp.Load()) }

// stampOf returns api.NoStamp if the clients of both clusters use the same JetStream.
func (g *Gateways) stampOf(cluster string, peer *info) api.Stamp {
	if peer.isNatsServer() || !peer.relays() && !g.sharesWith(cluster) && !(&info{Nodes: g.clusterNodes()}).relays() {
		return api.StampOf("gateway " + cluster)
	}
	return api.NoStamp
}

// stamp is the Stamp of the connection in the other direction, on which the acks will leave.
func (in *inbound) stamp() api.Stamp {
	if out, ok := in.gateways.Gateway(in.hash).(router.Border); ok {
		return out.Stamp()
	}
	return in.gateways.stampOf(in.cluster, in.peer)
}

// isNatsServer reports whether the peer is a server of nats-server.
func (i *info) isNatsServer() bool { return len(i.Nodes) == 0 }

// relays reports whether the peer's cluster is one of Weir without JetStream. Its servers bring the
// acks of their clients to the consumers themselves. A server without a cluster block does not.
func (i *info) relays() bool {
	return len(i.Nodes) > 0 && !slices.ContainsFunc(i.Nodes, func(n cluster.PeerInfo) bool { return n.JetStream || n.Node == 0 })
}
