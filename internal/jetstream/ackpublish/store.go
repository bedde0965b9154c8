package ackpublish

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// holdRetry is the pause before a delivery that cannot be held yet is tried again.
const holdRetry = 20 * time.Millisecond

// Publish is a message, or an atomic batch, that acknowledges deliveries.
type Publish struct {
	Acks   []string             // the ack subjects of the deliveries
	Moves  *groupstate.Delivery // instead of Acks: the message that this publish moves here
	Manner groupstate.Manner
	Body   []byte // encoded by groupstate.AppendMessage
	Sequel []byte `json:",omitempty"` // see groupstate.StoreAndAck
}

var (
	// ErrNotTaken means that the publish is not stored, and that the caller may ask the next leader
	// to store it.
	ErrNotTaken = errors.New("the publish was not taken")
	// ErrUnknown means that the publish may or may not be stored.
	ErrUnknown = errors.New("the publish may be stored or not")
)

// Hold is a publish whose deliveries are held. The publish is open until End or Release is called.
type Hold struct {
	party *Party
	by    consumer.Holder
	pub   *Publish
	acks  []groupstate.Delivery
}

// Term returns the only term in which the publish can be stored.
func (h *Hold) Term() uint64 { return h.by.Term }

// Command returns the command that stores the publish and acknowledges its deliveries, or does
// neither.
func (h *Hold) Command(now int64) *groupstate.StoreAndAck {
	return &groupstate.StoreAndAck{Time: now, By: h.by, Manner: h.pub.Manner, Acks: h.acks, Body: h.pub.Body, Sequel: h.pub.Sequel}
}

// End closes the publish. Call it when the command was applied, or when this replica will not learn
// its outcome.
func (h *Hold) End() { h.party.end(h.by) }

// Release closes the publish and frees its deliveries. Call it only if the publish is not stored,
// and never will be.
func (h *Hold) Release() {
	h.party.end(h.by)
	h.party.release(h.acks, h.by)
}

// Store stores a publish and acknowledges its deliveries, or does neither. If the publish is
// refused, the result has the reason in Err.
func (p *Party) Store(ctx context.Context, pub *Publish) (stream.Published, error) {
	h, result, err := p.Hold(ctx, pub)
	if h == nil {
		return result, err
	}
	result, err = p.decide(ctx, h)
	if errors.Is(err, ErrNotTaken) || result.Err != nil {
		h.Release()
	}
	return result, err
}

// Hold holds the deliveries of a publish. If it cannot, it returns the answer for the publisher, or
// ErrNotTaken if another replica leads.
func (p *Party) Hold(ctx context.Context, pub *Publish) (*Hold, stream.Published, error) {
	if isOwn := pub.Moves != nil || pub.Sequel != nil; isOwn { // ingest checks the messages of clients
		if refused := p.env.CheckSpace(len(pub.Body)); refused != nil {
			return nil, stream.Published{Err: refused}, nil
		}
	}
	if pub.Moves != nil {
		return p.take(ctx, pub)
	}
	acks := slices.Compact(slices.Sorted(slices.Values(pub.Acks)))
	if namesMessageTwice(acks) {
		return nil, stream.Published{Err: apierr.WeirAckLost("the publish names another delivery of the same message")}, nil
	}
	h, result, err := p.tryAll(ctx, pub, acks, p.holdAtOnce)
	if errors.Is(err, errContested) {
		h, result, err = p.tryAll(ctx, pub, acks, p.holdInOrder)
	}
	return h, result, err
}

// take is Hold for a message that moves here from another stream.
func (p *Party) take(ctx context.Context, pub *Publish) (*Hold, stream.Published, error) {
	return p.tryAll(ctx, pub, nil, func(ctx context.Context, _ []string, by consumer.Holder) ([]groupstate.Delivery, error) {
		if err := p.insist(ctx, func(ctx context.Context) error { return p.env.Take(ctx, *pub.Moves, by) }); err != nil {
			return nil, err
		}
		return []groupstate.Delivery{*pub.Moves}, nil
	})
}

