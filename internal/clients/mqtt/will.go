package mqtt

import (
	"time"

	"weir/internal/base"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/clients/mqtt/topic"
)

// A will is published when its client disconnects without DISCONNECT. See delayedWill for wills
// with a delay.

// willMessage returns the message that is published for a will.
func (c *client) willMessage(w *packet.Will) *message {
	subj, err := topic.AppendSubject(nil, []byte(w.Topic))
	base.Assert(err == nil, "CONNECT was accepted with the will topic %q", w.Topic)
	p := packet.Publish{QoS: w.QoS, Retain: w.Retain, Properties: w.Properties}
	return &message{topic: w.Topic, subject: subj, header: c.headerOf(&p), payload: w.Payload, reply: replySubject(&p), qos: w.QoS, retain: w.Retain}
}

// publishWill publishes a will without a delay, if the client may publish there now. The channel is
// closed when the will is stored as well.
func (c *client) publishWill() (stored <-chan struct{}) {
	done := make(chan struct{})
	c.distribute(c.willMessage(c.will), func(err error) {
		if err != nil {
			c.fleetLog().Warnf("Will on %q: %v", c.will.Topic, err)
		}
		close(done)
	})
	return done
}

// endWill runs after the connection has ended. It discards the will if the client sent DISCONNECT,
// and otherwise publishes it now or schedules it.
func (c *client) endWill(goingDown bool) {
	w := c.delayed
	switch {
	case c.will == nil && w != nil:
		c.store.dropWill(w)
	case c.will == nil:
	case w == nil && c.hasReturned(goingDown):
		c.fleetLog().Noticef("The client is back on another server, so its will is not published")
	case w == nil:
		stored := c.publishWill()
		if goingDown {
			<-stored // JetStream stops on this server when all clients are gone
		}
		// The client stays registered, so that a connection on another server waits for the will.
		select {
		case <-stored:
		case <-c.refused: // the next connection has come; see Service.leave
		}
	case goingDown: // another server finds the will, or this one after its restart
	default:
		w.Due = new(c.service.now().Add(time.Duration(min(w.Delay, c.expiry)) * time.Second))
		switch err := c.store.claimWill(w); {
		case isWrongSequence(err):
			return // the client is back, or another server has claimed the will
		case err != nil: // the write may have been stored, so the same one is repeated when due
			c.fleetLog().Warnf("Will on %q is not saved: %v", w.Topic, err)
		default:
			w.Claim = "" // a new claim is needed when the will is due
		}
		c.service.awaitWill(c.store, w, w.Due.Sub(c.service.now()))
	}
}
