package sim

import "time"

// orderBySubject is the metadata of a consumer that delivers in order by key.
var orderBySubject = map[string]string{"weir.order_by": "subject:2"}

// held is the last message of a key that was delivered. A client works on it until the ack wait
// ends or the client replies.
type held struct {
	seq   uint64
	until time.Time
}

// earlyEnd is how much shorter than configured an ack wait may look to a client: it begins when the
// delivery is recorded.
const earlyEnd = 500 * time.Millisecond

// inOrder judges a delivery to a consumer that delivers in order by key: the previous message of
// the key must be finished, and no two clients may work on one key. The caller holds mu.
func (h *history) inOrder(c *client, seq uint64, key string) {
	last := c.keys[key]
	switch {
	case last.seq == 0:
	case seq > last.seq && !c.hasSaid(last.seq):
		h.world.fail("%s: message %d of %s is delivered, and %d before it is not finished", c.name, seq, key, last.seq)
	case seq < last.seq && c.seen[seq] == 0:
		h.world.fail("%s: message %d of %s is delivered after %d", c.name, seq, key, last.seq)
	case seq > last.seq: // the ack frees the key, even if a redelivery has crossed it
	case now().Before(last.until):
		h.world.fail("%s: message %d of %s is delivered while a client works on %d", c.name, seq, key, last.seq)
	}
	if seq >= last.seq {
		c.keys[key] = held{seq, now().Add(c.config.AckWait - earlyEnd - 2*h.world.skew)}
	}
}

// free notes that a client stops working on a message, and is about to reply to it or forget it.
func (h *history) free(c *client, seq uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for key, last := range c.keys {
		if last.seq == seq {
			last.until = time.Time{}
			c.keys[key] = last
		}
	}
}