// tryAll makes one attempt to hold all deliveries. Each attempt has a new Holder, because the
// releases of an earlier attempt may arrive late.
func (p *Party) tryAll(ctx context.Context, pub *Publish, acks []string,
	holdAll func(context.Context, []string, consumer.Holder) ([]groupstate.Delivery, error),
) (*Hold, stream.Published, error) {
	by, ok := p.begin(max(len(acks), 1))
	if !ok {
		return nil, stream.Published{Err: apierr.JSStreamTooManyRequests}, nil
	}
	if by.Term == 0 {
		return nil, stream.Published{}, ErrNotTaken
	}
	held, err := holdAll(ctx, acks, by)
	h := &Hold{party: p, by: by, pub: pub, acks: held}
	if err == nil {
		return h, stream.Published{}, nil
	}
	h.Release()
	if errors.Is(err, errContested) {
		return nil, stream.Published{}, err
	}
	return nil, p.notHeld(ctx, pub, err), nil
}

// begin opens a publish that acknowledges acks deliveries, and returns its Holder. The Holder's
// term is 0 if this replica does not lead. ok is false if maxOpen is reached.
func (p *Party) begin(acks int) (by consumer.Holder, ok bool) {
	term := p.env.Term()
	if term == 0 {
		return by, true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.acks+acks > maxOpen {
		return by, false
	}
	p.number++
	by = consumer.Holder{Group: p.env.Group, Term: term, Number: p.number}
	p.open[by] = acks
	p.acks += acks
	return by, true
}

// end closes a publish that was applied, or that is in no log.
func (p *Party) end(by consumer.Holder) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.acks -= p.open[by]
	delete(p.open, by)
}

// decide proposes the entry that stores the publish, and waits for its result. The publish stays
// open until that result is known, even if ctx ends earlier.
func (p *Party) decide(ctx context.Context, h *Hold) (stream.Published, error) {
	select {
	case r := <-p.enter(h):
		return r.published, r.err
	case <-ctx.Done():
		return stream.Published{}, ErrUnknown
	}
}

// decision is the result of proposing a publish.
type decision struct {
	published stream.Published
	err       error
}

// enter proposes the entry that stores the publish, and returns at once. Entries keep the order of
// the calls.
func (p *Party) enter(h *Hold) <-chan decision {
	ch := make(chan decision, 1)
	err := p.env.Propose(h.Command(p.env.Clock.Now().UnixNano()), func(r groupstate.Reply, err error) {
		h.End()
		switch {
		case errors.Is(err, ErrNotTaken), err == nil && r.Late:
			ch <- decision{err: ErrNotTaken}
		case err != nil:
			ch <- decision{err: ErrUnknown}
		case r.Err != nil:
			ch <- decision{published: stream.Published{Err: r.Err}}
		default:
			ch <- decision{published: *r.Published}
		}
	})
	if err != nil {
		h.End()
		ch <- decision{err: ErrNotTaken}
	}
	return ch
}

// StoreAll is like Store for several publishes, which are stored in their order. A publish whose
// result is nil may or may not be stored. If this replica loses leadership while it holds a
// publish, no later publish is stored.
func (p *Party) StoreAll(ctx context.Context, list []*Publish) []*stream.Published {
	results := make([]*stream.Published, len(list))
	holds := make([]*Hold, len(list))
	var wg sync.WaitGroup
	for i, pub := range list {
		wg.Go(func() {
			h, refused, err := p.Hold(ctx, pub)
			holds[i] = h
			if h == nil && err == nil {
				results[i] = &refused
			}
		})
	}
	wg.Wait()
	decisions := make([]<-chan decision, len(list))
	open := false
	for i, h := range holds {
		open = open || h == nil && results[i] == nil
		switch {
		case h == nil:
		case open:
			h.Release()
		default:
			decisions[i] = p.enter(h)
		}
	}
	for i, ch := range decisions {
		if ch == nil {
			continue
		}
		select {
		case r := <-ch:
			if r.err == nil {
				results[i] = &r.published
			}
			if errors.Is(r.err, ErrNotTaken) || r.published.Err != nil {
				holds[i].Release()
			}
		case <-ctx.Done():
		}
	}
	return results
}

// notHeld returns the answer for a publish whose deliveries could not be held. If the stream knows
// the publish's message ids, an earlier attempt was stored and has acknowledged the deliveries, so
// the answer is that of a duplicate.
func (p *Party) notHeld(ctx context.Context, pub *Publish, why error) stream.Published {
	refused := cmp.Or(apierr.From(why), apierr.WeirAckTimeout)
	if pub.Moves != nil {
		return stream.Published{Err: refused}
	}
	// A leader that was replaced does not know the ids that its successor has stored.
	if errors.Is(refused, apierr.WeirAckLost("")) && p.env.Confirm(ctx) != nil {
		refused = apierr.WeirAckTimeout
	}
	result := stream.Published{Err: refused}
	now := p.env.Clock.Now().UnixNano()
	p.env.View(func(m *groupstate.Machine) {
		if seq, ok := m.StoredBefore(now, pub.Body); ok {
			result = stream.Published{Seq: seq, Duplicate: true}
		}
	})
	return result
}

