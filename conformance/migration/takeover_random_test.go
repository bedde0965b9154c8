package migration

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/dataset"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

var (
	takeoverSeed  = flag.Uint64("takeover.seed", 1, "the first seed of TestTakeoverAfterRandomHistory")
	takeoverSeeds = flag.Uint64("takeover.seeds", 1, "how many seeds it tries")
)

// TestTakeoverAfterRandomHistory has servers of nats-server go down while streams and consumers are
// deleted, created again and scaled. After the takeover each stream must be as a client saw it
// last. The seed decides what clients and operators do; nats-server decides where replicas are.
func TestTakeoverAfterRandomHistory(t *testing.T) {
	established := trial.Need(t, procs.NatsServer)
	for seed := *takeoverSeed; seed < *takeoverSeed+*takeoverSeeds; seed++ {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			ctx := trial.Context(t)
			h := &history{ctx: ctx, t: t, rng: rand.New(rand.NewPCG(seed, 0))}
			h.Side = dataset.NewSideOf(ctx, t, "servers", procs.Spec{Bin: established, Nodes: 4})
			for i := range 12 {
				h.streams = append(h.streams, &pastStream{name: fmt.Sprint("S", i)})
			}
			h.round()
			for range 1 + h.rng.IntN(2) {
				h.stopAnother()
				h.round()
			}
			replace(ctx, t, h.Side, trial.Weir)
			for _, n := range h.Nodes {
				h.Until(ctx, t, n.Name+" has ended the takeover", func() bool { return strings.Contains(n.Log(), "JetStream has taken over ") })
				if !strings.Contains(n.Log(), "You can delete") {
					t.Errorf("%s has not taken everything over", n.Name)
				}
			}
			for _, st := range h.streams {
				if got := h.see(st.name); got != st.seen {
					t.Errorf("%s after %v:\n%s\nwant\n%s", st.name, st.steps, got, st.seen)
				}
			}
		})
	}
}

// history generates the events in a cluster before its takeover.
type history struct {
	*dataset.Side
	ctx     context.Context
	t       *testing.T
	rng     *rand.Rand
	down    *procs.Node
	streams []*pastStream
	last    int // numbers the messages of all streams
}

// pastStream is the history of one stream name, over deletions and recreations.
type pastStream struct {
	name     string
	replicas int      // 0 while there is no such stream
	needs    []string // the servers that have its only replica, or that of its consumer
	seen     string
	steps    []string
}

// stopAnother starts the server that is down and stops any but the client's.
func (h *history) stopAnother() {
	if h.down != nil {
		if err := errors.Join(h.down.Start(), h.down.Ready(h.ctx)); err != nil {
			h.t.Fatal(err)
		}
		h.down = nil
		for _, st := range h.streams {
			h.settle(st)
		}
	}
	h.down = h.Nodes[h.rng.IntN(len(h.Nodes)-1)]
	if err := h.down.Stop(h.ctx); err != nil {
		h.t.Fatal(err)
	}
}

// round makes a random change to each stream that is online.
func (h *history) round() {
	for _, st := range h.streams {
		rng := rand.New(rand.NewPCG(h.rng.Uint64(), 0)) // A stream that is offline does not change the others' steps.
		if h.down != nil && slices.Contains(st.needs, h.down.Name) {
			continue
		}
		h.settle(st)
		h.change(st, rng)
		if st.replicas > 0 {
			h.use(st, rng)
		}
		h.settle(st)
		st.seen = h.see(st.name)
	}
}

// eventually repeats a request to a cluster that may be electing leaders.
func (h *history) eventually(what string, request func(context.Context) error) {
	h.t.Helper()
	err := procs.Until(h.ctx, what, func() error {
		ctx, cancel := context.WithTimeout(h.ctx, time.Second)
		defer cancel()
		return request(ctx)
	})
	if err != nil {
		h.t.Fatal(err)
	}
}

