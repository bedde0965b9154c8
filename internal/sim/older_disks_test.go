package sim

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/klauspost/compress/s2"

	"weir/internal/base"
	"weir/internal/host/faultfs"
	"weir/internal/host/hostfs"
	"weir/internal/jetstream/replica"
	"weir/internal/state/msg"
)

// TestOlderDisks sets one, two or all of three servers back to copies of their disks of different
// moments, and starts them in any order. Two accounts create, scale and delete streams and publish
// before, in between and afterwards, at times with a clock that is wrong by hours. These promises
// hold:
//
//   - no stream ever has a message of another stream or account;
//   - all servers become healthy, and their replicas are equal then;
//   - an acknowledged message that was on a disk is in its stream, or in a copy that a server has
//     kept and reports;
//   - such a message is in its stream if one server was set back, and started while the others ran
//     or together with them;
//   - a stream of one replica gives no sequence twice if another server ran all the time.
func TestOlderDisks(t *testing.T) {
	eachSeed(t, max(2**seeds, 3), func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			r := newRollback(t, seed, 3)
			r.options.ShortLogs = seed%3 == 0
			defer r.stopAll()
			r.run()
			for _, f := range r.failures() {
				t.Error(f)
			}
		})
	})
}

// rollback is one run of TestOlderDisks.
type rollback struct {
	*world
	t       *testing.T
	tenants []tenantStream
	fates   map[tenantStream]*tenantFate
	acks    []tenantAck
	copies  map[*node]diskCopy
	// last has the messages that each server held when it was last seen running.
	last    map[*node]map[string]bool
	clients map[string]*connection // by life and account
	number  int
}

type tenantStream struct {
	account, name string
}

// tenantFate records the settings that clients have requested for a stream. A cluster that was set
// back may forget them.
type tenantFate struct {
	single, replicated bool // it had one replica, or more, at some time
	inMemory, deleted  bool
}

// prefix begins each message of the stream.
func (s tenantStream) prefix() string { return "<" + s.account + "/" + s.name + "/" }

type tenantAck struct {
	tenantStream
	seq  uint64
	text string
	gone bool // the message was on no disk after the servers were set back
}

type diskCopy struct {
	fs   *faultfs.FS
	held map[string]bool
}

func newRollback(t *testing.T, seed uint64, nodes int) *rollback {
	w := newCluster(Options{Seed: seed, Nodes: nodes, Wait: synctest.Wait, Logf: t.Logf, Debug: *debug, Plain: seed%5 == 0})
	w.checkpoints, w.logTail = time.Duration(1+w.rand.IntN(30))*time.Second, uint64(1+w.rand.IntN(20))
	w.accounts = `accounts {
		A { jetstream: on, users: [ { user: A, password: A } ] }
		B { jetstream: on, users: [ { user: B, password: B } ] }
	}`
	return &rollback{
		world: w, t: t, clients: map[string]*connection{},
		fates: map[tenantStream]*tenantFate{}, copies: map[*node]diskCopy{}, last: map[*node]map[string]bool{},
	}
}

func (r *rollback) run() {
	r.start(r.nodes...)
	r.awaitHealth()
	r.work()
	if r.chance(50) {
		r.workWithWrongClock()
	}
	back := r.shuffled()[:1+r.rand.IntN(3)]
	for _, n := range back {
		r.copyDisk(n)
		if r.chance(60) {
			r.work()
		}
	}
	others := r.shuffled()
	if r.chance(70) {
		if i := slices.IndexFunc(others, func(n *node) bool { return n != back[0] }); others[i].up() {
			r.kill(others[i]) // this server misses the following work
		}
	}
	r.work()
	for _, n := range r.nodes {
		if n.up() && (slices.Contains(back, n) || r.chance(50)) {
			r.kill(n)
		}
	}
	witness := len(r.upNodes()) > 0
	r.setBack(back)
	together := r.chance(40)
	for _, n := range r.shuffled() {
		if n.up() {
			continue
		}
		r.start(n)
		if together {
			sleep(r.between(0, 100*time.Millisecond))
		} else {
			sleep(r.between(2*time.Second, 8*time.Second))
			if len(r.upNodes()) == 2 {
				r.work()
			}
		}
	}
	r.awaitHealth()
	r.work()
	r.judge(len(back) == 1 && together, witness)
	for _, n := range r.shuffled() {
		r.kill(n)
		r.start(n)
		sleep(2 * time.Second)
	}
	r.awaitHealth()
	r.work()
	r.judge(len(back) == 1 && together, witness)
}

