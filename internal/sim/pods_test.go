package sim

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/state/msg"
)

// pods is a cluster whose servers rule out file streams, and lose their stores when they are
// replaced. The stream ALL has a replica on each server. Each server also has the only replica of
// an interest stream that is named after it.
type pods struct {
	*rollback
	stored    []string                     // the messages that ALL must have
	consumers map[string]map[string]string // the descriptions of the durable consumers, by stream
	hosts     int
}

// playPods runs a story on a cluster of that size. prepare runs before the servers start.
func playPods(t *testing.T, size int, story func(*pods), prepare ...func(*pods)) {
	eachSeed(t, *seeds/4, func(t *testing.T, seed uint64) {
		cryptotest.SetGlobalRandom(t, seed)
		synctest.Test(t, func(t *testing.T) {
			p := &pods{rollback: newRollback(t, seed, size), consumers: map[string]map[string]string{}}
			defer p.stopAll()
			for _, n := range p.nodes {
				n.memoryOnly, n.tag = true, n.name
			}
			for _, f := range prepare {
				f(p)
			}
			p.start(p.nodes...)
			p.awaitHealth()
			p.createStreams()
			story(p)
			for _, f := range p.failures() {
				t.Error(f)
			}
		})
	})
}

// try sends a request to a server, and returns the moment that the answer arrives.
func (p *pods) try(n *node, subject string, body any) error {
	p.number++
	c, inbox, answers := p.clientOf(n.life, "A"), fmt.Sprint("_INBOX.", p.number), make(chan []byte, 8)
	c.subscribe(inbox, func(m *message) { answers <- m.Payload })
	defer c.unsubscribe(inbox)
	var payload []byte
	if body != nil {
		payload = base.JSON(body)
	}
	c.publish(subject, inbox, nil, payload)
	due, timer := base.Due(base.SystemClock, 10*time.Second)
	defer timer.Stop()
	select {
	case raw := <-answers:
		var answer struct{ Error any }
		if json.Unmarshal(raw, &answer) != nil || answer.Error != nil {
			return fmt.Errorf("%s on %s: %q", subject, n.name, raw)
		}
		return nil
	case <-due:
		return fmt.Errorf("%s on %s: no answer", subject, n.name)
	}
}

func (p *pods) must(n *node, subject string, body any) {
	p.t.Helper()
	if err := p.try(n, subject, body); err != nil {
		p.t.Fatal(err)
	}
}

func (p *pods) create(via *node, name string, replicas int, storage api.Storage) {
	cfg := plainStream(name, name, replicas)
	cfg.Storage = storage
	if replicas == 1 {
		cfg.Retention, cfg.Placement = api.InterestRetention, &api.Placement{Tags: []string{via.name}}
	}
	p.must(via, apiPrefix+"STREAM.CREATE."+name, cfg)
}

func (p *pods) createStreams() {
	p.stored, p.consumers = nil, map[string]map[string]string{}
	p.create(p.nodes[0], "ALL", len(p.nodes)/max(p.options.Clusters, 1), api.MemoryStorage)
	p.putConsumer(p.nodes[0], "ALL", "kept")
	for _, n := range p.nodes {
		p.create(n, n.name, 1, api.MemoryStorage)
		p.putConsumer(n, n.name, "kept")
	}
	p.publish(p.nodes[0])
}

// putConsumer creates or updates a consumer.
func (p *pods) putConsumer(via *node, stream, name string) {
	cfg := api.ConsumerConfig{Durable: name, AckPolicy: api.AckExplicit, Description: fmt.Sprint(p.number)}
	p.must(via, apiPrefix+"CONSUMER.CREATE."+stream+"."+name, api.ConsumerCreateRequest{Stream: stream, Config: cfg})
	list := p.consumers[stream]
	base.Put(&list, name, cfg.Description)
	p.consumers[stream] = list
}

func (p *pods) deleteConsumer(via *node, stream, name string) {
	p.must(via, apiPrefix+"CONSUMER.DELETE."+stream+"."+name, nil)
	delete(p.consumers[stream], name)
}

// publish stores a message in ALL, and leaves time for each linked replica to get it.
func (p *pods) publish(via *node) {
	p.stored = append(p.stored, fmt.Sprint(p.number))
	p.must(via, "ALL", p.number)
	sleep(300 * time.Millisecond)
}

// wipe ends servers and deletes their stores.
func (p *pods) wipe(nodes ...*node) {
	for _, n := range nodes {
		p.logf("wipe %s", n.name)
		clear(p.checks.leaders) // two histories may lead the same term
		if n.up() {
			n.crash(p.chance(30), 0)
		}
		n.disk = newDisk(p.newRand())
	}
}

func (p *pods) replace(nodes ...*node) {
	p.wipe(nodes...)
	sleep(p.between(0, 2*time.Second))
	p.start(nodes...)
}

