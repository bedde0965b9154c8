package durables

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/stores"
	"weir/internal/links/rpc"
	"weir/internal/state/meta"
)

// Key identifies a stream. Two histories of a cluster may give a group's ID to different streams.
type Key struct {
	Group   base.GroupID `json:"group"`
	Created int64        `json:"created"`
}

// KeyOf returns the key of a stream.
func KeyOf(a *meta.Assignment) Key { return Key{a.Group, a.Created} }

// Update is a stream's list of durable consumers, or a change of the list that the leader of the
// same Term has sent before.
type Update struct {
	Key
	stores.ConsumerList
	Term    uint64   `json:"term"`
	Whole   bool     `json:"whole,omitempty"`
	Deleted []string `json:"deleted,omitempty"`
}

// Config gives Copies access to its node.
type Config struct {
	*base.Tasks
	Calls *rpc.Endpoint
	Peers *peers.Table
	// IsSilent may be nil. No client waits for a silent node.
	IsSilent func(base.NodeID) bool
	// IsMember reports whether the meta state lists a node.
	IsMember func(base.NodeID) bool
	// Read describes the named consumers of a stream, or all. It returns false unless this node
	// leads the stream.
	Read func(id base.GroupID, names []string, whole bool) (Update, bool)
}

// Copies sends the lists of the streams that this node leads, and holds those of other nodes.
type Copies struct {
	cfg     Config
	sending base.Coalescers[base.NodeID]

	mu       sync.Mutex
	held     map[Key]*heldList
	outboxes map[base.NodeID]*outbox
}

type heldList struct {
	edition stores.Edition
	term    uint64
	byName  map[string]stores.SavedConsumer
}

// The method numbers are part of the wire format.
var (
	// methodKeep answers with the streams for which the node needs a whole list.
	methodKeep  = rpc.Method[[]Update, []base.GroupID]{Number: 91, Limit: 10 * time.Second}
	methodFetch = rpc.Method[Key, stores.ConsumerList]{Number: 92, Limit: 10 * time.Second}
)

// New registers the handlers for the calls of other nodes.
func New(cfg Config) *Copies {
	c := &Copies{cfg: cfg}
	methodKeep.Handle(cfg.Calls, func(_ context.Context, _ base.NodeID, list []Update) ([]base.GroupID, error) {
		return c.keep(list), nil
	})
	methodFetch.Handle(cfg.Calls, func(_ context.Context, _ base.NodeID, k Key) (stores.ConsumerList, error) { return c.list(k), nil })
	return c
}

// isHolder reports whether a node is linked and keeps copies. Another cluster may have a meta group
// of its own.
func (c *Copies) isHolder(node base.NodeID) bool {
	p := c.cfg.Peers.Peer(node)
	return p.JetStream && (p.Cluster == "" || c.cfg.IsMember(node))
}

func (c *Copies) holders(among ...[]base.NodeID) []base.NodeID {
	return slices.DeleteFunc(slices.Concat(among...), func(node base.NodeID) bool { return !c.isHolder(node) })
}

func (c *Copies) keep(updates []Update) (lacks []base.GroupID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, u := range updates {
		h := c.held[u.Key]
		switch {
		case h != nil && h.edition.IsAfter(u.Edition):
			continue
		case u.Whole:
			h = &heldList{term: u.Term}
			base.Put(&c.held, u.Key, h)
		case h == nil || h.edition.First != u.Edition.First || h.term != u.Term:
			lacks = append(lacks, u.Group)
			continue
		}
		h.edition = u.Edition
		for _, x := range u.Consumers {
			base.Put(&h.byName, x.Config.Name, x)
		}
		for _, name := range u.Deleted {
			delete(h.byName, name)
		}
	}
	return lacks
}

func (c *Copies) list(k Key) (list stores.ConsumerList) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if h := c.held[k]; h != nil {
		list.Edition, list.Consumers = h.edition, slices.Collect(maps.Values(h.byName))
	}
	return list
}

// Latest returns the latest list of a stream that this node or a linked one holds. It fails unless
// all that it asks answer. It asks other clusters only if this one has no list.
func (c *Copies) Latest(ctx context.Context, k Key) (stores.ConsumerList, error) {
	latest, err := c.latestAmong(ctx, k, c.holders(c.cfg.Peers.Near()))
	if err != nil || latest.Edition.First != 0 {
		return latest, err
	}
	return c.latestAmong(ctx, k, c.holders(c.cfg.Peers.Far()))
}

func (c *Copies) latestAmong(ctx context.Context, k Key, nodes []base.NodeID) (stores.ConsumerList, error) {
	lists, errs := make([]stores.ConsumerList, len(nodes)), make([]error, len(nodes))
	var asking sync.WaitGroup
	for i, node := range nodes {
		asking.Go(func() { lists[i], errs[i] = methodFetch.Call(ctx, c.cfg.Calls, node, k) })
	}
	asking.Wait()
	latest := c.list(k)
	for _, list := range lists {
		if list.Edition.IsAfter(latest.Edition) {
			latest = list
		}
	}
	return latest, errors.Join(errs...)
}

// Follow drops the list of a stream if a change has deleted the stream.
func (c *Copies) Follow(change meta.Change) {
	if change.Before != nil && change.After == nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.held, KeyOf(change.Before))
	}
}

// Sweep is Follow for the changes that came in a snapshot, or before their lists.
func (c *Copies) Sweep(s *meta.State) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.held, func(k Key, _ *heldList) bool {
		a := s.ByGroup(k.Group)
		return s.Knows(k.Group) && (a == nil || KeyOf(a) != k)
	})
}
