package ackpublish

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
	"weir/internal/state/stream/storetest"
)

// world simulates several streams whose leaders crash. Applied commands survive a crash, and so
// does a prefix of the commands that were proposed but not yet applied.
type world struct {
	applied func() // unless nil, is called after each entry, with mu held

	t      *testing.T
	rand   *rand.Rand
	mu     sync.Mutex
	groups []*group
	steps  int
	// crashAt is the number of the step before which the groups in crashing lose their leaders.
	// Zero means never.
	crashAt  int
	crashing []*group
	deletes  bool // delete the streams instead of crashing their leaders
	slow     bool // a step may outlast a stream's wait before it asks for the outcome
	wg       sync.WaitGroup
}

// group is a stream with one consumer, c.
type group struct {
	w       *world
	id      base.GroupID
	store   *storetest.Store
	machine *groupstate.Machine
	index   uint64
	term    uint64
	gone    bool // the stream was deleted
	*life
}

// life is the state of one leader, which is lost when that leader crashes.
type life struct {
	party   *Party
	context context.Context
	end     func()
	under   []*proposal
}

type proposal struct {
	cmd  groupstate.Command
	term uint64
	done func(groupstate.Reply, error)
	over bool // done was called, or is about to be
}

func newWorld(t *testing.T, seed uint64, groups int) *world {
	w := &world{t: t, rand: rand.New(rand.NewPCG(seed, 1))}
	for i := range groups {
		g := &group{w: w, id: base.GroupID(i + 1), store: storetest.New()}
		w.groups = append(w.groups, g)
		w.mu.Lock()
		g.elect()
		cfg, refused := stream.Check(api.StreamConfig{
			Name: fmt.Sprint("S", i), Subjects: []string{fmt.Sprint("s", i)}, Retention: api.WorkQueueRetention, AllowAtomic: true,
			Duplicates: time.Minute,
		}, stream.Limits{}, false)
		if refused != nil {
			t.Fatal(refused)
		}
		g.apply(&groupstate.Init{Config: cfg, Created: 1}, g.term)
		g.apply(&groupstate.ConsumerCreate{Time: 1, Runner: 1, Options: true, Config: api.ConsumerConfig{
			Durable: "c", AckPolicy: api.AckExplicit, Metadata: map[string]string{"weir.dead_letter": "s0"},
		}}, g.term)
		w.mu.Unlock()
	}
	return w
}

// step marks a point at which a crash can happen, and triggers the crash at step crashAt.
func (w *world) step() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.steps++
	if w.steps == w.crashAt {
		for _, g := range w.crashing {
			g.gone = w.deletes
			if g.gone {
				g.end()
			} else {
				g.crash()
			}
		}
	}
}

// stepsSoFar returns the number of steps taken. Operations in progress may still add more.
func (w *world) stepsSoFar() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.steps
}

// pause sleeps for a random time, to simulate the latency of the network or a disk.
func (w *world) pause(ctx context.Context) {
	w.mu.Lock()
	d := time.Duration(1+w.rand.IntN(4000)) * time.Microsecond
	if w.slow && w.rand.IntN(10) == 0 {
		d *= 200
	}
	w.mu.Unlock()
	base.Sleep(base.SystemClock, d, ctx.Done())
}

// apply applies a command of the given term to the group's state machine. The caller holds w.mu.
func (g *group) apply(c groupstate.Command, term uint64) groupstate.Reply {
	g.index++
	var out groupstate.Effects
	g.machine.Term = term
	if err := g.machine.Apply(g.index, groupstate.Append(nil, groupstate.Origin{Proposer: 1, Seq: 1}, c), &out); err != nil {
		g.w.t.Error(err)
	}
	if g.w.applied != nil {
		g.w.applied()
	}
	if l := g.life; l != nil && len(out.Owes)+len(out.Holders) > 0 {
		g.w.wg.Go(func() { l.party.Began(out.Owes, out.Holders) })
	}
	if len(out.Replies) == 0 {
		return groupstate.Reply{}
	}
	return out.Replies[0]
}

