package groupstate

import (
	"maps"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
)

// BeginLife gives a stream that may have lost messages a new identity: see stream.Stream.BeginLife.
// It requires LivesLevel, and also applies while the stream is loading.
type BeginLife struct {
	Name   string `json:"name"`
	Survey uint64 `json:"survey,omitempty"`
}

func (*BeginLife) kind() Kind { return KindBeginLife }

// beginLife also interrupts all mirrors and sources. They may still listen to their consumers, and
// learn of the new identity only when they connect again.
func (a *applier) beginLife(cmd *BeginLife) error {
	a.raiseLevel(LivesLevel)
	a.stream.BeginLife(cmd.Name, cmd.Survey)
	for _, id := range slices.Sorted(maps.Keys(a.byID)) {
		switch c := a.byID[id]; {
		case c.Config.Direct:
			a.remove(c)
		case c.Config.AckPolicy == api.AckFlowControl:
			a.interrupt(c, 1<<32+uint64(base.Checksum([]byte(cmd.Name))))
		}
	}
	return a.reply(Reply{})
}

// interrupt restarts the durable consumer of a mirror or source with a jump in its numbers. The
// mirror or source takes the jump of the consumer sequence for lost deliveries, and connects again.
// The jump of the epoch keeps a late confirmation from the former life from acknowledging new
// messages.
func (a *applier) interrupt(c *consumer.Consumer, jump uint64) {
	at := consumer.Pair{Stream: c.AckFloor.Stream, Consumer: c.Delivered.Consumer + jump}
	c.Epoch += jump
	a.restart(c, at.Stream+1)
	c.Resume(at, at)
}
