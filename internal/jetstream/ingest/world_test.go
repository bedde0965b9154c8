package ingest_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream/ingest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/raft/rafthost"
	"weir/internal/router"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// world is a cluster with one stream. Its routers and ingests are real, and its links, Raft group
// and clock are simulated. A single goroutine takes one step at a time, and the seed chooses the
// next step. Any link may deliver, any timer may fire, and any node may be delayed arbitrarily.
type world struct {
	*testing.T
	rng    *rand.Rand
	now    time.Time
	timers []*timer
	nodes  []*node
	links  []*link

	log          []entry
	term         uint64
	leader       *node
	closing      bool // clients have stopped publishing
	trace        []string
	acc          *account.Account
	accounts     *account.Registry
	msgs         []*published
	stored       map[string]uint64 // sequence by payload
	ids          map[string]uint64
	lastSeq      uint64
	storedTwice  []string
	publishLimit int
	notices      bool          // a paused node counts as silent
	refuses      bool          // leaders refuse some messages for lack of room
	duplicates   time.Duration // the stream's duplicate window
}

type entry struct {
	term uint64
	cmd  []byte
	out  []groupstate.Published // the outcomes, which are the same on every replica
	late bool                   // a result that was applied after its term had ended
	by   base.ReplicaID
}

type published struct {
	client, data string
	reply        string
	seq          uint64
	err          string
	answered     bool
	node         *node
}

// node is a server with its clients, its replica and its own view of the cluster.
type node struct {
	w            *world
	id           base.NodeID
	rt           *router.Router
	env          *ingest.Node
	in           *ingest.Ingest
	lead         rafthost.LeaderInfo
	heard        uint64 // the newest term that the node knows of
	applied      int
	appliedTerm  uint64
	former       uint64      // the term before appliedTerm
	pending      []entry     // proposed, in no log yet
	other        base.NodeID // the last other node that has led
	due, starts  bool
	paused, dead bool
	sent         map[string]int // number of published messages by client
	reserved     int
	holds        []func() // deliveries that are to be held
	numHolds     uint64
}

// end is a node's end of a link.
type end struct {
	*link
	at, other *node
	queue     []func() // frames in transit to the node other
	gone      bool     // the node at knows that the link is lost
}

type link struct {
	ends [2]*end
	cut  bool
}

type timer struct {
	n  *node
	at time.Time
	f  func()
}

func (t *timer) Stop() bool               { stopped := t.f != nil; t.f = nil; return stopped }
func (t *timer) Reset(time.Duration) bool { panic("not used") }

type clock struct{ n *node }

func (c clock) Now() time.Time                      { return c.n.w.now }
func (c clock) Elapsed() time.Duration              { panic("not used") }
func (c clock) NewTicker(time.Duration) base.Ticker { panic("not used") }
func (c clock) AfterFunc(d time.Duration, f func()) base.Timer {
	t := &timer{c.n, c.n.w.now.Add(d), f}
	c.n.w.timers = append(c.n.w.timers, t)
	return t
}

func newWorld(t *testing.T, seed uint64, size int) *world {
	cfg, err := config.Parse("", "test", func(*config.Config) {})
	if err != nil {
		t.Fatal(err)
	}
	accounts, err := account.NewRegistry(cfg)
	if err != nil {
		t.Fatal(err)
	}
	w := &world{
		T: t, rng: rand.New(rand.NewPCG(seed, 2)), now: time.Unix(1e9, 0), accounts: accounts, acc: accounts.Global(),
		stored: map[string]uint64{}, ids: map[string]uint64{}, publishLimit: 20, duplicates: time.Minute, notices: seed%3 > 0,
	}
	for i := range size {
		w.add(base.NodeID(i + 1))
	}
	for i, a := range w.nodes {
		for _, b := range w.nodes[:i] {
			w.connect(a, b)
		}
	}
	w.elect(w.nodes[0])
	w.settle(false)
	return w
}