// crash ends the leader's life and schedules an election. A random prefix of the leader's open
// proposals is applied, as if it had reached a majority. The caller holds w.mu.
func (g *group) crash() {
	if g.life == nil {
		return
	}
	g.end()
	for _, p := range g.under[:g.w.rand.IntN(len(g.under)+1)] {
		g.apply(p.cmd, p.term)
	}
	g.life = nil
	g.w.wg.Go(func() {
		base.Sleep(base.SystemClock, electionTime, nil)
		g.w.mu.Lock()
		g.elect()
		party := g.party
		g.w.mu.Unlock()
		party.Resume()
	})
}

const electionTime = 100 * time.Millisecond

// elect starts a new leader from the contents of the store. The caller holds w.mu.
func (g *group) elect() {
	m, err := groupstate.New(g.store, 1)
	if err != nil {
		g.w.t.Fatal(err)
	}
	g.machine = m
	g.term++
	ctx, cancel := context.WithCancel(context.Background())
	l := &life{context: ctx, end: cancel}
	r := leadership{g, l, g.term}
	l.party = New(Env{Group: g.id, Clock: base.SystemClock, Context: ctx, Spawn: g.w.wg.Go, Replica: r, Others: r}, uint64(g.w.rand.IntN(1000)))
	g.life = l
}

// leadership is the view of a group that the Party of one of its leaders has.
type leadership struct {
	g    *group
	life *life
	term uint64
}

func (r leadership) Term() uint64 {
	if r.life.context.Err() != nil {
		return 0
	}
	return r.term
}

func (leadership) Confirm(context.Context) error { return nil }
func (leadership) CheckSpace(int) *apierr.Error  { return nil }

func (r leadership) View(read func(*groupstate.Machine)) {
	r.g.w.mu.Lock()
	defer r.g.w.mu.Unlock()
	read(r.g.machine)
}

func (r leadership) Propose(c groupstate.Command, done func(groupstate.Reply, error)) error {
	return r.g.propose(r.life, r.term, c, done)
}

func (r leadership) Hold(ctx context.Context, ack string, by consumer.Holder) (groupstate.Delivery, error) {
	return r.g.w.hold(ctx, ack, by)
}

func (r leadership) Take(ctx context.Context, m groupstate.Delivery, by consumer.Holder) error {
	return r.g.w.take(ctx, m, by)
}

func (r leadership) Settle(ctx context.Context, to base.GroupID, list []groupstate.Settled) error {
	return r.g.w.settle(ctx, to, list)
}

func (r leadership) Outcomes(ctx context.Context, of base.GroupID, list []consumer.Holder) ([]Outcome, error) {
	return r.g.w.outcomes(ctx, of, r.g.id, list)
}

func (g *group) propose(l *life, term uint64, c groupstate.Command, done func(groupstate.Reply, error)) error {
	g.w.step()
	g.w.mu.Lock()
	defer g.w.mu.Unlock()
	if g.life != l {
		return errors.New("leads no more")
	}
	p := &proposal{cmd: c, term: term, done: done}
	l.under = append(l.under, p)
	g.w.wg.Go(func() {
		g.w.pause(l.context)
		g.w.step()
		g.w.mu.Lock()
		if g.life != l {
			g.w.mu.Unlock()
			if !p.over {
				done(groupstate.Reply{}, errors.New("leadership was lost"))
			}
			return
		}
		// Proposals are applied in order, so all earlier proposals are applied before p.
		var ready []func()
		for at := slices.Index(l.under, p); at >= 0; at-- {
			first := l.under[0]
			l.under, first.over = l.under[1:], true
			reply := g.apply(first.cmd, first.term)
			ready = append(ready, func() { first.done(reply, nil) })
		}
		g.w.mu.Unlock()
		for _, f := range ready {
			f()
		}
	})
	return nil
}

// leader simulates the network delay to a group, and returns the group and its current leader.
func (w *world) leader(ctx context.Context, id base.GroupID) (*group, *life, error) {
	w.step()
	w.pause(ctx)
	w.mu.Lock()
	defer w.mu.Unlock()
	g := w.groups[id-1]
	switch {
	case g.gone:
		return nil, nil, errDeleted
	case g.life == nil || ctx.Err() != nil:
		return nil, nil, errors.New("nobody leads")
	}
	return g, g.life, nil
}

