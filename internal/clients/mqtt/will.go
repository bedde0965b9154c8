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

// publishWill publishes a will without a delay, if the client may publish there now, and waits
// until it is stored.
//
// A line may hold the will up until the client is back and has retained its next message. So the
// will replaces only the message that this connection has retained on its topic, if there is one.
// If another has taken its place, the will is retained only if the client is still away.
func (c *client) publishWill(goingDown bool) {
	m := c.willMessage(c.will)
	hasFixedSubject := !c.Account().Maps(m.subject)
	mustBeRetained := c.isRefused() && c.nextConnection() == nil // storeWill does not see a refusal then
	if c.birth != nil && hasFixedSubject && !mustBeRetained {
		m.replaces = c.birth.Load()
	}
	err := c.storeWill(goingDown, func(done func(error)) { c.distribute(m, done) })
	if isWrongSequence(err) && c.nextConnection() == nil && (goingDown || !c.isBack()) {
		m.replaces = 0
		_ = c.storeWill(goingDown, func(done func(error)) { // it logs the error
			c.store.retain(m, string(m.subject), c.Describe().User, c.store.retaining.until(done))
		})
	}
}

// storeWill begins a write of the will, and returns its error. It returns nil at once if the
// server has ended the connection, as it does when the next one comes. Meanwhile the client stays
// registered, so that a connection on another server waits for the will.
func (c *client) storeWill(goingDown bool, write func(done func(error))) error {
	stored := make(chan error, 1)
	write(func(err error) {
		if err != nil && !isWrongSequence(err) {
			c.fleetLog().Warnf("Will on %q: %v", c.will.Topic, err)
		}
		stored <- err
	})
	if goingDown {
		return <-stored // JetStream stops on this server when all clients are gone
	}
	select {
	case err := <-stored:
		return err
	case <-c.refused: // see Service.leave
		return nil
	}
}

func (c *client) isRefused() bool {
	select {
	case <-c.refused:
		return true
	default:
		return false
	}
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
		c.publishWill(goingDown)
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