func (r *rollback) shuffled() []*node {
	list := slices.Clone(r.nodes)
	r.rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

func (r *rollback) start(nodes ...*node) {
	for _, n := range nodes {
		r.logf("start %s", n.name)
		if err := n.start(0); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *rollback) kill(n *node) {
	r.logf("kill %s", n.name)
	r.last[n] = r.held(n)
	n.crash(false, 100)
}

// copyDisk copies the disk of a running server, or of one that is stopped with all others.
func (r *rollback) copyDisk(n *node) {
	held, stopped := r.held(n), r.chance(50)
	if stopped {
		for _, x := range r.nodes {
			r.kill(x)
		}
	}
	r.logf("copy the disk of %s", n.name)
	fs, err := n.disk.contents().Kill()
	if err != nil {
		r.t.Fatal(err)
	}
	r.copies[n] = diskCopy{fs, held}
	if stopped {
		r.start(r.nodes...)
		r.awaitHealth()
	}
}

func (r *rollback) setBack(nodes []*node) {
	for _, n := range nodes {
		r.logf("set %s back", n.name)
		n.disk.mu.Lock()
		n.disk.mem, r.last[n] = r.copies[n].fs, r.copies[n].held
		n.disk.mu.Unlock()
	}
	r.setsBack.Store(true)
	clear(r.checks.leaders) // a server that has forgotten its vote lets a term be led twice
	left := map[string]bool{}
	for _, n := range r.nodes {
		if n.up() {
			r.last[n] = r.held(n)
		}
		maps.Copy(left, r.last[n])
	}
	for i := range r.acks {
		r.acks[i].gone = !left[r.acks[i].text]
	}
}

func (r *rollback) awaitHealth() {
	var why error
	healthy := func() bool {
		for _, n := range r.nodes {
			if err := n.life.js().Healthy(); err != nil {
				why = fmt.Errorf("%s: %w", n.name, err)
				return false
			}
		}
		return true
	}
	// A server may be healthy for a moment before it learns that a replica has to be replaced.
	for range 2 {
		sleep(2 * time.Second)
		if !r.eventually(time.Minute, healthy) {
			r.t.Fatalf("not healthy: %v; %v", why, r.failures())
		}
	}
}

// clientOf is an account's connection to a server, over the network.
func (r *rollback) clientOf(l *life, account string) *connection {
	key := l.name + " " + account
	if r.clients[key] == nil {
		conn, err := l.host.Dial(r.t.Context(), fmt.Sprint(l.node.hostName(), ":", clientPort))
		if err != nil {
			r.t.Fatal(err)
		}
		r.clients[key] = r.connect(conn, account, l.ending.Load)
	}
	return r.clients[key]
}

// ask sends a request as a client of an account, and reports whether it succeeded.
func (r *rollback) ask(account, subject string, body []byte) (seq uint64, ok bool) {
	return r.askAt(r.someNode(), account, subject, body)
}

// askAt is ask for a client of one server.
func (r *rollback) askAt(n *node, account, subject string, body []byte) (seq uint64, ok bool) {
	r.number++
	inbox, answers := fmt.Sprint("_INBOX.", r.number), make(chan []byte, 8)
	c := r.clientOf(n.life, account)
	c.subscribe(inbox, func(m *message) { answers <- m.Payload })
	defer c.unsubscribe(inbox)
	c.publish(subject, inbox, nil, body)
	if !r.eventually(300*time.Millisecond, func() bool { return len(answers) > 0 }) {
		return 0, false
	}
	var answer struct {
		Seq   uint64
		Error any
	}
	err := json.Unmarshal(<-answers, &answer)
	return answer.Seq, err == nil && answer.Error == nil
}

// work creates, scales and deletes streams, and publishes to every stream that ever existed.
// Requests may fail, because servers are down or streams were lost.
func (r *rollback) work() {
	sleep(3 * time.Second) // for elections
	for range r.rand.IntN(6) {
		s := tenantStream{[]string{"A", "B"}[r.rand.IntN(2)], fmt.Sprint("S", len(r.tenants))}
		r.tenants, r.fates[s] = append(r.tenants, s), &tenantFate{inMemory: r.chance(10)}
		if !r.configure("CREATE", s) && len(r.upNodes()) == len(r.nodes) {
			r.fail("stream %v is not created while all servers are healthy", s)
		}
	}
	if len(r.tenants) > 0 && r.chance(50) {
		s := r.tenants[r.rand.IntN(len(r.tenants))]
		if r.chance(70) {
			r.configure("UPDATE", s)
		} else {
			r.fates[s].deleted = true
			r.ask(s.account, apiPrefix+"STREAM.DELETE."+s.name, nil)
		}
		sleep(3 * time.Second)
	}
	for _, s := range r.tenants {
		for range r.rand.IntN(8) {
			text := fmt.Sprint(s.prefix(), r.number, ">")
			seq, ok := r.ask(s.account, s.name, []byte(text))
			if !ok && len(r.upNodes()) == len(r.nodes) && r.nodes[0].life.js().HasStream(s.account, s.name) {
				r.fail("message %s gets no ack while all servers are healthy", text)
			}
			if !ok {
				break
			}
			r.acks = append(r.acks, tenantAck{tenantStream: s, seq: seq, text: text})
		}
	}
	sleep(time.Second)
	for _, n := range r.upNodes() {
		r.held(n)
	}
}

// configure creates a stream, or changes its number of replicas.
func (r *rollback) configure(verb string, s tenantStream) bool {
	fate, replicas, storage := r.fates[s], []int{1, 3, 3}[r.rand.IntN(3)], "file"
	fate.single, fate.replicated = fate.single || replicas == 1, fate.replicated || replicas > 1
	if fate.inMemory {
		storage = "memory"
	}
	_, ok := r.ask(s.account, apiPrefix+"STREAM."+verb+"."+s.name, base.JSON(map[string]any{"name": s.name, "num_replicas": replicas, "storage": storage, "max_age": time.Hour}))
	r.logf("%s %v with %d replicas in %s: %t", verb, s, replicas, storage, ok)
	return ok
}

// workWithWrongClock works while one server's clock is wrong by more than the streams' max_age.
func (r *rollback) workWithWrongClock() {
	n, by := r.shuffled()[0], []time.Duration{-2 * time.Hour, 2 * time.Hour}[r.rand.IntN(2)]
	r.logf("the clock of %s is wrong by %v", n.name, by)
	n.life.host.Clock().SetAhead(by)
	r.work()
	sleep(12 * time.Second)
	r.work()
	n.life.host.Clock().SetAhead(0)
	sleep(12 * time.Second)
	r.judge(true, true)
}

// held returns the messages on a server, and checks that each is in the stream that it was sent to.
func (r *rollback) held(n *node) map[string]bool {
	r.options.Wait()
	all := map[string]bool{}
	for _, s := range n.life.js().AllStreams() {
		image, err := s.Store().Snapshot()
		if err != nil {
			r.t.Fatal(err)
		}
		err = image.Messages(func(m *msg.Message) error {
			all[string(m.Data)] = true
			if !strings.HasPrefix(string(m.Data), tenantStream{s.Account(), s.Name()}.prefix()) {
				r.fail("%s: stream %s > %s has the foreign message %s", n.name, s.Account(), s.Name(), m.Data)
			}
			return nil
		})
		if cerr := image.Close(); err != nil || cerr != nil {
			r.t.Fatal(err, cerr)
		}
	}
	return all
}

// kept returns the archives that a server has put aside, if its health names them.
func (r *rollback) kept(n *node) (all []byte) {
	var names []string
	n.disk.mu.Lock()
	defer n.disk.mu.Unlock()
	if err := n.disk.find(storeDir, &names); err != nil {
		r.t.Fatal(err)
	}
	for _, name := range names {
		if path.Base(name) == "stream.arc.s2" && strings.Contains(fmt.Sprint(n.life.js().Warnings()), path.Dir(path.Dir(name))) {
			packed, err := hostfs.ReadFile(n.disk.mem, name)
			plain, unpackErr := io.ReadAll(s2.NewReader(bytes.NewReader(packed)))
			if err != nil || unpackErr != nil {
				r.t.Fatal(err, unpackErr)
			}
			all = append(all, plain...)
		}
	}
	return all
}

// difference describes two replicas of a stream that differ. It is empty if there are none.
func (r *rollback) difference() string {
	states := map[base.GroupID]string{}
	for _, n := range r.nodes {
		for _, s := range n.life.js().AllStreams() {
			state := r.stateOf(s)
			if other, ok := states[s.Group().ID()]; ok && other != state {
				return fmt.Sprintf("%s has %s, another server %s", n.name, state, other)
			}
			states[s.Group().ID()] = state
		}
	}
	return ""
}

// judge checks a healthy cluster. If whole is set, no replicated stream may have lost a message.
// witness says that at least one server kept running all the time.
func (r *rollback) judge(whole, witness bool) {
	// Even an idle stream gets entries, and its replicas do not apply them at the same moment.
	if !r.eventually(time.Second, func() bool { return r.difference() == "" }) {
		r.fail("healthy replicas differ: %s", r.difference())
	}
	live := map[string]bool{}
	var kept []byte
	for _, n := range r.nodes {
		maps.Copy(live, r.held(n))
		kept = append(kept, r.kept(n)...)
	}
	given := map[string]string{}
	for _, a := range r.acks {
		fate := r.fates[a.tenantStream]
		_, reported := r.reported.Load("JetStream stream " + a.account + " > " + a.name)
		switch {
		case fate.deleted || fate.inMemory:
			continue
		case live[a.text]:
		case whole && !fate.single:
			r.fail("message %s is not in its stream", a.text)
		case reported && fate.single && fate.replicated:
			// A server deletes a replica that a client has scaled away, even if it is the newest.
		case !a.gone && !bytes.Contains(kept, []byte(a.text)):
			r.fail("message %s was on a disk, and is neither in its stream nor reported", a.text)
		}
		at := fmt.Sprint(a.prefix(), a.seq)
		if other := given[at]; other != "" && !fate.replicated && witness {
			r.fail("messages %s and %s have the sequence %d", other, a.text, a.seq)
		}
		given[at] = a.text
	}
}

func (r *rollback) stateOf(s *replica.Stream) string {
	applied, hash, err := s.StateHash()
	if err != nil {
		r.t.Fatal(err)
	}
	return fmt.Sprintf("%s > %s at %d with hash %x", s.Account(), s.Name(), applied, hash)
}