// ackSubject names a delivery.
func ackSubject(id base.GroupID, seq uint64, deliveries uint32) string {
	return fmt.Sprintf("%d %d %d", id, seq, deliveries)
}

var errHeld = errors.New("another publish holds it")

// hold places a hold on the delivery that ack names, as the consumer's runner would.
func (w *world) hold(ctx context.Context, ack string, by consumer.Holder) (groupstate.Delivery, error) {
	var id base.GroupID
	var seq uint64
	var deliveries uint32
	if _, err := fmt.Sscan(ack, &id, &seq, &deliveries); err != nil {
		w.t.Fatal(err)
	}
	g, l, err := w.leader(ctx, id)
	if errors.Is(err, errDeleted) {
		return groupstate.Delivery{}, apierr.WeirAckLost("the stream was deleted")
	}
	if err != nil {
		return groupstate.Delivery{}, err
	}
	d, err := g.hold(l, seq, deliveries, by)
	w.step()
	w.pause(ctx)
	return d, errors.Join(err, ctx.Err())
}

func (w *world) take(ctx context.Context, m groupstate.Delivery, by consumer.Holder) error {
	_, l, err := w.leader(ctx, m.Group)
	if errors.Is(err, errDeleted) {
		return apierr.WeirAckLost("the stream was deleted")
	}
	if err == nil {
		_, err = take(ctx, l.party, &groupstate.Take{Consumer: m.Consumer, Seq: m.Seq, By: by})
	}
	w.step()
	return err
}

func (g *group) hold(l *life, seq uint64, deliveries uint32, by consumer.Holder) (groupstate.Delivery, error) {
	g.w.mu.Lock()
	defer g.w.mu.Unlock()
	if g.life != l {
		return groupstate.Delivery{}, errors.New("leads no more")
	}
	c := g.machine.Consumer("c")
	d := groupstate.Delivery{Group: g.id, Consumer: c.ID, Seq: seq}
	p, pending := c.PendingOf(seq)
	switch holder, held := c.HolderOf(seq); {
	case !pending || p.Deliveries != deliveries:
		return d, apierr.WeirAckLost("acknowledged")
	case held && holder != by:
		return d, errHeld
	case held:
		return d, nil
	}
	g.delta(func(o *consumer.Ops) { o.Hold(seq, by) })
	return d, nil
}

// delta applies operations as if they came from the consumer's runner. The caller holds w.mu.
func (g *group) delta(add func(*consumer.Ops)) {
	c := g.machine.Consumer("c")
	var ops consumer.Ops
	add(&ops)
	g.apply(&groupstate.Deltas{Time: time.Now().UnixNano(), List: []groupstate.Delta{{Consumer: c.ID, Epoch: c.Epoch, Ticket: c.Ticket + 1, Ops: ops.Bytes()}}}, g.term)
}

func (w *world) settle(ctx context.Context, id base.GroupID, list []groupstate.Settled) error {
	_, l, err := w.leader(ctx, id)
	if errors.Is(err, errDeleted) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = l.party.propose(ctx, &groupstate.Settle{Time: time.Now().UnixNano(), List: list})
	w.step()
	return err
}

func (w *world) outcomes(ctx context.Context, of, asks base.GroupID, list []consumer.Holder) ([]Outcome, error) {
	_, l, err := w.leader(ctx, of)
	if errors.Is(err, errDeleted) {
		return slices.Repeat([]Outcome{NotStored}, len(list)), nil
	}
	if err != nil {
		return nil, err
	}
	return l.party.Outcomes(ctx, asks, list)
}

