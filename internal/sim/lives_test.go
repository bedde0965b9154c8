package sim

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/state/msg"
)

// TestOriginsBeginAgain makes streams lose their last messages, or all of them, while sources and
// mirrors copy them. The origins are in memory or have few replicas. Their servers restart, lose
// their disks or are removed, and a leaf node is set back to an older disk. These promises hold:
//
//   - a source has every acknowledged message of its origin's last life;
//   - a mirror has them too, or reports that it lacks some;
//   - an origin that deletes messages as handed over deletes exactly those that its copy has;
//   - no message is copied twice, and a mirror whose origin has lost nothing reports nothing.
func TestOriginsBeginAgain(t *testing.T) {
	eachSeed(t, *seeds/2, func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			r := newRelapse(t, seed)
			defer r.stopAll()
			r.run()
			for _, f := range r.failures() {
				t.Error(f)
			}
		})
	})
}

// relapse is one run of TestOriginsBeginAgain. The first three of its five servers have the
// origins, beside the leaf node. The last server has the copies.
type relapse struct {
	*world
	t       *testing.T
	home    *node
	clients map[string]*connection // by user
	pairs   []*copyPair
	number  int
}

// copyPair is an origin and the stream that copies it.
type copyPair struct {
	origin, copy api.StreamConfig
	prefix       string // of the origin's API
	// acked has the acknowledged messages of the origin's last life, in order.
	acked []copyAck
	lost  bool // the origin has given a sequence twice
}

type copyAck struct {
	seq  uint64
	text string
}

func newRelapse(t *testing.T, seed uint64) *relapse {
	w := newCluster(Options{Seed: seed, Nodes: 5, Leaf: true, Wait: synctest.Wait, Logf: t.Logf, Debug: *debug})
	w.checkpoints, w.logTail = time.Duration(1+w.rand.IntN(30))*time.Second, uint64(1+w.rand.IntN(20))
	w.accounts = `accounts { $SYS { users: [ { user: sys, password: sys } ] } }`
	w.setsBack.Store(true)
	for _, n := range w.nodes[:3] {
		n.tag = "origins"
	}
	w.nodes[4].tag = "copies"
	return &relapse{world: w, t: t, home: w.nodes[4], clients: map[string]*connection{}}
}

func (r *relapse) run() {
	r.start(r.servers()...)
	r.awaitOrigins()
	faults := []func(){r.restart, r.removeServer, r.loseMajority, r.setLeafBack}
	r.rand.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
	for _, storage := range []api.Storage{api.MemoryStorage, api.FileStorage} {
		for _, mirror := range []bool{false, true} {
			for _, replicas := range []int{onLeaf, 1, 1, 3} {
				r.addPair(storage, replicas, mirror)
			}
		}
	}
	r.publish(r.pairs)
	r.judge()
	for _, fault := range faults {
		fault()
		r.awaitOrigins()
		r.publish(r.pairs)
		r.judge()
	}
}

// onLeaf stands for the one replica of an origin on the leaf node.
const onLeaf = 0

func (r *relapse) addPair(storage api.Storage, replicas int, mirror bool) {
	name := fmt.Sprint("O", len(r.pairs))
	p := &copyPair{origin: plainStream(name, name, max(replicas, 1)), copy: plainStream("C"+name, "", 1), prefix: apiPrefix}
	p.origin.Storage = storage
	p.origin.Retention = []api.Retention{api.LimitsRetention, api.WorkQueueRetention, api.InterestRetention}[r.rand.IntN(3)]
	if p.origin.Retention == api.WorkQueueRetention { // so that its copy empties it
		p.origin.Metadata = map[string]string{"weir.may_skip": "true"}
	}
	p.copy.Subjects, p.copy.Placement = nil, &api.Placement{Tags: []string{"copies"}}
	src := &api.StreamSource{Name: name}
	if replicas == onLeaf {
		p.prefix = api.DomainPrefix(edgeDomain)
		src.External = &api.ExternalStream{APIPrefix: strings.TrimSuffix(p.prefix, ".")}
	} else {
		p.origin.Placement = &api.Placement{Tags: []string{"origins"}}
	}
	r.must("", p.prefix+"STREAM.CREATE."+name, p.origin)
	if r.chance(30) {
		src.Consumer = &api.StreamSourceConsumer{Name: "named", DeliverSubject: "deliver." + name}
		r.must("", p.prefix+"CONSUMER.CREATE."+name+".named", api.ConsumerCreateRequest{Stream: name, Config: api.ConsumerConfig{
			Durable: "named", DeliverSubject: src.Consumer.DeliverSubject, AckPolicy: api.AckFlowControl, FlowControl: true, Heartbeat: time.Second,
		}})
	}
	if mirror {
		p.copy.Mirror = src
	} else {
		p.copy.Sources = []*api.StreamSource{src}
	}
	r.must("", apiPrefix+"STREAM.CREATE."+p.copy.Name, p.copy)
	r.logf("%s: %s, %s, %d replicas, mirror: %t, named consumer: %t", name, storage, p.origin.Retention, replicas, mirror, src.Consumer != nil)
	r.pairs = append(r.pairs, p)
	sleep(200 * time.Millisecond) // with interest retention, the origin needs the copy's consumer
}

