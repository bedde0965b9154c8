package replica

import (
	"errors"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/store/msgstore"
	"weir/internal/store/selection"
)

// consumerPlace is a consumer's position in its stream, with the settings needed to count from
// there.
type consumerPlace struct {
	filter subject.Filter
	// next is the first sequence that is still to be delivered. Up to the sequence bound, only the
	// last message of each subject is delivered.
	next, bound uint64
	// passedOver counts the messages between the ack floor and next that wait for their keys'
	// turns.
	floor, passedOver uint64
	deliveredAhead    uint64 // see consumer.Consumer.NumDeliveredAhead
	options           *consumer.Options
	order             *consumer.OrderStatus // nil if the consumer does not order by key
	jobs              *api.ConsumerJobs     // nil without options for jobs; lacks what only the store and the runner know
	backlog           *consumer.Backlog     // nil unless the consumer takes turns
	role              consumer.Role
}

// placeOf returns the place of a consumer.
func placeOf(c *consumer.Consumer, now time.Time) consumerPlace {
	return consumerPlace{
		filter: c.Filter, next: c.Position() + 1, bound: c.LastPerSubject, floor: c.AckFloor.Stream, passedOver: c.NumPassedOver(),
		options: c.Options, order: c.OrderStatus(), jobs: jobsOf(c, now), backlog: c.Backlog(),
		role: c.Role(), deliveredAhead: c.NumDeliveredAhead(),
	}
}

// pendingCounter counts pending messages in one stream. It counts only once for all consumers with
// the same filters and position, because there may be many that have never been used.
type pendingCounter struct {
	store msgstore.Reader
	last  uint64 // the stream's last sequence
	known map[countKey]uint64
	// gaveUp means that the store is a quick reader, and that a result needed a long search.
	gaveUp bool
}

type countKey struct {
	filter      subject.FilterKey
	bound, next uint64
}

// newPendingCounter returns a pendingCounter for the current state of a stream.
func newPendingCounter(store msgstore.Reader) *pendingCounter {
	return &pendingCounter{store: store, last: store.State().LastSeq}
}

// Pending returns how many messages a consumer still has to deliver. Messages that cannot be
// counted because the store is damaged are left out.
func (c *pendingCounter) Pending(p *consumerPlace) uint64 {
	ahead := c.ahead(p)
	return ahead - min(ahead, p.deliveredAhead) + c.passedOver(p)
}

func (c *pendingCounter) ahead(p *consumerPlace) uint64 {
	if p.next > c.last {
		return 0
	}
	key := countKey{p.filter.Key(), p.bound, p.next}
	n, ok := c.known[key]
	if !ok {
		var err error
		if n, err = c.from(p.next, p.bound, p.filter); err != nil {
			return 0 // see gaveUp; or the replica has failed, and its health check reports that
		}
		base.Put(&c.known, key, n)
	}
	return n
}

// from counts the messages from the sequence next on. Up to the sequence bound, it counts only the
// last message of each subject.
func (c *pendingCounter) from(next, bound uint64, filter subject.Filter) (n uint64, err error) {
	var lasts uint64
	if next <= bound && !c.store.State().HasOnePerSubject() {
		_, lasts, err = c.store.Lasts(next, bound, filter, 0)
		next = bound + 1
	}
	if err == nil {
		n, err = c.store.NumPending(next, filter)
	}
	c.note(err)
	return lasts + n, err
}

// note takes the error of a search.
func (c *pendingCounter) note(err error) {
	c.gaveUp = c.gaveUp || errors.Is(err, selection.ErrTooCostly)
}

// passedOver counts the messages that wait for their keys' turns. The consumer's
// own count may include deleted messages, so it is capped at the number of messages between the ack
// floor and the position.
func (c *pendingCounter) passedOver(p *consumerPlace) uint64 {
	if p.passedOver == 0 {
		return 0
	}
	all, err := c.from(p.floor+1, 0, p.filter)
	behind, err2 := c.from(p.next, 0, p.filter)
	if err != nil || err2 != nil {
		return p.passedOver
	}
	return min(p.passedOver, all-min(behind, all))
}

// Order describes the state of a consumer's order by key, or returns nil if the consumer has no
// such order. It reads a message from the store to get the text of the key.
func (c *pendingCounter) Order(p *consumerPlace) *api.ConsumerOrder {
	o := p.order
	if o == nil {
		return nil
	}
	doc := &api.ConsumerOrder{KeysInFlight: o.KeysInFlight, KeysWaiting: o.KeysWaiting}
	if o.KeysWaiting == 0 {
		return doc
	}
	doc.Longest = &api.WaitingKey{
		NextSeq: o.Longest.First, Messages: o.Longest.Count, WaitsFor: o.WaitsFor.Seq, Deliveries: uint64(o.WaitsFor.Deliveries),
	}
	for _, seq := range []uint64{o.WaitsFor.Seq, o.Longest.First} {
		var m msg.Message
		ok, err := c.store.Load(seq, &m, nil)
		if ok && err == nil && p.options.KeyOf(m.Subject, m.Header) == o.Longest.Key {
			doc.Longest.Key = strings.Clone(p.options.OrderBy.Text(m.Subject, m.Header))
			break
		}
	}
	return doc
}

// mostDelivered returns the unacknowledged message with the most deliveries, or the zero value if
// no such message was redelivered.
func mostDelivered(c *consumer.Consumer) (most consumer.Pending) {
	left := c.NumRedelivered()
	if left == 0 {
		return most
	}
	c.AscendPending(0, func(p consumer.Pending) bool {
		if p.Deliveries > 1 {
			left--
		}
		if p.Deliveries > most.Deliveries {
			most = p
		}
		return left > 0
	})
	return most
}
