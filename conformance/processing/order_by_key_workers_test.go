package processing

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// TestOrderByKeyWorkers tests which worker receives which key, and when.
func TestOrderByKeyWorkers(t *testing.T) {
	ctx := trial.Context(t)
	server := trial.StartCluster(ctx, t, 1, "")
	for name, run := range map[string]func(o *orderTrial){
		"Leaves": orderWorkerLeaves, "Turns": orderTurns, "FullConsumer": orderFullConsumer, "State": orderState,
		"Interest": orderInterest, "ResetInFlight": orderResetInFlight, "Pinned": orderPinned, "Prioritized": orderPrioritized, "Term": orderTerm,
	} {
		t.Run(name, func(t *testing.T) {
			nc, js := trial.Connect(t, server.URLs())
			run(&orderTrial{t, ctx, nc, js})
		})
	}
}

// orderWorkerLeaves: the keys of a worker that has disconnected wait for the end of the ack wait,
// and no longer. All other keys go to the workers that are left at once.
func orderWorkerLeaves(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a b")
	c := o.consumer(ordered("C", "subject:2"))
	nc, js := trial.Connect(o.T, o.nc.ConnectedUrl())
	leaver, err := js.Consumer(o.ctx, o.name(), "C")
	if err != nil {
		o.Fatal(err)
	}
	begin := time.Now()
	o.fetch(leaver, 1)
	nc.Close()
	o.want(o.fetch(c, 9), "b3")
	if took := time.Since(begin); took > orderWait {
		o.Skipf("the machine is too busy: %s", took)
	}
	batch, err := c.Fetch(1, jetstream.FetchMaxWait(10*orderWait))
	if err != nil {
		o.Fatal(err)
	}
	o.want([]jetstream.Msg{<-batch.Messages()}, "a1")
	if took := time.Since(begin); took < orderWait {
		o.Errorf("another worker got the message after %s", took)
	}
	o.want(o.fetch(c, 9), "a2")
}

// orderTurns: one worker gets the messages of quiet keys although a busy key has many in front.
func orderTurns(o *orderTrial) {
	const quiet = 20
	o.stream(jetstream.StreamConfig{}, strings.Repeat("busy ", 1000))
	for i := range quiet {
		o.publish(fmt.Sprint("quiet", i))
	}
	c := o.consumer(ordered("C", "subject:2"))
	left := quiet
	for n := 1; left > 0; n++ {
		m, err := c.Next()
		if err != nil {
			o.Fatal(err)
		}
		if strings.Contains(m.Subject(), "quiet") {
			left--
		}
		if err := m.DoubleAck(o.ctx); err != nil {
			o.Fatal(err)
		}
		if n > 3*quiet {
			o.Fatalf("%d quiet keys were not served in %d deliveries", left, n)
		}
	}
}

// orderFullConsumer: with as many messages in flight as max_ack_pending allows, an ack makes room
// for the next one, of any key.
func orderFullConsumer(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a b c")
	cfg := ordered("C", "subject:2")
	cfg.MaxAckPending = 2
	c := o.consumer(cfg)
	list := o.fetch(c, 9)
	o.want(list[1:], "b3")
	more := o.fetch(c, 9)
	o.want(list[:1], "a1")
	o.want(more, "c4")
	o.want(o.fetch(c, 9), "a2")
}