// deliver delivers the next new message, or else redelivers a pending message that is not held. ok
// is false if the group has no such message or no leader.
func (g *group) deliver(skip int) (ack string, seq uint64, ok bool) {
	g.w.mu.Lock()
	defer g.w.mu.Unlock()
	if g.life == nil {
		return "", 0, false
	}
	c := g.machine.Consumer("c")
	info, found, _ := g.store.NextInfo(c.Position() + 1)
	if found {
		g.delta(func(o *consumer.Ops) { o.Deliver(1, c.Delivered.Consumer+1, []uint64{info.Seq}) })
		return ackSubject(g.id, info.Seq, 1), info.Seq, true
	}
	var free []consumer.Pending
	c.AscendPending(0, func(p consumer.Pending) bool {
		if _, held := c.HolderOf(p.Seq); !held {
			free = append(free, p)
		}
		return true
	})
	if len(free) == 0 {
		return "", 0, false
	}
	p := free[skip%len(free)]
	g.delta(func(o *consumer.Ops) {
		o.Redeliver(1, c.Delivered.Consumer+1, []consumer.Redelivery{{Seq: p.Seq, Deliveries: p.Deliveries + 1}})
	})
	return ackSubject(g.id, p.Seq, p.Deliveries+1), p.Seq, true
}

// fill stores n tasks in the group with an ordinary publish.
func (g *group) fill(n int) {
	g.w.mu.Lock()
	defer g.w.mu.Unlock()
	cmd := groupstate.AppendPublish(nil, groupstate.Origin{}, 1)
	for i := range n {
		cmd = groupstate.AppendMessage(cmd, fmt.Sprint("s", g.id-1), nil, fmt.Append(nil, "task ", i))
	}
	g.index++
	if err := g.machine.Apply(g.index, cmd, &groupstate.Effects{}); err != nil {
		g.w.t.Fatal(err)
	}
}

// results counts the results stored in g for the messages of the group of, by message sequence.
func (g *group) results(of base.GroupID) map[uint64]int {
	found := map[uint64]int{}
	for _, m := range g.store.Messages() {
		var group base.GroupID
		var seq uint64
		if n, _ := fmt.Sscanf(string(m.Data), "result %d %d", &group, &seq); n == 2 && group == of {
			found[seq]++
		}
	}
	return found
}

// result builds the publish of a delivery's result. If id is set, the publish has a message id and
// can be repeated safely.
func result(to, of base.GroupID, ack string, seq uint64, id bool) *Publish {
	var header []byte
	if id {
		header = fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: r%d.%d\r\n\r\n", of, seq)
	}
	body := groupstate.AppendMessage(nil, fmt.Sprint("s", to-1), header, fmt.Appendf(nil, "result %d %d", of, seq))
	return &Publish{Acks: []string{ack}, Body: body}
}

// send publishes to the current leader of the group.
func (g *group) send(p *Publish) (stream.Published, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
	defer cancel()
	g.w.step()
	g.w.mu.Lock()
	l := g.life
	g.w.mu.Unlock()
	if l == nil {
		return stream.Published{}, ErrNotTaken
	}
	stop := context.AfterFunc(l.context, cancel) // a leader that crashed does not answer
	defer stop()
	return l.party.Store(ctx, p)
}

// settled waits until no group has held deliveries or owed acks. It fails the test if that takes
// longer than an election plus limit.
func (w *world) settled(limit time.Duration) {
	unsettled := func() string {
		w.mu.Lock()
		defer w.mu.Unlock()
		for _, g := range w.groups {
			if g.life == nil || !g.gone && len(g.machine.Held())+len(g.machine.Creditors()) > 0 {
				return fmt.Sprintf("group %d: held %v, owes %v", g.id, g.machine.Held(), g.machine.Creditors())
			}
		}
		return ""
	}
	for end := time.Now().Add(electionTime + limit); unsettled() != ""; {
		if time.Now().After(end) {
			w.t.Fatalf("not settled within %s: %s", limit, unsettled())
		}
		base.Sleep(base.SystemClock, 10*time.Millisecond, nil)
	}
}

func (w *world) stop() {
	base.Sleep(base.SystemClock, 2*electionTime, nil)
	w.mu.Lock()
	for _, g := range w.groups {
		g.end()
	}
	w.mu.Unlock()
	w.wg.Wait()
}
