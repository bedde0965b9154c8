package runner

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/host/limits"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/state/consumer"
)

// benchNode is a node that commits at once, with a client that keeps up. It has only the methods
// that the benchmarks reach.
type benchNode struct {
	Clients
	Group
	runner  *Runner
	acksAll bool
	got     uint64 // the number of delivered messages
	acks    []Ack  // the client's acks that the runner has not received yet
}

func (n *benchNode) Deliver(*router.Batch, *router.Msg) {
	n.got++
	if n.acksAll {
		n.acks = append(n.acks, Ack{Stream: n.got, Consumer: n.got, Deliveries: 1})
	}
}

func (n *benchNode) Send(d *Delta)                        { n.runner.Committed(d.Ticket) }
func (*benchNode) Publish(string, string, []byte, []byte) {}
func (*benchNode) Confirm([]string)                       {}
func (*benchNode) HasInterest(string) bool                { return true }
func (*benchNode) HasListener(string, string) bool        { return true }
func (*benchNode) Congested([]byte, int, func()) bool     { return false }
func (*benchNode) IsHalted([]byte) bool                   { return false }
func (*benchNode) Live() bool                             { return true }
func (*benchNode) Refuses(string, string) string          { return "" }
func (*benchNode) Patience() time.Duration                { return 20 * time.Millisecond }

// benchConnection is the connection of the benchmarks' client.
type benchConnection struct{ Connection }

func (benchConnection) Client() Client                 { return Client{Node: 1, ID: 1} }
func (benchConnection) Watch(func(News)) (stop func()) { return func() {} }

// BenchmarkDeliver pulls 128 byte messages in batches of 500 and acks each; an
// operation is one message, delivered and acked.
func BenchmarkDeliver(b *testing.B) {
	for _, c := range []struct {
		name string
		cfg  api.ConsumerConfig
	}{
		{"explicit", api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: 30e9, MaxAckPending: 1000}},
		{"all", api.ConsumerConfig{AckPolicy: api.AckAll, AckWait: 30e9, MaxAckPending: 1000}},
		{"gated", api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: 30e9, MaxDeliver: 5}},
		{"none", api.ConsumerConfig{AckPolicy: api.AckNone}},
		{"tenants", api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: 30e9, MaxAckPending: 1000, Metadata: map[string]string{"weir.fair_by": "subject:1"}}},
		{"ordered", api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: 30e9, MaxAckPending: 1000, Metadata: map[string]string{"weir.order_by": "subject:2"}}},
	} {
		b.Run(c.name, func(b *testing.B) { benchmarkDeliver(b, c.cfg) })
	}
}

func benchmarkDeliver(b *testing.B, cfg api.ConsumerConfig) {
	const batch = 500
	var store memStore
	data := strings.Repeat("x", 128)
	subjects := make([]string, 10_000)
	for i := range subjects {
		subjects[i] = "orders." + strconv.Itoa(i)
	}
	for i := range b.N {
		store.add(subjects[i%len(subjects)], data)
	}
	// Acks and commits are passed to the runner between its turns, on this goroutine, as an
	// executor would find them in the inbox.
	sched := NewScheduler(base.SystemClock, limits.Sizing{})
	defer sched.Stop()
	node := &benchNode{acksAll: cfg.AckPolicy != api.AckNone}
	env := &Env{Clock: base.SystemClock, Log: base.NopLogger{}, Store: &store, Clients: node, Group: node}
	options, refused := consumer.ParseOptions(&cfg)
	if refused != nil {
		b.Fatal(refused)
	}
	r := New(env, sched, Identity{Stream: "S", Consumer: "C", ID: 1, Epoch: 1}, &cfg, State{Options: options})
	node.runner = r
	s := newScratch()
	body := []byte(strconv.Itoa(batch))
	b.ReportAllocs()
	b.ResetTimer()
	for node.got < uint64(b.N) {
		r.Pull(PullRequest{Reply: "in", Body: body, Client: benchConnection{}.Client(), Connection: benchConnection{}})
		for range 5 {
			r.step(s)
			for _, a := range node.acks {
				r.Ack(a)
			}
			node.acks = node.acks[:0]
		}
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "msgs/s")
}

// BenchmarkIdleWake wakes a runner that has nothing to do.
func BenchmarkIdleWake(b *testing.B) {
	sched := NewScheduler(base.SystemClock, limits.Sizing{})
	defer sched.Stop()
	var store memStore
	env := &Env{Clock: base.SystemClock, Log: base.NopLogger{}, Store: &store, Clients: new(benchNode), Group: new(benchNode)}
	r := New(env, sched, Identity{Stream: "S", Consumer: "C"}, &api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: 30e9}, State{})
	s := newScratch()
	b.ReportAllocs()
	for b.Loop() {
		r.step(s)
	}
}
