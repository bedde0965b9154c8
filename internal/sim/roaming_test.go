package sim

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
)

// roaming has all clients of the main stream at one node, which changes now and then.
type roaming struct {
	*world
	at    int                     // the index of that node
	moves map[*life]*atomic.Int64 // each life's counter of moves to workers
}

// workFor has the clients work for a time, as long as their node runs.
func (r *roaming) workFor(d time.Duration) {
	h, n := &r.history, r.nodes[r.at]
	for end := now().Add(d); now().Before(end); sleep(r.between(200*time.Millisecond, 600*time.Millisecond)) {
		if n.runs() {
			h.publisher.retry(n) // a run may last longer than the stream's duplicate window
			for range size(1, 3) {
				h.publisher.publish(n)
			}
			for _, c := range h.clients {
				r.answer(n, c)
				h.pull(n, c, 10, 500*time.Millisecond)
			}
		}
		for _, n := range r.upNodes() {
			r.moves[n.life] = &n.life.js().Measures().Moves[replica.MoveWorkers]
		}
	}
	r.checks.look()
}

// answer acknowledges most messages of a client, and rejects some. It asks for no confirmations,
// because those keep a consumer where it is.
func (r *roaming) answer(n *node, c *client) {
	h := &r.history
	h.mu.Lock()
	todo := c.todo
	c.todo = nil
	h.mu.Unlock()
	for _, d := range todo {
		h.free(c, d.seq)
		if r.chance(10) {
			n.say(d.reply, "", nil, []byte("-NAK"))
			continue
		}
		h.noteSaid(c, d.seq)
		n.say(d.reply, "", nil, []byte("+ACK"))
	}
}

func (r *roaming) otherThan(i int) int { return (i + 1 + r.rand.IntN(len(r.nodes)-1)) % len(r.nodes) }

func (r *roaming) changeNode() { r.at = r.otherThan(r.at) }

func (r *roaming) moved() (sum int) {
	for _, n := range r.moves {
		sum += int(n.Load())
	}
	return sum
}

// orderedAt returns the node that runs the consumer with order by key, or nil.
func (r *roaming) orderedAt() (at *node) {
	r.eachReplica(streamName, func(n *node, s *replica.Stream) {
		for _, c := range r.history.clients {
			if c.config.Metadata != nil && s.Runner(c.name) != nil {
				at = n
			}
		}
	})
	return at
}

// drawOrdered takes the clients and the leadership away from the consumer with order by key,
// because it does not leave the leader.
func (r *roaming) drawOrdered() {
	from := r.orderedAt()
	for r.changeNode(); r.nodes[r.at] == from; {
		r.changeNode()
	}
	if from != nil && from == r.leader() {
		r.giveLead(r.nodes[r.otherThan(slices.Index(r.nodes, from))])
	}
}

// hop has the clients change their node every few seconds.
func (r *roaming) hop() {
	allowed := r.moved()
	for _, c := range r.history.clients {
		if !c.pulls() { // its subscriber stays at one node
			allowed++
		}
	}
	for i := range size(0, 15) {
		before := r.moved()
		r.changeNode()
		r.workFor(r.between(2*time.Second, 4*time.Second))
		if i == 0 { // moves for the last stay may be under way
			allowed += r.moved() - before
		}
	}
	if r.moved() > allowed {
		r.fail("%d moves to workers that never stay", r.moved()-allowed)
	}
}

// play has the clients stay at some nodes, and then hop. Faults come at about the time of the
// moves.
func (r *roaming) play() {
	ordered := 0 // moves of the consumer with order by key
	for range size(2, 4) {
		before := r.moved()
		r.drawOrdered()
		r.workFor(r.between(19*time.Second, 26*time.Second))
		if r.options.Faults {
			r.fault()
		}
		r.workFor(10 * time.Second)
		if n := r.moved() - before; n > len(r.history.clients) {
			r.fail("%d moves of %d consumers during one stay of their workers", n, len(r.history.clients))
		}
		if r.orderedAt() == r.nodes[r.at] {
			ordered++
		}
		if !r.heal() {
			return
		}
	}
	r.hop()
	r.logf("%d moves to workers, %d with order by key", r.moved(), ordered)
	if (r.moved() == 0 || ordered == 0) && !r.options.Faults {
		r.fail("no consumer with order by key has followed its workers")
	}
	r.becomeLive()
}

// TestRoamingWorkers has consumers follow workers that change servers, with the checkers of
// TestOrderByKey. One run in four has no faults.
func TestRoamingWorkers(t *testing.T) {
	eachSeed(t, *seeds/5, func(t *testing.T, seed uint64) {
		synctest.Test(t, func(t *testing.T) {
			w := newWorld(Options{Seed: seed, Nodes: 3, InOrder: true, Faults: seed%4 != 1, T: t, Wait: synctest.Wait, Logf: t.Logf, Debug: *debug})
			for _, c := range w.history.clients {
				if c.config.Metadata != nil { // its ack waits must not end on a line that is 5 s behind
					c.config.AckWait = 8 * time.Second
					c.ask.body = api.ConsumerCreateRequest{Stream: streamName, Config: c.config}
				}
			}
			all := len(w.history.asks)
			made := func() bool {
				w.history.askNext(w.nodes[0], all)
				return w.history.made(all)
			}
			if w.startAll() && w.form() && w.eventually(formTime, made) {
				(&roaming{world: w, moves: map[*life]*atomic.Int64{}}).play()
			} else {
				w.fail("the consumers were not made")
			}
			w.stopAll()
			for _, f := range w.failures() {
				t.Error(f)
			}
		})
	})
}
