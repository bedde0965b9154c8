// Package routetest provides a fake cluster for tests of a jsroute.Dispatcher and of the API behind
// it. The test dictates where everything is.
package routetest

import (
	"bytes"
	"errors"
	"sync"

	"weir/internal/base"
	"weir/internal/jetstream"
	"weir/internal/jetstream/replica"
)

// Self is the node of the Dispatcher. All other nodes count as linked to it.
const Self base.NodeID = 1

// Cluster implements the Locator and the Links of a Dispatcher. It reports the places that were
// given to Set.
type Cluster struct {
	mu     sync.Mutex
	places Places
	sent   []Frame
}

// Places holds the locations of the meta leader, the stream's leader and the consumer's runner.
type Places struct {
	Meta, Stream, Consumer jetstream.Place
	// NoLink makes every send fail.
	NoLink   bool
	AreOlder bool // the other nodes have the last release
}

// Frame is a frame that was sent to another node.
type Frame struct {
	To   base.NodeID
	Kind byte
	Body []byte
}

// Set changes the places.
func (c *Cluster) Set(change func(*Places)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.places)
}

// Sent returns the frames that have been sent.
func (c *Cluster) Sent() []Frame {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent[:len(c.sent):len(c.sent)]
}

func (c *Cluster) get() Places {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.places
}

// SendRequest makes a Cluster the Links of a Dispatcher.
func (c *Cluster) SendRequest(to base.NodeID, kind byte, body []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.places.NoLink {
		return errors.New("no link")
	}
	c.sent = append(c.sent, Frame{to, kind, bytes.Clone(body)})
	return nil
}

// The following methods make a Cluster a Locator.

func (c *Cluster) ID() base.NodeID                                  { return Self }
func (c *Cluster) IsDraining(base.NodeID) bool                      { return false }
func (c *Cluster) Linked(base.NodeID) bool                          { return true }
func (c *Cluster) Peers() []base.NodeID                             { return []base.NodeID{2, 3} }
func (c *Cluster) HasStream(_, _ string) bool                       { return true }
func (c *Cluster) Replicas(_, _ string) []base.NodeID               { return []base.NodeID{Self, 2, 3} }
func (c *Cluster) Stream(_, _ string) *replica.Stream               { return nil }
func (c *Cluster) MetaLeader() jetstream.Place                      { return c.get().Meta }
func (c *Cluster) CatchUpMeta()                                     {}
func (c *Cluster) StreamLeader(_, _ string) jetstream.Place         { return c.get().Stream }
func (c *Cluster) DirectReader(_, _ string, _ bool) jetstream.Place { return c.get().Stream }
func (c *Cluster) ConsumerRunner(_, _, _ string, _ base.NodeID) jetstream.Place {
	return c.get().Consumer
}

func (c *Cluster) Protocol(base.NodeID) int {
	if c.get().AreOlder {
		return base.OldestProtocol
	}
	return base.Protocol
}