// restart kills a server that keeps its store, as a container does within its pod.
func (p *pods) restart(n *node) {
	clear(p.checks.leaders)
	n.crash(p.chance(50), p.rand.IntN(101))
	p.start(n)
}

func (p *pods) cut(some, others []*node, cut bool) {
	for _, a := range some {
		for _, b := range others {
			p.network.SetCut(a.hostName(), b.hostName(), cut)
			p.network.SetCut(b.hostName(), a.hostName(), cut)
		}
	}
}

// split draws a smallest majority of the servers, and returns the rest, too.
func (p *pods) split() (most, rest []*node) {
	list := p.shuffled()
	return slices.Clone(list[:len(list)/2+1]), list[len(list)/2+1:]
}

// settle waits until all servers are healthy and have equal meta states.
func (p *pods) settle(limit time.Duration) {
	p.t.Helper()
	began := now()
	if !p.eventually(limit, func() bool { return p.unsettled() == nil }) {
		p.t.Fatalf("after %v: %v", limit, p.unsettled())
	}
	p.logf("settled after %v", now().Sub(began))
}

func (p *pods) unsettled() error {
	hashes := map[uint64]bool{}
	for _, n := range p.nodes {
		js := n.life.js()
		if err := js.Healthy(); err != nil {
			return fmt.Errorf("%s: %w", n.name, err)
		}
		js.View(func(s *meta.State) { hashes[s.Hash()] = true })
	}
	if len(hashes) > 1 {
		return fmt.Errorf("the servers have %d meta states", len(hashes))
	}
	return nil
}

// check publishes to each stream, and compares all replicas with what the clients were told.
func (p *pods) check() {
	p.t.Helper()
	sleep(100 * time.Millisecond)
	p.publish(p.someNode())
	for _, n := range p.nodes {
		var texts []string
		list, _ := p.messages(n, p.replicaOn(n, "ALL"))
		for _, m := range list {
			texts = append(texts, string(m.Data))
		}
		if !slices.Equal(texts, p.stored) {
			p.t.Fatalf("ALL on %s has %v, want %v", n.name, texts, p.stored)
		}
		text := fmt.Sprint(p.number)
		p.must(p.someNode(), n.name, p.number)
		list, _ = p.messages(n, p.replicaOn(n, n.name))
		if len(p.consumers[n.name]) > 0 && !slices.ContainsFunc(list, func(m msg.Message) bool { return string(m.Data) == text }) {
			p.t.Fatalf("stream %s has dropped a message", n.name)
		}
	}
}

// replicaOn returns a replica after checking its consumers.
func (p *pods) replicaOn(n *node, stream string) *replica.Stream {
	p.t.Helper()
	s, has := n.life.js().Stream("A", stream), map[string]string{}
	if s == nil {
		p.t.Fatalf("%s lacks stream %s", n.name, stream)
	}
	s.View(func(m *groupstate.Machine) {
		for c := range m.Consumers() {
			has[c.Config.Name] = c.Config.Description
		}
	})
	if !maps.Equal(has, p.consumers[stream]) {
		p.t.Fatalf("stream %s on %s has the consumers %v, want %v", stream, n.name, has, p.consumers[stream])
	}
	return s
}

func (p *pods) warnsOfLoss() bool {
	return slices.ContainsFunc(p.nodes, func(n *node) bool { return strings.Contains(fmt.Sprint(n.life.js().Warnings()), "may be missing") })
}

// Each server ends the moment that it has answered a change, before a slow line could carry it.
func TestPodsKeepDurables(t *testing.T) {
	playPods(t, 3, func(p *pods) {
		for i, n := range p.shuffled() {
			for _, other := range p.nodes {
				if other != n {
					p.network.SetDelay(n.name, other.name, 50*time.Millisecond)
				}
			}
			if name := []string{"new", "kept", ""}[i]; name != "" {
				p.putConsumer(n, n.name, "first")
				p.putConsumer(n, n.name, name)
			} else {
				p.putConsumer(n, n.name, "kept")
				p.deleteConsumer(n, n.name, "kept")
			}
			p.wipe(n)
			p.network.Heal()
			p.start(n)
			p.settle(10 * time.Second)
		}
		p.check()
		if p.warnsOfLoss() {
			p.t.Error("a rolling restart is reported as a loss")
		}
	})
}

// Another server's outdated list must not bring back a deleted consumer.
func TestPodsForgetDeletedDurables(t *testing.T) {
	playPods(t, 3, func(p *pods) {
		n, others := p.nodes[0], p.nodes[1:]
		for _, away := range [][]*node{others[:1], others} {
			p.cut(p.nodes[:1], away, true)
			sleep(10 * time.Second)
			p.deleteConsumer(n, n.name, "kept")
			sleep(time.Second)
			n.crash(true, 100)
			if len(away) == 1 {
				p.wipe(n)
			}
			p.network.Heal()
			p.start(n)
			p.settle(20 * time.Second)
			p.check()
			p.putConsumer(n, n.name, "kept")
		}
	})
}
