// Package ackpublish stores messages if and only if deliveries of other messages are acknowledged.
// See DESIGN.md for the protocol.
package ackpublish

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

const (
	// patience is how long a delivery is held before its stream asks for the outcome of the
	// publish. It is also the time between two such requests.
	patience = 250 * time.Millisecond
	// nearCallTime bounds one call to another stream's leader on near lines.
	nearCallTime = time.Second
	// maxPaid bounds the deliveries that one call settles or asks about, and maxPaidBytes their
	// sequels.
	maxPaid      = 1000
	maxPaidBytes = 1 << 20
	// byteTime is the further time that a call gets for each byte of messages or sequels. It is
	// that of a line of 2 Mbit/s.
	byteTime = 4 * time.Microsecond
	// maxOpen bounds the deliveries that the open publishes of one stream acknowledge together.
	// Each delivery may need a goroutine.
	maxOpen = 8192
)

// Outcome is the result of a publish that holds deliveries.
type Outcome byte

// The outcomes. Numbers are wire format.
const (
	Open      Outcome = 0 // the publish may still be stored, or its sequel is on the way
	Stored    Outcome = 1
	NotStored Outcome = 2 // the publish is not stored, and never will be
)

// Env gives a Party access to its replica and to other streams.
type Env struct {
	Group base.GroupID
	Clock base.Clock
	// Context ends all waiting. Spawn runs a function on a goroutine that the node waits for when
	// it stops. It does nothing once Context has ended.
	Context context.Context
	Spawn   func(func())
	// Patience, unless nil, extends the time that near servers get to that for any server.
	Patience func(near time.Duration) time.Duration
	Replica
	Others
}

// Others reaches the other streams, and the runners of their consumers.
type Others interface {
	// Hold asks a consumer's runner to hold the delivery that ackSubject acknowledges. It may be
	// repeated. An *apierr.Error means that the hold is refused for good.
	Hold(ctx context.Context, ackSubject string, by consumer.Holder) (groupstate.Delivery, error)
	// Take asks the leader of a message's stream to apply groupstate.Take. Its errors are like
	// those of Hold.
	Take(ctx context.Context, m groupstate.Delivery, by consumer.Holder) error
	// Settle asks another stream's leader to apply groupstate.Settle. It returns nil if that stream
	// was deleted.
	Settle(ctx context.Context, group base.GroupID, list []groupstate.Settled) error
	// Outcomes calls Party.Outcomes on another stream's leader.
	Outcomes(ctx context.Context, of base.GroupID, list []consumer.Holder) ([]Outcome, error)
}

// Replica is the replica that a Party belongs to.
type Replica interface {
	// Term returns the term in which this replica leads, once it has applied all earlier entries.
	// Otherwise it returns 0.
	Term() uint64
	// Confirm fails unless a majority follows this leader.
	Confirm(context.Context) error
	View(read func(*groupstate.Machine))
	// Propose proposes a command. Unless it returns an error, done is called once. done gets
	// ErrNotTaken if the command is in no log.
	Propose(c groupstate.Command, done func(groupstate.Reply, error)) error
	// CheckSpace returns an error if there is no room for size more bytes.
	CheckSpace(size int) *apierr.Error
}

// Party is one stream's side of the protocol, on one replica. It acts only while that replica
// leads.
type Party struct {
	env Env

	mu     sync.Mutex
	number uint64                  // of the last publish
	open   map[consumer.Holder]int // open publishes, each with the number of deliveries that it acknowledges
	acks   int                     // the sum of these numbers
	jobs   base.Coalescers[job]
}

// job is background work that concerns another stream: delivering the acks that are owed to it, or,
// if asks is set, asking it for outcomes.
type job struct {
	group base.GroupID
	asks  bool
}

// New returns the Party of a replica. Publishes are numbered from first, which the replica must not
// have used before a restart.
func New(env Env, first uint64) *Party {
	return &Party{env: env, number: first, open: make(map[consumer.Holder]int)}
}

// Resume starts the jobs for all owed acks and held deliveries. Call it when this replica has
// become the leader.
func (p *Party) Resume() {
	if p.env.Term() == 0 {
		return
	}
	var owes, holders []base.GroupID
	p.env.View(func(m *groupstate.Machine) {
		owes = m.Creditors()
		for _, h := range m.Held() {
			if !slices.Contains(holders, h.By.Group) {
				holders = append(holders, h.By.Group)
			}
		}
	})
	p.Began(owes, holders)
}

// Began starts jobs for the groups that groupstate.Effects lists: owes are owed acks, and holders
// hold deliveries of this stream.
func (p *Party) Began(owes, holders []base.GroupID) {
	if len(owes)+len(holders) == 0 || p.env.Term() == 0 {
		return
	}
	for _, group := range owes {
		p.start(job{group: group})
	}
	for _, group := range holders {
		p.start(job{group: group, asks: true})
	}
}

