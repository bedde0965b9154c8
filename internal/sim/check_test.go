package sim

import (
	"errors"
	"fmt"
	"slices"
	"sort"
	"strings"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/raft/rafthost"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// checker judges the nodes' state. During a run, whenever the world is idle, it checks that:
//
//   - replicas that have applied the same entries have the same hash, whenever
//     they get there, in whatever life;
//   - a consumer's positions never go back as entries are applied;
//   - no more deliveries are committed than a consumer may make;
//   - a consumer's runner and its replicated state agree on what is pending;
//   - a term of a group has one leader, in one life.
//
// The type history judges the replies to clients, and finally judges the end of a run.
type checker struct {
	world     *world
	states    map[stateKey]stateHash
	positions map[positionKey][]position // by ascending index
	leaders   map[termKey]string
}

type termKey struct {
	group base.GroupID
	term  uint64
}

type stateKey struct {
	group base.GroupID
	life  int // counts how often the group may have lost all data and started over
	index uint64
}

type positionKey struct {
	group    base.GroupID
	life     int
	consumer string
}

type stateHash struct {
	store, machine uint64
	seenAt         string
}

// position is where a consumer stood after an entry was applied.
type position struct {
	index          uint64
	delivered, ack consumer.Pair
	where          string
}

func (c *checker) init(w *world) {
	c.world = w
	c.states = map[stateKey]stateHash{}
	c.positions = map[positionKey][]position{}
	c.leaders = map[termKey]string{}
}

// look records and checks the state of all nodes that are up.
func (c *checker) look() {
	c.world.options.Wait()
	for _, n := range c.world.nodes {
		if n.up() {
			c.lookAt(n)
		}
	}
	for _, h := range c.world.holdings {
		h.look()
	}
}

// noteTerms records the terms in which a node leads, and fails if a term has two leaders.
func (c *checker) noteTerms(n *node) {
	note := func(group base.GroupID, lead rafthost.LeaderInfo) {
		if !lead.Self {
			return
		}
		key, where := termKey{group, lead.Term}, n.life.name
		if other, ok := c.leaders[key]; ok && other != where {
			c.world.fail("%v: %s and %s led term %d", group, other, where, lead.Term)
		}
		c.leaders[key] = where
	}
	if status, ok := n.life.js().Meta().Raft(); ok {
		note(base.MetaGroup, status.Leader)
	}
	for _, name := range c.world.streams {
		// A memory stream may start over.
		if s := n.life.streamNamed(name); s != nil && s.Assignment().Config.Storage == api.FileStorage {
			note(s.Group().ID(), s.Group().Leader())
		}
	}
}

func (c *checker) lookAt(n *node) {
	where := n.life.name
	c.noteTerms(n)
	n.life.js().View(func(s *meta.State) {
		c.compare(stateKey{group: base.MetaGroup, index: s.Applied()}, stateHash{machine: s.Hash(), seenAt: where})
	})
	if err := n.life.js().Failure(); err != nil && !c.world.isDamaged(n, err) && !errors.Is(err, diskwatch.ErrStalled) {
		c.world.fail("%s is unhealthy: %v", where, err)
	}
	for _, name := range c.world.streams {
		if s := n.life.streamNamed(name); s != nil && s.Failure() == nil && !isBetweenStates(s) {
			c.lookAtStream(n, s, where)
		}
	}
}

// isBetweenStates reports whether a replica's store has switched to a snapshot, and waits for the
// disk. The state machine is the old one until then. The server reads both under a lock, for which
// the checker cannot wait: virtual time would stand still.
func isBetweenStates(s *replica.Stream) bool { return s.Applied() > s.Group().Applied() }

func (c *checker) lookAtStream(n *node, s *replica.Stream, where string) {
	life := 0
	if i := slices.IndexFunc(c.world.holdings, func(h *holding) bool { return h.config.Name == s.Name() }); i >= 0 {
		h := c.world.holdings[i]
		life = h.losses
		if h.lost {
			return // the group may or may not have started over
		}
	}
	applied, group := s.Applied(), s.Group().ID()
	stored, err := s.Store().Hash()
	if c.world.isDamaged(n, err) {
		return
	}
	if err != nil {
		c.world.fail("%s: hash of %s: %v", where, s.Name(), err)
		return
	}
	hash := stateHash{store: stored, seenAt: where}
	s.View(func(m *groupstate.Machine) {
		hash.machine = m.Hash()
		for x := range m.Consumers() {
			if !c.world.history.resetsOf(x.Name) {
				c.position(positionKey{group, life, x.Name}, position{applied, x.Delivered, x.AckFloor, where})
			}
			c.withinLimit(x, where)
			c.agrees(n, s, x, where)
		}
	})
	c.compare(stateKey{group, life, applied}, hash)
}

// withinLimit looks for messages of which more deliveries are committed than allowed.
func (c *checker) withinLimit(x *consumer.Consumer, where string) {
	limit := x.Config.MaxDeliver
	if x.SendsLetters() && x.Options.DeadLetter == crashingLetters {
		limit = mostRuns
	}
	x.AscendPending(0, func(p consumer.Pending) bool {
		if limit > 0 && int(p.Deliveries) > limit {
			c.world.fail("%s: consumer %s has %d deliveries of message %d, %d are allowed", where, x.Name, p.Deliveries, p.Seq, limit)
		}
		return true
	})
}

func (c *checker) compare(key stateKey, h stateHash) {
	other, ok := c.states[key]
	if !ok {
		c.states[key] = h
		return
	}
	if other.store != h.store || other.machine != h.machine {
		c.world.fail("%v at index %d: %s has store %x, machine %x; %s has %x, %x", key.group, key.index,
			other.seenAt, other.store, other.machine, h.seenAt, h.store, h.machine)
	}
}

// position records a consumer's position, and compares it with the positions that were recorded at
// the nearest indexes before and after it.
func (c *checker) position(key positionKey, p position) {
	list := c.positions[key]
	i := sort.Search(len(list), func(i int) bool { return list[i].index >= p.index })
	if i > 0 {
		c.monotone(key.consumer, list[i-1], p)
	}
	if i < len(list) {
		c.monotone(key.consumer, p, list[i])
		if list[i].index == p.index {
			return
		}
	}
	c.positions[key] = append(list[:i:i], append([]position{p}, list[i:]...)...)
}

func (c *checker) monotone(name string, a, b position) {
	if a.delivered.Consumer > b.delivered.Consumer || a.delivered.Stream > b.delivered.Stream ||
		a.ack.Consumer > b.ack.Consumer || a.ack.Stream > b.ack.Stream {
		c.world.fail("consumer %s goes back: %+v, then %+v", name, a, b)
	}
}

// runnersOf says what each node knows of a consumer and its runner.
func (w *world) runnersOf(consumer string) string {
	var b strings.Builder
	for _, n := range w.nodes {
		l := n.life
		if l == nil {
			continue
		}
		s := l.stream()
		if s == nil {
			continue
		}
		runs := s.Runner(consumer) != nil
		s.View(func(m *groupstate.Machine) {
			if c := m.Consumer(consumer); c != nil {
				fmt.Fprintf(&b, " [%s: replica %v at %d, runner %v epoch %d, delivered %v floor %v pending %d, leads %t, leader %v, runs it %t]",
					n.name, s.Replica(), s.Applied(), c.Runner, c.Epoch, c.Delivered, c.AckFloor, c.NumAckPending(), s.Leads(), s.LeaderNode(), runs)
			}
		})
	}
	return b.String()
}

// describe logs what each node knows of the stream's group.
func (w *world) describe() {
	for _, n := range w.nodes {
		s := n.life.stream()
		if s == nil {
			w.logf("%s: no replica", n.name)
			continue
		}
		st, a := s.Group().Status(), s.Assignment()
		w.logf("%s: replica %v of voters %v learners %v, leader %v term %d applied %d commit %d; assigned %v, leaving %v, members %v at %d",
			n.name, s.Replica(), st.Voters, st.Learners, st.Leader, st.Term, st.Applied, st.Committed, a.Replicas, a.Leaving, a.Members, a.MembersIndex)
	}
}
