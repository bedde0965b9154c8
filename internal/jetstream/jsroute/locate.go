package jsroute

import (
	"sync"

	"weir/internal/base"
	"weir/internal/jetstream"
	"weir/internal/jetstream/replica"
)

// Answerer says which node answers an API request.
type Answerer byte

// The kinds of node that answer.
const (
	MetaLeader     Answerer = iota // the leader of the meta group
	StreamLeader                   // the leader of a stream
	ConsumerRunner                 // the node that runs a consumer
	DirectReader                   // the leader of a stream or of a mirror with mirror_direct
	EveryNode                      // each node answers for itself
	AnyNode                        // the node that gets the request
)

// Locate returns where an API request about a stream or consumer is answered. If the stream or
// consumer seems to be missing, this node first catches up with the meta group, because other nodes
// may have applied its creation already.
func (d *Dispatcher) Locate(r *Request, by Answerer, stream, consumer string) jetstream.Place {
	place := d.locate(r, by, stream, consumer)
	if place.Missing || place.Here && by == MetaLeader {
		d.at.CatchUpMeta()
	}
	if place.Missing {
		place = d.locate(r, by, stream, consumer)
	}
	return place
}

func (d *Dispatcher) locate(r *Request, by Answerer, stream, consumer string) jetstream.Place {
	switch by {
	case StreamLeader:
		return d.orMetaLeader(r.Account, stream, d.at.StreamLeader(r.Account, stream))
	case DirectReader:
		if leader := d.at.StreamLeader(r.Account, stream); r.Everywhere && leader.Node != 0 {
			return leader // even if this node has a mirror
		}
		return d.orMetaLeader(r.Account, stream, d.at.DirectReader(r.Account, stream, r.Hops >= patientHops))
	case ConsumerRunner:
		place := d.runnerOf(consumerKey{r.Account, stream, consumer})
		if place.Node != 0 && r.Hops > patientHops && d.at.StreamLeader(r.Account, stream).Here {
			// The runner's node does not know the consumer yet, but the leader does.
			return jetstream.Place{Here: true}
		}
		return place
	}
	return d.at.MetaLeader()
}

// ShallDeny reports whether this node should answer that the stream or consumer of a request does
// not exist. If several nodes have received the request, only the stream's leader does so, or the
// meta leader if there is no such stream.
func (d *Dispatcher) ShallDeny(r *Request, stream string) bool {
	if !r.Everywhere {
		return true
	}
	leader := d.at.StreamLeader(r.Account, stream)
	return leader.Here || leader.Missing && d.at.MetaLeader().Here
}

func (d *Dispatcher) runnerOf(key consumerKey) jetstream.Place {
	return d.orMetaLeader(key.account, key.stream, d.at.ConsumerRunner(key.account, key.stream, key.consumer, d.hints.find(key)))
}

// orMetaLeader refers a request about a missing stream to the meta leader, because other nodes may
// not know the stream yet. It does not if this node has a replica of the stream, which knows the
// consumers.
func (d *Dispatcher) orMetaLeader(account, stream string, p jetstream.Place) jetstream.Place {
	if !p.Missing || d.at.Stream(account, stream) != nil {
		return p
	}
	leader := d.at.MetaLeader()
	if leader.Here {
		return p
	}
	return jetstream.Place{Node: leader.Node}
}

// Stream returns this node's replica of a stream; nil when it has none that works.
func (d *Dispatcher) Stream(account, stream string) *replica.Stream {
	return d.at.Stream(account, stream)
}

// hints remembers the nodes to which other nodes have redirected requests for consumers, so that
// the next request goes straight there. It is bounded, and a hint may be wrong. Then the request is
// redirected once more, and the hint is replaced.
//
// A hint only chooses among the nodes that have a replica of the stream according to this node's
// meta state (see jetstream.Node.ConsumerRunner). Otherwise two nodes with old hints could redirect
// a request to each other.
type hints struct {
	mu    sync.Mutex
	nodes map[consumerKey]base.NodeID
}

// consumerKey names a consumer in the cluster.
type consumerKey struct{ account, stream, consumer string }

const maxHints = 64 << 10

// learn records where a consumer runs. It ignores a key without a consumer, which belongs to an API
// request.
func (h *hints) learn(key consumerKey, node base.NodeID) {
	if key.consumer == "" {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.nodes) >= maxHints || h.nodes == nil {
		h.nodes = make(map[consumerKey]base.NodeID)
	}
	h.nodes[key] = node
}

func (h *hints) forget(key consumerKey) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.nodes, key)
}

// find returns the hinted node, or 0.
func (h *hints) find(key consumerKey) base.NodeID {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.nodes[key]
}