func (h *history) change(st *pastStream, rng *rand.Rand) {
	do := func(step string, request func(context.Context) error) {
		st.steps = append(st.steps, step)
		h.eventually(st.name+": "+step, request)
	}
	config := func() jetstream.StreamConfig { return jetstream.StreamConfig{Name: st.name, Replicas: st.replicas} }
	create := func() {
		do(fmt.Sprint("create R", st.replicas), func(ctx context.Context) error { return errorOf(h.JS.CreateStream(ctx, config())) })
	}
	consumer := func() {
		cfg := jetstream.ConsumerConfig{Durable: "worker", AckPolicy: jetstream.AckExplicitPolicy, AckWait: time.Hour, Replicas: rng.IntN(2)}
		do(fmt.Sprint("consumer R", cfg.Replicas), func(ctx context.Context) error { return errorOf(h.JS.CreateOrUpdateConsumer(ctx, st.name, cfg)) })
	}
	choice := rng.IntN(10)
	if st.replicas > 0 && choice < 4 {
		do("delete", func(ctx context.Context) error {
			return unless(h.JS.DeleteStream(ctx, st.name), jetstream.ErrStreamNotFound)
		})
		st.replicas = 0
		if choice == 0 {
			return
		}
	}
	switch {
	case st.replicas == 0:
		st.replicas = []int{1, 3, 3}[rng.IntN(3)]
		create()
		consumer()
	case choice < 7:
		st.replicas = 4 - st.replicas
		do(fmt.Sprint("scale to R", st.replicas), func(ctx context.Context) error { return errorOf(h.JS.UpdateStream(ctx, config())) })
	case choice < 9:
		do("delete consumer", func(ctx context.Context) error {
			return unless(h.JS.DeleteConsumer(ctx, st.name, "worker"), jetstream.ErrConsumerNotFound)
		})
		consumer()
	default:
		create() // as an application does at each start
	}
}

func errorOf[T any](_ T, err error) error { return err }

func unless(err, expected error) error {
	if errors.Is(err, expected) {
		return nil
	}
	return err
}

// use publishes some messages and acknowledges some.
func (h *history) use(st *pastStream, rng *rand.Rand) {
	h.settle(st)
	published := 1 + rng.IntN(20)
	for range published {
		h.last++
		id := fmt.Sprint(h.last)
		h.eventually("publish to "+st.name, func(ctx context.Context) error {
			return errorOf(h.JS.Publish(ctx, st.name, []byte(id), jetstream.WithMsgID(id)))
		})
	}
	c, err := h.JS.Consumer(h.ctx, st.name, "worker")
	if err != nil {
		h.t.Fatal(err)
	}
	for _, m := range h.Fetch(h.ctx, h.t, c, rng.IntN(published+1)) {
		h.eventually("acknowledge", m.DoubleAck)
	}
}

// settle waits until a stream and its consumer have their replicas, and notes the servers that they
// cannot do without.
func (h *history) settle(st *pastStream) {
	st.needs = nil
	if st.replicas == 0 {
		return
	}
	h.eventually(st.name+" has its replicas", func(ctx context.Context) error {
		stream, err := h.JS.Stream(ctx, st.name)
		if err != nil {
			return err
		}
		c, err := stream.Consumer(ctx, "worker")
		if err != nil {
			return err
		}
		st.needs = nil
		want := []int{st.replicas, st.replicas}
		if n := c.CachedInfo().Config.Replicas; n > 0 {
			want[1] = n
		}
		for i, group := range []*jetstream.ClusterInfo{stream.CachedInfo().Cluster, c.CachedInfo().Cluster} {
			behind := func(p *jetstream.PeerInfo) bool { return !p.Current && (h.down == nil || p.Name != h.down.Name) }
			if group == nil || group.Leader == "" || len(group.Replicas) != want[i]-1 || slices.ContainsFunc(group.Replicas, behind) {
				return fmt.Errorf("%+v", group)
			}
			if want[i] == 1 {
				st.needs = append(st.needs, group.Leader)
			}
		}
		return nil
	})
}

// see describes a stream's messages and the position of its consumer.
func (h *history) see(name string) (seen string) {
	h.eventually("read "+name, func(ctx context.Context) error {
		stream, err := h.JS.Stream(ctx, name)
		if err != nil {
			seen = "no stream"
			return unless(err, jetstream.ErrStreamNotFound)
		}
		info := stream.CachedInfo()
		seen = fmt.Sprint("R", info.Config.Replicas, " messages")
		for seq := uint64(1); seq <= info.State.LastSeq; seq++ {
			m, err := stream.GetMsg(ctx, seq)
			if err != nil {
				return err
			}
			seen += " " + string(m.Data)
		}
		c, err := stream.Consumer(ctx, "worker")
		if err == nil {
			seen += fmt.Sprint(", delivered ", c.CachedInfo().Delivered.Stream, ", ack floor ", c.CachedInfo().AckFloor.Stream)
		}
		return unless(err, jetstream.ErrConsumerNotFound)
	})
	return seen
}