func (w *world) add(id base.NodeID) {
	n := &node{w: w, id: id, rt: router.New(uint64(id)), sent: map[string]int{}}
	w.nodes = append(w.nodes, n)
	n.env = ingest.NewNode(ingest.Config{
		Self: id, Clustered: true, Accounts: w.accounts, Router: n.rt, Clock: clock{n}, Logger: base.NopLogger{},
		Peers: n.peers, FarPeers: func() []base.NodeID { return nil }, Linked: func(id base.NodeID) bool { return id == n.id || slices.Contains(n.peers(), id) },
		Send: func(to base.NodeID, kind byte, frame []byte) error {
			if e := n.endTo(to); e != nil {
				frame = slices.Clone(frame)
				e.send(func() {
					n.w.note("%s got frame %d from %s: %q", e.other.name(), kind, n.name(), frame)
					e.other.env.HandleFrame(n.id, kind, frame)
				})
				return nil
			}
			return fmt.Errorf("no link")
		},
		IsSilent: func(id base.NodeID) bool { return w.notices && w.nodes[id-1].paused },
		Find:     func(base.GroupID) *ingest.Ingest { return n.in }, StreamName: func(base.GroupID) string { return "S" },
	})
	n.rt.SetLeaderWatcher(n.env.LeaderWatcher())
	n.rt.AddInterestListener(router.Audience{Kind: router.KindRoute}, n)
	n.in = ingest.New(n.env, ingest.Target{Account: w.acc, Stream: "S", Group: 7, Replica: base.ReplicaID(id)}, n, 1+uint64(id)<<32)
	if _, err := n.rt.Subscribe(w.acc, fmt.Sprintf("inbox.%d.*", id), "", n.answered, router.SubOptions{}); err != nil {
		w.Fatal(err)
	}
}

func (n *node) name() string { return fmt.Sprint("n", n.id) }

func (n *node) peers() (list []base.NodeID) {
	for _, l := range n.w.links {
		for _, e := range l.ends {
			if e.at == n && !e.gone {
				list = append(list, e.other.id)
			}
		}
	}
	return list
}

func (n *node) endTo(id base.NodeID) *end {
	for _, l := range n.w.links {
		for _, e := range l.ends {
			if e.at == n && e.other.id == id && !e.gone {
				return e
			}
		}
	}
	return nil
}

// Interest announces a change of the node's subscriptions to all peers.
func (n *node) Interest(i router.Interest) {
	for _, l := range n.w.links {
		for _, e := range l.ends {
			if e.at == n && !e.gone {
				e.Interest(i)
			}
		}
	}
}

func (e *end) send(f func()) {
	if !e.cut && !e.gone {
		e.queue = append(e.queue, f)
	}
}

func (e *end) peer() *end {
	if e.ends[0] == e {
		return e.ends[1]
	}
	return e.ends[0]
}

func (e *end) Interest(i router.Interest) {
	e.send(func() { e.other.rt.PeerInterest(e.peer(), i) })
}
func (e *end) Info() *router.PeerInfo {
	return &router.PeerInfo{Kind: router.KindRoute, Node: e.other.id}
}
func (e *end) Flush() <-chan struct{} { return nil }
func (e *end) DeliverFromLeaf(_, acc string, b *router.Batch, m *router.Msg, queues []string) {
	e.Deliver(acc, b, m, queues)
}

func (e *end) deliver(m *router.Msg, queues []string, f func(in *router.Inbound, m *router.Msg, queues []string)) {
	queues = slices.Clone(queues)
	m = &router.Msg{Subject: slices.Clone(m.Subject), Reply: slices.Clone(m.Reply), Header: slices.Clone(m.Header), Payload: slices.Clone(m.Payload), Sender: m.Sender}
	e.send(func() { f(e.other.rt.Inbound(e.peer(), nil), m, queues) })
}

func (e *end) Deliver(acc string, _ *router.Batch, m *router.Msg, queues []string) {
	e.deliver(m, queues, func(in *router.Inbound, m *router.Msg, queues []string) { in.Deliver([]byte(acc), m, queues) })
}

