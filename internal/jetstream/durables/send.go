package durables

import (
	"context"
	"time"

	"weir/internal/base"
)

// outbox has the changes that another node has yet to confirm. One call to it runs at a time.
type outbox struct {
	waiting, sent map[base.GroupID]*change
}

// change says which consumers of a stream are to be sent.
type change struct {
	names []string
	whole bool
	index uint64        // in the stream's log, of the last entry that has added names
	done  chan struct{} // closed when the node has the change, or the attempt has failed
}

const (
	// batchSize bounds the names that wait for a stream. A call takes no further stream once it has
	// that many streams and consumers.
	batchSize = 1000
	// confirmTime is how long a client's answer waits for a near node.
	confirmTime = time.Second
	retryPause  = 200 * time.Millisecond
)

// Send sends the consumers that the entries up to index have changed to all nodes, and the stream's
// whole list to those that lack it.
func (c *Copies) Send(id base.GroupID, index uint64, names []string) {
	for _, node := range c.holders(c.cfg.Peers.Near(), c.cfg.Peers.Far()) {
		c.queue(node, id, change{names: names, index: index})
	}
}

// SendToAll sends a stream's whole list to all nodes.
func (c *Copies) SendToAll(id base.GroupID) {
	for _, node := range c.holders(c.cfg.Peers.Near(), c.cfg.Peers.Far()) {
		c.SendWhole(node, id)
	}
}

// SendWhole sends a stream's list to a node that may have missed changes.
func (c *Copies) SendWhole(node base.NodeID, id base.GroupID) {
	if c.isHolder(node) {
		c.queue(node, id, change{whole: true})
	}
}

func (c *Copies) queue(node base.NodeID, id base.GroupID, more change) {
	c.mu.Lock()
	if c.outboxes[node] == nil {
		base.Put(&c.outboxes, node, new(outbox))
	}
	o := c.outboxes[node]
	if o.waiting[id] == nil {
		base.Put(&o.waiting, id, &change{done: make(chan struct{})})
	}
	w := o.waiting[id]
	w.names, w.index = append(w.names, more.names...), max(w.index, more.index)
	if w.whole || more.whole || len(w.names) > batchSize {
		w.names, w.whole = nil, true
	}
	c.mu.Unlock()
	c.sending.Run(c.cfg.Spawn, node, func() { c.flush(node) })
}

// take returns the changes that wait for a node, which count as sent until the next call.
func (c *Copies) take(node base.NodeID) map[base.GroupID]*change {
	c.mu.Lock()
	defer c.mu.Unlock()
	o := c.outboxes[node]
	if o == nil || len(o.waiting) == 0 {
		delete(c.outboxes, node)
		return nil
	}
	o.sent, o.waiting = o.waiting, nil
	return o.sent
}

func (c *Copies) flush(node base.NodeID) {
	for changes := c.take(node); changes != nil; changes = c.take(node) {
		lacks, err := c.deliver(node, changes)
		if err == nil {
			_, err = c.deliver(node, lacks)
		}
		for id, w := range changes {
			close(w.done)
			// SendWhole makes flush run again, even after it has returned.
			if err != nil && c.cfg.Context.Err() == nil {
				c.SendWhole(node, id)
			}
		}
		if err != nil && !c.cfg.Pause(retryPause) {
			return
		}
	}
}

// deliver sends changes to a node, and returns the whole lists that the node needs instead.
func (c *Copies) deliver(node base.NodeID, changes map[base.GroupID]*change) (lacks map[base.GroupID]*change, _ error) {
	var batch []Update
	size, left := 0, len(changes)
	for id, w := range changes {
		if u, ok := c.cfg.Read(id, w.names, w.whole); ok {
			if !w.whole { // later entries may have changed other consumers
				u.Edition.Index = w.index
			}
			batch, size = append(batch, u), size+1+len(u.Consumers)
		}
		left--
		if size == 0 || size < batchSize && left > 0 {
			continue
		}
		ids, err := methodKeep.Call(c.cfg.Context, c.cfg.Calls, node, batch)
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			base.Put(&lacks, id, &change{whole: true})
		}
		batch, size = nil, 0
	}
	return lacks, nil
}

// Await waits until the other nodes of this cluster have the changes of a stream so far, or for
// confirmTime.
func (c *Copies) Await(id base.GroupID) {
	ctx, cancel := context.WithTimeout(c.cfg.Context, c.cfg.Peers.Patience(confirmTime))
	defer cancel()
	for node, w := range c.unconfirmed(id) {
		isSilent := c.cfg.IsSilent != nil && c.cfg.IsSilent(node)
		if isSilent || c.cfg.Peers.Peer(node).Cluster != "" {
			continue
		}
		select {
		case <-w.done:
		case <-ctx.Done():
		}
	}
}

// unconfirmed returns the last change of a stream in each outbox.
func (c *Copies) unconfirmed(id base.GroupID) (last map[base.NodeID]*change) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for node, o := range c.outboxes {
		for _, w := range []*change{o.sent[id], o.waiting[id]} {
			if w != nil {
				base.Put(&last, node, w)
			}
		}
	}
	return last
}