// orderState checks that the consumer tracks no more waiting keys than it has keys in flight,
// however many keys the stream has.
func orderState(o *orderTrial) {
	const keys, held = 2000, 50
	o.stream(jetstream.StreamConfig{}, "")
	for i := range 2 * keys {
		if _, err := o.js.PublishAsync(fmt.Sprint(o.name(), ".", i%keys), nil); err != nil {
			o.Fatal(err)
		}
	}
	<-o.js.PublishAsyncComplete()
	cfg := ordered("C", "subject:2")
	cfg.AckWait = time.Minute
	c := o.consumer(cfg)
	for got := 0; got < 2*keys-held; {
		batch, err := c.Fetch(500, jetstream.FetchMaxWait(time.Second))
		if err != nil {
			o.Fatal(err)
		}
		for m := range batch.Messages() {
			got++
			if got <= held {
				continue
			}
			if err := m.Ack(); err != nil {
				o.Fatal(err)
			}
		}
	}
	info, err := c.Info(o.ctx)
	if err != nil {
		o.Fatal(err)
	}
	for _, name := range []string{"keys_in_flight", "keys_waiting"} {
		if got := info.Config.Metadata["weir.status."+name]; got != fmt.Sprint(held) {
			o.Errorf("%s is %s, wanted %d", name, got, held)
		}
	}
}

func orderInterest(o *orderTrial) {
	o.stream(jetstream.StreamConfig{Retention: jetstream.InterestPolicy}, "")
	c := o.consumer(ordered("C", "subject:2"))
	other := o.consumer(jetstream.ConsumerConfig{Durable: "other", AckPolicy: jetstream.AckExplicitPolicy})
	o.publish("a a b")
	o.want(o.fetch(other, 9), "a1 a2 b3")
	o.want(o.fetch(c, 9), "a1 b3")
	o.want(o.fetch(c, 9), "a2")
	s, err := o.js.Stream(o.ctx, o.name())
	if err != nil {
		o.Fatal(err)
	}
	if n := s.CachedInfo().State.Msgs; n != 0 {
		o.Errorf("%d messages are left", n)
	}
}

// orderResetInFlight checks that a reset starts over, even while clients still hold messages.
func orderResetInFlight(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a b")
	c := o.consumer(ordered("C", "subject:2"))
	before := o.fetch(c, 9)
	if _, err := o.nc.Request("$JS.API.CONSUMER.RESET."+o.name()+".C", nil, 5*time.Second); err != nil {
		o.Fatal(err)
	}
	after := o.fetch(c, 9)
	_ = before[1].Ack()
	o.want(after, "a1 b3")
	o.want(o.fetch(c, 9), "a2")
}

// orderPinned: the pinned client alone gets messages, in order.
func orderPinned(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a b")
	cfg := ordered("C", "subject:2")
	cfg.PriorityPolicy, cfg.PriorityGroups, cfg.PinnedTTL = jetstream.PriorityPolicyPinned, []string{"g"}, time.Minute
	c := o.consumer(cfg)
	_, js := trial.Connect(o.T, o.nc.ConnectedUrl())
	other, err := js.Consumer(o.ctx, o.name(), "C")
	if err != nil {
		o.Fatal(err)
	}
	group := jetstream.FetchPriorityGroup("g")
	o.want(o.fetch(c, 9, group), "a1 b3")
	o.want(o.fetch(other, 9, group), "")
	o.want(o.fetch(c, 9, group), "a2")
}

// orderPrioritized: clients of a lower priority number come first, and keys stay in order.
func orderPrioritized(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a b")
	cfg := ordered("C", "subject:2")
	cfg.PriorityPolicy, cfg.PriorityGroups = jetstream.PriorityPolicyPrioritized, []string{"g"}
	c := o.consumer(cfg)
	group := jetstream.FetchPriorityGroup("g")
	o.want(o.fetch(c, 9, group, jetstream.FetchPrioritized(1)), "a1 b3")
	o.want(o.fetch(c, 9, group, jetstream.FetchPrioritized(0)), "a2")
}

// orderTerm: a terminated message makes way for the next of its key.
func orderTerm(o *orderTrial) {
	o.stream(jetstream.StreamConfig{}, "a a")
	c := o.consumer(ordered("C", "subject:2"))
	if err := o.fetch(c, 9)[0].TermWithReason("broken"); err != nil {
		o.Fatal(err)
	}
	o.want(o.fetch(c, 9), "a2")
}