func (e *end) DeliverToGroups(acc string, _ *router.Batch, m *router.Msg, queues []string, attempt int) {
	e.deliver(m, queues, func(in *router.Inbound, m *router.Msg, queues []string) {
		in.DeliverToGroups([]byte(acc), m, queues, attempt)
	})
}

func (e *end) Return(acc string, m *router.Msg, queues []string, attempt int) {
	e.at.w.note("%s returned by %s", m.Payload, e.at.name())
	e.deliver(m, queues, func(in *router.Inbound, m *router.Msg, queues []string) { in.Returned([]byte(acc), m, queues, attempt) })
}

func (w *world) connect(a, b *node) {
	l := &link{}
	l.ends = [2]*end{{link: l, at: a, other: b}, {link: l, at: b, other: a}}
	w.links = append(w.links, l)
	for _, e := range l.ends {
		e.at.rt.ReplayInterest(router.Audience{Kind: router.KindRoute}, e)
		e.send(func() { e.other.env.PeerUp(e.at.id) })
	}
}

// lose cuts the link between two nodes. All frames in transit, or only the first few, still arrive.
func (w *world) lose(a, b *node) {
	for _, l := range w.links {
		if l.cut || l.ends[0].at != a && l.ends[1].at != a || l.ends[0].at != b && l.ends[1].at != b {
			continue
		}
		l.cut = true
		for _, e := range l.ends {
			if w.rng.IntN(2) == 0 {
				e.queue = e.queue[:w.rng.IntN(len(e.queue)+1)]
			}
			back := e.peer()
			e.queue = append(e.queue, func() {
				back.gone = true
				w.note("%s lost its link to %s", back.at.name(), back.other.name())
				back.at.rt.PeerGone(back)
				back.at.in.Lost(back.other.id, true)
			})
		}
	}
}

func (w *world) linked(a, b *node) bool {
	return slices.ContainsFunc(w.links, func(l *link) bool {
		has := func(n *node) bool { return l.ends[0].at == n || l.ends[1].at == n }
		return has(a) && has(b) && !(l.ends[0].gone && l.ends[1].gone)
	})
}

// The following methods play the replica for an Ingest.

func (n *node) AppliedConfig() api.StreamConfig {
	return api.StreamConfig{Name: "S", Subjects: []string{"S.>"}, MaxMsgSize: -1, Duplicates: n.w.duplicates, AllowBatched: true}
}
func (n *node) NoAck() bool                  { return false }
func (n *node) Leader() *rafthost.LeaderInfo { l := n.lead; return &l }
func (n *node) Former() base.NodeID          { return n.other }
func (n *node) Reserve(bytes int)            { n.reserved += bytes }
func (n *node) Spacing() time.Duration       { return 0 }
func (n *node) ProposeSoon()                 { n.due = true }
func (n *node) TendSoon()                    {}
func (n *node) HasMessageID(header []byte, _ string) bool {
	for _, e := range n.w.log[:n.applied] {
		for _, p := range e.out {
			if n.w.ids[string(header)] == p.Seq {
				return true
			}
		}
	}
	return false
}
func (n *node) CheckStorage(int, []byte, int) *apierr.Error {
	if n.w.refuses && n.w.rng.IntN(4) == 0 {
		return apierr.JSStreamTooManyRequests
	}
	return nil
}
func (n *node) BatchAbandoned(string, string)                                                  {}
func (n *node) PurgeReplaced(groupstate.Published, func(*groupstate.Published, *router.Batch)) {}

func (n *node) Propose(cmd []byte) (uint64, error) {
	if !n.lead.Self {
		return 0, rafthost.ErrNotLeader
	}
	n.pending = append(n.pending, entry{term: n.lead.Term, cmd: slices.Clone(cmd), by: base.ReplicaID(n.id)})
	return n.lead.Term, nil
}

// elect makes a node the leader of the next term. A random prefix of the former leader's pending
// proposals is committed.
func (w *world) elect(n *node) {
	if old := w.leader; old != nil {
		for _, e := range old.pending[:w.rng.IntN(len(old.pending)+1)] {
			if e.term == w.term {
				w.commit(e)
			}
		}
	}
	w.term++
	w.leader = n
	w.log = append(w.log, entry{term: w.term})
	w.note("%s leads term %d", n.name(), w.term)
}

