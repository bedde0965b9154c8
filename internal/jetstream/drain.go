package jetstream

import (
	"context"
	"math"
	"time"

	"weir/internal/jetstream/ingest"
	"weir/internal/jetstream/peers"
)

func (n *Node) sayDraining() {
	n.Change(func(own *peers.Status) {
		own.Draining, own.Follows = true, false
		n.watch.stops.Store(true) // keeps updateDraining from undoing this when the disk recovers
	})
}

// Drain hands off every consumer and transfers every leadership that another replica can take. It
// waits until that is done or ctx ends. From then on this node gets no consumer and no leadership
// that another node could take.
func (n *Node) Drain(ctx context.Context) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	n.sayDraining()
	n.ReconcileLed()
	n.waitHandedOff(ctx)
	n.RetireRunners(ctx, false)
	err := n.host.TransferAll(ctx, n.IsDraining)
	n.awaitForwarded(ctx)
	return err
}

// handOffTime is how long a draining node waits for the handoff of its consumers without any
// progress. handOffPoll is the time between two checks.
const (
	handOffTime = time.Second
	handOffPoll = 5 * time.Millisecond
)

// waitHandedOff waits until no consumer runs here that could run elsewhere.
func (n *Node) waitHandedOff(ctx context.Context) {
	most := math.MaxInt
	for waited := time.Duration(0); waited < n.Patience(handOffTime) && ctx.Err() == nil; waited += handOffPoll {
		left := n.MovableRunners()
		if left < most {
			most, waited = left, 0
		}
		if left == 0 || !n.tasks.Pause(handOffPoll) {
			return
		}
	}
}

// awaitForwarded waits until the former leaders on this node have forwarded all messages and all
// nodes send to the new leaders, or until ctx ends.
func (n *Node) awaitForwarded(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, ingest.ForwardTime/2)
	defer cancel()
	for ctx.Err() == nil && n.ForwardsToOthers() {
		if !n.tasks.Pause(handOffPoll) {
			return
		}
	}
}