// start runs a job until it has nothing left to do.
func (p *Party) start(j job) {
	step := p.pay
	if j.asks {
		step = p.ask
	}
	p.jobs.Run(p.env.Spawn, j, func() {
		for p.env.Context.Err() == nil && p.env.Term() != 0 && step(j.group) {
		}
	})
}

func (p *Party) callTime() time.Duration {
	if p.env.Patience == nil {
		return nearCallTime
	}
	return p.env.Patience(nearCallTime)
}

// pay delivers the acks that are owed to a stream, and then removes the debt from this stream's
// state.
func (p *Party) pay(to base.GroupID) (more bool) {
	var list []groupstate.Settled
	p.env.View(func(m *groupstate.Machine) { list = m.OwedTo(to, maxPaid, maxPaidBytes) })
	if len(list) == 0 {
		return false
	}
	limit := p.callTime()
	for _, s := range list {
		limit += time.Duration(len(s.Sequel)) * byteTime
	}
	ctx, cancel := context.WithTimeout(p.env.Context, limit)
	defer cancel()
	if err := p.env.Settle(ctx, to, list); err != nil {
		p.pause(patience)
		return true
	}
	paid := &groupstate.AcksDelivered{Group: to}
	for i, s := range list {
		if i == 0 || s.By != list[i-1].By {
			paid.List = append(paid.List, s.By)
		}
	}
	if _, err := p.propose(ctx, paid); err != nil {
		p.pause(patience)
	}
	return true
}

// ask settles the deliveries that publishes of another stream have held for a while.
func (p *Party) ask(of base.GroupID) (more bool) {
	p.pause(patience)
	held := p.heldBy(of)
	if len(held) == 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(p.env.Context, p.callTime())
	defer cancel()
	holders := make([]consumer.Holder, len(held))
	for i := range held {
		holders[i] = held[i].By
	}
	outcomes, err := p.env.Outcomes(ctx, of, holders)
	if err != nil || len(outcomes) != len(held) {
		return true
	}
	settle := &groupstate.Settle{Time: p.env.Clock.Now().UnixNano()}
	for i, s := range held {
		s.Stored = outcomes[i] == Stored
		if outcomes[i] != Open {
			settle.List = append(settle.List, s)
		}
	}
	if len(settle.List) > 0 {
		_, _ = p.propose(ctx, settle) // after a failure, the next round gets the same outcomes
	}
	return true
}

// heldBy lists deliveries that publishes of a stream hold.
func (p *Party) heldBy(group base.GroupID) (list []groupstate.Settled) {
	p.env.View(func(m *groupstate.Machine) {
		for _, s := range m.Held() {
			if s.By.Group == group && len(list) < maxPaid {
				list = append(list, s)
			}
		}
	})
	return list
}

// Outcomes returns the outcomes of publishes of this stream that hold deliveries of the group asks.
func (p *Party) Outcomes(ctx context.Context, asks base.GroupID, list []consumer.Holder) ([]Outcome, error) {
	term := p.env.Term()
	if term == 0 {
		return nil, ErrNotLeader
	}
	outcomes := make([]Outcome, len(list))
	p.mu.Lock()
	for i, by := range list {
		if _, open := p.open[by]; !open || by.Term != term {
			outcomes[i] = NotStored
		}
	}
	p.mu.Unlock()
	former := false
	p.env.View(func(m *groupstate.Machine) { // read after p.open, so that a publish that was applied in between shows as owed
		for i, by := range list {
			switch {
			case m.OwesSequel(by): // only pay settles it, which brings the sequel
				outcomes[i] = Open
			case outcomes[i] == NotStored && m.Owes(asks, by):
				outcomes[i] = Stored
			}
			former = former || by.Term > term
		}
	})
	if former {
		if err := p.env.Confirm(ctx); err != nil {
			return nil, err
		}
	}
	if p.env.Term() != term {
		return nil, ErrNotLeader
	}
	return outcomes, nil
}

// ErrNotLeader means that the caller must ask another replica.
var ErrNotLeader = errors.New("this replica does not lead the stream")

func (p *Party) propose(ctx context.Context, c groupstate.Command) (groupstate.Reply, error) {
	type result struct {
		reply groupstate.Reply
		err   error
	}
	ch := make(chan result, 1)
	if err := p.env.Propose(c, func(r groupstate.Reply, err error) { ch <- result{r, err} }); err != nil {
		return groupstate.Reply{}, err
	}
	select {
	case r := <-ch:
		return r.reply, r.err
	case <-ctx.Done():
		return groupstate.Reply{}, ctx.Err()
	}
}

func (p *Party) pause(d time.Duration) { base.Sleep(p.env.Clock, d, p.env.Context.Done()) }