func (w *world) note(format string, args ...any) {
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

func requestOf(cmd []byte) uint64 {
	d := base.Decoder{Rest: cmd[2:]}
	d.Uvarint()
	return d.Uvarint()
}

func (w *world) commit(e entry) {
	d := base.Decoder{Rest: e.cmd[2:]}
	d.Uvarint()
	request := d.Uvarint()
	d.Varint()
	if groupstate.Kind(e.cmd[1]) == groupstate.KindStoreAndAck {
		e.late = consumer.DecodeHolder(&d).Term != e.term
		d.Byte()
		d.Uvarint()
	}
	if e.late {
		w.log = append(w.log, e)
		return
	}
	for ; len(d.Rest) > 0; request++ {
		subjectLen, headerLen, dataLen := d.Uvarint(), d.Uvarint(), d.Uvarint()
		d.Bytes(subjectLen)
		id, data := string(d.Bytes(headerLen)), string(d.Bytes(dataLen))
		p := stream.Published{Stored: true}
		p.Seq = w.ids[id]
		if id != "" && p.Seq > 0 && w.duplicates >= time.Minute {
			p.Duplicate, p.Stored = true, false
		} else {
			w.lastSeq++
			p.Seq = w.lastSeq
			if w.stored[data] > 0 {
				w.storedTwice = append(w.storedTwice, data)
			}
			w.stored[data], w.ids[id] = p.Seq, p.Seq
			w.note("stored %s at %d by n%d", data, p.Seq, e.by)
		}
		e.out = append(e.out, groupstate.Published{Request: request, Published: p})
	}
	w.log = append(w.log, e)
}

func (n *node) hear() {
	before := n.lead
	n.w.note("%s hears of term %d", n.name(), n.w.term)
	n.heard = n.w.term
	l := n.w.leader
	n.lead = rafthost.LeaderInfo{Leader: base.ReplicaID(l.id), LeaderNode: l.id, Term: n.w.term, Self: l == n}
	if l != n {
		n.other = l.id
	}
	if before.Self {
		n.in.LeadershipLost()
	}
	n.in.More()
}

func (n *node) apply() {
	e := &n.w.log[n.applied]
	n.applied++
	switch {
	case e.by != base.ReplicaID(n.id):
	case groupstate.Kind(e.cmd[1]) != groupstate.KindStoreAndAck:
		n.in.Answer(e.out)
	case e.late:
		n.in.AnswerResult(&groupstate.Reply{Request: requestOf(e.cmd), Late: true})
	default:
		n.in.AnswerResult(&groupstate.Reply{Request: requestOf(e.cmd), Published: &e.out[0].Published})
	}
	if e.term > n.appliedTerm {
		n.former, n.appliedTerm = n.appliedTerm, e.term
		n.in.TermBegan(e.term)
	}
	if n.lead.Self && !n.lead.Ready && n.appliedTerm == n.lead.Term {
		n.lead.Ready, n.starts, n.lead.FormerTerm = true, true, n.former
		n.in.TermBegan(e.term)
		n.in.More()
	}
}

func (n *node) start() {
	n.starts = false
	if !n.lead.Self {
		return
	}
	if err := n.in.Start(); err != nil {
		n.w.Fatal(err)
	}
	n.w.note("%s takes messages", n.name())
}

// clients lists the clients that each node has. The messages of "id" and "results" have message
// ids. Two of every three messages of "results" acknowledge a delivery.
var clients = []string{"", "id", "results"}

// publish publishes the next message of a client.
func (n *node) publish(client string) {
	w := n.w
	n.sent[client]++
	p := &published{client: n.name() + client, node: n}
	p.data = fmt.Sprintf("%s-%d", p.client, n.sent[client])
	p.reply = fmt.Sprintf("inbox.%d.%d", n.id, len(w.msgs))
	w.msgs = append(w.msgs, p)
	m := &router.Msg{Subject: []byte("S.x"), Reply: []byte(p.reply), Payload: []byte(p.data)}
	if client != "" {
		m.Header = fmt.Appendf(nil, "NATS/1.0\r\nNats-Msg-Id: %s\r\n\r\n", p.data)
	}
	if client == "results" {
		m.Sender = 1
		if n.sent[client]%3 > 0 {
			m.Header = wire.AppendHeader(m.Header, router.AckHeader, "$JS.ACK.S.c.1.1.1.1.0")
		}
	}
	if n.rt.Publish(w.acc, router.Requesting, m) == 0 {
		p.answered, p.err = true, "no responders"
	}
	w.note("%s published", p.data)
}

func (n *node) answered(_ *router.Sub, _ router.Source, m *router.Msg) {
	for _, p := range n.w.msgs {
		if p.reply != string(m.Subject) || p.answered {
			continue
		}
		var ack struct {
			Seq   uint64
			Error *apierr.Error
		}
		if err := json.Unmarshal(m.Payload, &ack); err != nil {
			n.w.Fatalf("%s: %v", m.Payload, err)
		}
		p.answered, p.seq = true, ack.Seq
		if ack.Error != nil {
			p.err = ack.Error.Error()
		}
		n.w.note("%s answered: %d %s", p.data, p.seq, p.err)
	}
}

// steps returns the steps that are possible next.
func (w *world) steps() (list []func()) {
	for _, l := range w.links {
		for _, e := range l.ends {
			if len(e.queue) > 0 && e.other.runs() {
				list = append(list, func() { f := e.queue[0]; e.queue = e.queue[1:]; f() })
			}
		}
	}
	for _, n := range w.nodes {
		if !n.runs() {
			continue
		}
		if n.due {
			list = append(list, func() { n.due = false; n.in.ProposeGathered() })
		}
		if n.heard < w.term {
			list = append(list, n.hear)
		}
		if n.applied < len(w.log) && w.log[n.applied].term <= n.heard {
			list = append(list, n.apply)
		}
		if n.starts {
			list = append(list, n.start)
		}
		if len(n.holds) > 0 {
			list = append(list, func() {
				at := n.w.rng.IntN(len(n.holds))
				f := n.holds[at]
				n.holds = slices.Delete(n.holds, at, at+1)
				f()
			})
		}
		if n == w.leader && len(n.pending) > 0 {
			list = append(list, func() {
				e := n.pending[0]
				n.pending = n.pending[1:]
				if e.term == w.term {
					w.commit(e)
				}
			})
		}
	}
	return list
}

func (n *node) runs() bool { return !n.paused && !n.dead }

// step takes one of the possible steps, or else fires a timer. It returns false if nothing is left
// to do.
func (w *world) step() bool {
	list := w.steps()
	if !w.closing {
		for _, n := range w.nodes {
			for _, client := range clients {
				if n.runs() && n.sent[client] < w.publishLimit {
					list = append(list, func() { n.publish(client) })
				}
			}
		}
	}
	if len(list) > 0 {
		list[w.rng.IntN(len(list))]()
		return true
	}
	return w.passTime()
}

// passTime fires the next timer.
func (w *world) passTime() bool {
	w.timers = slices.DeleteFunc(w.timers, func(t *timer) bool { return t.f == nil || t.n.dead })
	var next *timer
	for _, t := range w.timers {
		if t.n.runs() && (next == nil || t.at.Before(next.at)) {
			next = t
		}
	}
	if next == nil {
		return false
	}
	if next.at.After(w.now) {
		w.now = next.at
	}
	f := next.f
	next.f = nil
	f()
	return true
}

// settle takes steps until none is left. If timers is set, it also fires all timers.
func (w *world) settle(timers bool) {
	w.closing = true
	for range 1_000_000 {
		if len(w.steps()) == 0 && !timers || !w.step() {
			w.closing = false
			return
		}
	}
	w.Fatal("never comes to rest")
}