// errContested says that other publishes hold some of the deliveries.
var errContested = errors.New("other publishes hold some of the deliveries")

// holdAtOnce holds the first delivery, and then all others concurrently. If two publishes name the
// same deliveries, the one that holds the first delivery gets them all, and the other waits without
// holding any. If they share only some deliveries, each could wait for the other, so holdAtOnce
// returns errContested instead of waiting.
func (p *Party) holdAtOnce(ctx context.Context, acks []string, by consumer.Holder) (held []groupstate.Delivery, failed error) {
	first, err := p.hold(ctx, acks[0], by)
	if err != nil {
		return nil, err
	}
	held = append(held, first)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	for _, ack := range acks[1:] {
		wg.Go(func() {
			d, err := p.tryHold(ctx, ack, by)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err == nil:
				held = append(held, d)
			case apierr.From(err) != nil:
				failed = err
				cancel()
			case failed == nil:
				failed = errContested
			}
		})
	}
	wg.Wait()
	return held, failed
}

// holdInOrder holds one delivery after the other. All publishes use the same order, so they cannot
// deadlock.
func (p *Party) holdInOrder(ctx context.Context, acks []string, by consumer.Holder) (held []groupstate.Delivery, failed error) {
	for _, ack := range acks {
		d, err := p.hold(ctx, ack, by)
		if err != nil {
			return held, err
		}
		held = append(held, d)
	}
	return held, nil
}

func (p *Party) hold(ctx context.Context, ack string, by consumer.Holder) (d groupstate.Delivery, err error) {
	err = p.insist(ctx, func(ctx context.Context) error {
		d, err = p.env.Hold(ctx, ack, by)
		return err
	})
	return d, err
}

func (p *Party) tryHold(ctx context.Context, ack string, by consumer.Holder) (groupstate.Delivery, error) {
	ctx, cancel := context.WithTimeout(ctx, p.callTime())
	defer cancel()
	return p.env.Hold(ctx, ack, by)
}

// insist repeats hold until it succeeds, is refused for good, or ctx ends. While another publish
// holds the same delivery, the outcome of that publish decides.
func (p *Party) insist(ctx context.Context, hold func(context.Context) error) error {
	for {
		try, cancel := context.WithTimeout(ctx, p.callTime())
		err := hold(try)
		cancel()
		if err == nil || apierr.From(err) != nil || ctx.Err() != nil {
			return err
		}
		base.Sleep(p.env.Clock, holdRetry, ctx.Done())
	}
}

// release frees deliveries without waiting for their streams to ask. A stream that misses this call
// asks for the outcome later.
func (p *Party) release(held []groupstate.Delivery, by consumer.Holder) {
	if len(held) == 0 || p.env.Context.Err() != nil {
		return
	}
	of := make(map[base.GroupID][]groupstate.Settled)
	for _, d := range held {
		of[d.Group] = append(of[d.Group], groupstate.Settled{Consumer: d.Consumer, Seq: d.Seq, By: by})
	}
	p.env.Spawn(func() {
		ctx, cancel := context.WithTimeout(p.env.Context, p.callTime())
		defer cancel()
		for group, list := range of {
			_ = p.env.Settle(ctx, group, list)
		}
	})
}

// namesMessageTwice reports whether two different ack subjects belong to the same message of a
// consumer. A worker can have both deliveries in its buffer, and a batch would then store two
// results of one task.
func namesMessageTwice(acks []string) bool {
	seen := make(map[Message]bool, len(acks))
	for _, ack := range acks {
		m := MessageOf(ack)
		if m.seq != 0 && seen[m] {
			return true
		}
		seen[m] = true
	}
	return false
}

// Message identifies a message of a consumer, whichever delivery of it an ack subject names.
type Message struct {
	stream, consumer string
	seq              uint64 // 0 for a subject that is no ack
}

// MessageOf returns the message of an ack subject.
func MessageOf(ack string) Message {
	s, _ := runner.ReadSubject(ack)
	a, ok := runner.ParseAckTokens(s.Rest)
	if !ok {
		return Message{}
	}
	return Message{s.Stream, s.Consumer, a.Stream}
}