func (r *relapse) start(nodes ...*node) {
	for _, n := range nodes {
		r.logf("start %s", n.name)
		if err := n.start(r.between(0, 50*time.Millisecond)); err != nil {
			r.t.Fatal(err)
		}
	}
}

func (r *relapse) kill(nodes ...*node) {
	for _, n := range nodes {
		r.logf("kill %s", n.name)
		n.crash(false, 100)
	}
}

// holders returns the servers of the cluster that have origins, in a random order.
func (r *relapse) holders() []*node {
	list := slices.Clone(r.nodes[:3])
	r.rand.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

// restart restarts servers, at times before the copies have missed their heartbeats.
func (r *relapse) restart() {
	nodes := append(r.holders()[:1+r.rand.IntN(2)], r.leaf)
	r.kill(nodes...)
	sleep(time.Duration(r.rand.IntN(2)) * 5 * time.Second)
	r.start(nodes...)
}

// removeServer removes a dead server from the cluster, and starts a new one in its place.
func (r *relapse) removeServer() {
	n := r.holders()[0]
	r.kill(n)
	sleep(8 * time.Second)
	r.must("sys", apiPrefix+"SERVER.REMOVE", map[string]string{"peer": n.name})
	sleep(3 * time.Second)
	n.disk = newDisk(r.newRand())
	r.start(n)
}

// loseMajority replaces the disks of two servers while the third is behind. The operator lets the
// streams continue with the data that is left.
func (r *relapse) loseMajority() {
	nodes := r.holders()
	behind, lost := nodes[0], nodes[1:]
	r.kill(behind)
	sleep(5 * time.Second)
	r.publish(slices.DeleteFunc(slices.Clone(r.pairs), func(p *copyPair) bool { return p.origin.Replicas == 1 || r.chance(25) }))
	sleep(6 * time.Second)
	r.kill(lost...)
	r.start(behind)
	for _, n := range lost {
		sleep(5 * time.Second)
		n.disk = newDisk(r.newRand())
		r.start(n)
	}
	sleep(10 * time.Second)
	for _, p := range r.pairs {
		if p.prefix == apiPrefix && r.leaderOf(p) == nil {
			_ = slices.ContainsFunc(lost, func(n *node) bool {
				return r.ask("", apiPrefix+"STREAM.PEER.REMOVE."+p.origin.Name, api.StreamPeerRequest{Peer: n.name}).Error == nil
			})
		}
	}
}

// setLeafBack sets the leaf node back to an older disk. No other server can tell it so.
func (r *relapse) setLeafBack() {
	older, err := r.leaf.disk.contents().Kill()
	if err != nil {
		r.t.Fatal(err)
	}
	r.publish(r.pairs)
	r.judge()
	r.kill(r.leaf)
	r.leaf.disk.mu.Lock()
	r.leaf.disk.mem = older
	r.leaf.disk.mu.Unlock()
	sleep(r.between(100*time.Millisecond, 6*time.Second))
	r.start(r.leaf)
}

// leaderOf returns the replica that leads an origin, or nil.
func (r *relapse) leaderOf(p *copyPair) (leader *replica.Stream) {
	r.eachReplica(p.origin.Name, func(_ *node, s *replica.Stream) {
		if s.Ready() {
			leader = s
		}
	})
	return leader
}

func (r *relapse) awaitOrigins() {
	r.await(func() string {
		for _, n := range r.servers() {
			if err := n.life.js().Healthy(); err != nil {
				return fmt.Sprintf("%s: %v", n.name, err)
			}
		}
		for _, p := range r.pairs {
			if s := r.leaderOf(p); s == nil || len(s.Voters()) != p.origin.Replicas || s.Await(replica.Committed) != nil {
				return p.origin.Name + " lacks a leader or replicas"
			}
		}
		if r.ask("", api.DomainPrefix(edgeDomain)+"INFO", nil).Error != nil {
			return "the leaf node is not connected"
		}
		return ""
	})
	sleep(100 * time.Millisecond)
}

// await lets time pass until wrong describes nothing any more.
func (r *relapse) await(wrong func() string) {
	for end := now().Add(time.Minute); wrong() != ""; sleep(250 * time.Millisecond) {
		if now().After(end) {
			r.t.Fatal(wrong())
		}
	}
}

type relapseAnswer struct {
	Seq   uint64
	Error any
}

// ask sends a request through the server of the copies.
func (r *relapse) ask(user, subject string, body any) (answer relapseAnswer) {
	if r.clients[user] == nil {
		conn, err := r.home.life.host.Dial(r.t.Context(), fmt.Sprint(r.home.name, ":", clientPort))
		if err != nil {
			r.t.Fatal(err)
		}
		r.clients[user] = r.connect(conn, user, r.home.life.ending.Load)
	}
	r.number++
	c, inbox, answers := r.clients[user], fmt.Sprint("_INBOX.", r.number), make(chan []byte, 8)
	c.subscribe(inbox, func(m *message) { answers <- m.Payload })
	defer c.unsubscribe(inbox)
	c.publish(subject, inbox, nil, base.JSON(body))
	if !r.eventually(5*time.Second, func() bool { return len(answers) > 0 }) || json.Unmarshal(<-answers, &answer) != nil {
		answer.Error = "no answer"
	}
	return answer
}

func (r *relapse) must(user, subject string, body any) relapseAnswer {
	answer := r.ask(user, subject, body)
	if answer.Error != nil {
		r.t.Fatalf("%s: %v", subject, answer.Error)
	}
	return answer
}

// publish gives each origin a few messages, which may be more or fewer than it has lost.
func (r *relapse) publish(pairs []*copyPair) {
	for _, p := range pairs {
		if p.origin.Retention == api.InterestRetention && r.leaderOf(p).Info().State.Consumers == 0 {
			continue // the origin would keep no message
		}
		for range 1 + r.rand.IntN(8) {
			number := r.number
			seq, before := r.must("", p.origin.Name, number).Seq, len(p.acked)
			p.acked = slices.DeleteFunc(p.acked, func(a copyAck) bool { return a.seq >= seq })
			p.lost = p.lost || len(p.acked) < before
			p.acked = append(p.acked, copyAck{seq, fmt.Sprint(number)})
		}
	}
}

func (r *relapse) judge() {
	sleep(7 * time.Second) // copies notice silent origins, and confirm their messages
	r.await(func() (wrong string) {
		for _, p := range r.pairs {
			if why := r.differs(p); why != "" {
				wrong += fmt.Sprintf("\n%s: %s", p.copy.Name, why)
			}
		}
		return wrong
	})
}

// differs describes a promise that a pair does not keep, or not yet.
func (r *relapse) differs(p *copyPair) string {
	copied, kept := r.count(p.copy.Name), r.count(p.origin.Name)
	for text, times := range copied {
		if times > 1 {
			return fmt.Sprintf("message %s was copied %d times", text, times)
		}
	}
	info := r.home.life.streamNamed(p.copy.Name).Info()
	status := info.Mirror
	if status == nil {
		status = &info.Sources[0]
	}
	lacks := status.Error != nil && strings.Contains(status.Error.Description, "lacks some of its messages")
	origin := r.leaderOf(p)
	lost := p.lost || origin.Info().State.LastSeq < p.acked[len(p.acked)-1].seq
	if lacks && !lost {
		return "it reports missing messages, but its origin has lost none"
	}
	// A consumer that the configuration names may be lost with the origin's server.
	isCutOff := status.Error != nil && strings.Contains(status.Error.Description, "consumer not found") && !origin.HasConsumer("named")
	if p.origin.Retention != api.LimitsRetention && status.Error == nil && len(kept) > 0 {
		return fmt.Sprintf("its origin still keeps %d messages", len(kept))
	}
	for _, a := range p.acked {
		switch {
		case copied[a.text] > 0 || a.seq > origin.Info().State.LastSeq:
		case kept[a.text] == 0:
			return fmt.Sprintf("message %s at %d is neither in the origin nor in the copy", a.text, a.seq)
		case !lacks && !isCutOff:
			return fmt.Sprintf("it lacks message %s at %d, and reports: %v", a.text, a.seq, status.Error)
		}
	}
	return ""
}

// count returns how often the replicas of a stream have each text.
func (r *relapse) count(name string) map[string]int {
	times := map[string]int{}
	r.eachContent(name, func(_ *node, _ *replica.Stream, list []msg.Message) {
		for _, m := range list {
			times[string(m.Data)]++
		}
	})
	return times
}
