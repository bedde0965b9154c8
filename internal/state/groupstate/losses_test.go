package groupstate

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

// lossModel counts losses the slow way: it asks each consumer about each deleted message.
type lossModel struct {
	*rand.Rand
	// Both replicas apply the same log, and restarting is loaded again now and then.
	steady, restarting *sweeper
	now                int64
	want               map[uint64][3]uint64 // by the consumer's ID, and by cause up to Unacked
}

func (w *lossModel) raw(cmd []byte) {
	w.steady.raw(cmd)
	w.restarting.raw(cmd)
}

func (w *lossModel) apply(c Command) { w.raw(Append(nil, Origin{1, 1}, c)) }

func (w *lossModel) messages() (list []msg.Info) {
	store := w.steady.m.store
	for info, ok := store.NextInfo(1); ok; info, ok = store.NextInfo(info.Seq + 1) {
		list = append(list, info)
	}
	return list
}

// deleting applies a command whose deletions are losses.
func (w *lossModel) deleting(why consumer.Cause, cmd []byte) {
	type need struct {
		id, seq uint64
		why     consumer.Cause
	}
	var needs []need
	for _, m := range w.messages() {
		for c := range w.steady.m.Consumers() {
			if _, pending := c.PendingOf(m.Seq); pending {
				needs = append(needs, need{c.ID, m.Seq, consumer.Unacked})
			} else if m.Seq > c.Position() && c.Filter.Match(m.Subject) {
				needs = append(needs, need{c.ID, m.Seq, why})
			}
		}
	}
	w.raw(cmd)
	for _, n := range needs {
		if !w.steady.m.store.Has(n.seq) {
			counts := w.want[n.id]
			counts[n.why]++
			w.want[n.id] = counts
		}
	}
}

func deltaOf(c *consumer.Consumer, ops *consumer.Ops) []byte {
	return Append(nil, Origin{1, 1}, &Deltas{Time: 1, List: []Delta{{Consumer: c.ID, Epoch: c.Epoch, Ticket: c.Ticket + 1, Ops: ops.Bytes()}}})
}

// work delivers a consumer's next messages, and acknowledges most of them.
func (w *lossModel) work(c *consumer.Consumer) {
	var ops consumer.Ops
	left := w.IntN(12)
	for _, m := range w.messages() {
		if left > 0 && m.Seq > c.Position() && c.Filter.Match(m.Subject) {
			left--
			ops.Deliver(w.now, m.Seq, []uint64{m.Seq})
			if w.IntN(4) > 0 {
				ops.Ack(m.Seq)
			}
		}
	}
	w.raw(deltaOf(c, &ops))
}

func (w *lossModel) step() {
	w.now += int64(100 * time.Millisecond)
	name, state := fmt.Sprint("c", w.IntN(20)), w.steady.store.State()
	seq := state.FirstSeq + w.Uint64N(10)
	switch n, c := w.IntN(100), w.steady.m.Consumer(name); {
	case n < 50:
		var header []byte
		if n < 10 {
			header = []byte("NATS/1.0\r\nNats-TTL: 1\r\n\r\n")
		}
		w.deleting(consumer.ByLimit, AppendMessage(AppendPublish(nil, Origin{1, 1}, w.now), fmt.Sprintf("s.%d.%d", w.IntN(2), w.IntN(3)), header, nil))
	case n < 58:
		w.deleting(consumer.ByAge, Append(nil, Origin{1, 1}, &Expire{Time: w.now}))
	case n < 62 || c == nil:
		filters := [][]string{nil, nil, {"s.0.*"}, {"s.0.*", "s.1.1"}, {"s.0.*", "s.*.1"}, {"s.1.1"}}
		w.apply(&ConsumerCreate{Time: w.now, Losses: true, Limits: consumer.Limits{Relaxed: true}, Config: api.ConsumerConfig{Name: name, Durable: name, AckPolicy: api.AckExplicit, FilterSubjects: filters[w.IntN(len(filters))]}})
	case n < 70:
		w.apply([]Command{&ConsumerDelete{Name: name}, &ConsumerReset{Name: name, Seq: seq}, &DeleteMsg{Seq: seq}, &Purge{Below: seq}}[n%4])
	case n < 74:
		w.restarting.restart()
	default:
		w.work(c)
	}
}

func TestLossesEqualARecount(t *testing.T) {
	var seen [3]uint64
	for seed := range uint64(10) {
		cfg := api.StreamConfig{MaxMsgs: 20, MaxMsgsPer: 5, MaxAge: 6 * time.Second, AllowMsgTTL: true}
		w := lossModel{Rand: rand.New(rand.NewPCG(seed, 0)), steady: newSweeper(t, cfg, 0), restarting: newSweeper(t, cfg, 0), want: map[uint64][3]uint64{}}
		for step := range 600 {
			w.step()
			for c := range w.steady.m.Consumers() {
				l, again := c.Losses(), w.restarting.m.ConsumerByID(c.ID).Losses()
				if got := [3]uint64{l[0].N, l[1].N, l[2].N}; got != w.want[c.ID] || l != again {
					t.Fatalf("seed %d, step %d: %s %v has lost %v, after restarts %v, want %v", seed, step, c.Name, c.Filter.Subjects(), l, again, w.want[c.ID])
				}
			}
			if step%20 == 0 && w.steady.m.Hash() != w.restarting.m.Hash() {
				t.Fatalf("seed %d, step %d: the replicas differ", seed, step)
			}
		}
		for counts := range maps.Values(w.want) {
			for why, n := range counts {
				seen[why] += n
			}
		}
	}
	if slices.Min(seen[:]) < 100 {
		t.Errorf("the model has only lost %v", seen)
	}
}

func (s *sweeper) publishOne() {
	s.raw(AppendMessage(AppendPublish(nil, Origin{1, 1}, 1), "s.0.0", nil, nil))
}

// countedKeys is a store that counts the keys that are written.
type countedKeys struct {
	stream.Store
	written int
}

func (c *countedKeys) Set(key, value []byte) {
	c.written++
	c.Store.Set(key, value)
}

func TestALossOfManyConsumersWritesOneKey(t *testing.T) {
	const consumers, messages = 2000, 100
	s := newSweeper(t, api.StreamConfig{MaxMsgs: messages}, messages)
	for i := range consumers {
		name := fmt.Sprint("c", i)
		s.apply(Origin{1, 1}, &ConsumerCreate{Losses: true, Config: api.ConsumerConfig{
			Name: name, Durable: name, FilterSubjects: []string{"s.*.*", "s." + name}, DeliverPolicy: api.DeliverByStartSequence, OptStartSeq: uint64(1 + i%messages),
		}})
	}
	keys := &countedKeys{Store: s.store}
	s.m.store.Store = keys
	for range messages {
		s.publishOne()
	}
	if keys.written != messages {
		t.Errorf("%d deletions have written %d keys", messages, keys.written)
	}
	s.restart()
	for i := range consumers {
		if n := s.m.Consumer(fmt.Sprint("c", i)).Losses()[consumer.ByLimit].N; n != uint64(messages-i%messages) {
			t.Fatalf("consumer %d has lost %d", i, n)
		}
	}
}

func TestDeletionOvertakesADelivery(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{MaxMsgs: 3}, 3)
	c := s.apply(Origin{1, 1}, &ConsumerCreate{Losses: true, Config: api.ConsumerConfig{Name: "c", Durable: "c", AckPolicy: api.AckExplicit}}).Replies[0].Consumer
	for range 3 {
		s.publishOne()
	}
	for _, step := range []struct {
		record         func(*consumer.Ops)
		limit, unacked uint64
	}{
		{func(o *consumer.Ops) { o.Deliver(1, 1, []uint64{1, 2}); o.Ack(1) }, 1, 1},
		{func(o *consumer.Ops) { o.Exceeded(2) }, 1, 1},
		{func(o *consumer.Ops) { o.Deliver(1, 3, []uint64{4}); o.Ack(4, 4) }, 1, 1},
		{func(o *consumer.Ops) { o.Ack(2) }, 1, 0},
	} {
		var ops consumer.Ops
		step.record(&ops)
		s.raw(deltaOf(c, &ops))
		if l := c.Losses(); l[consumer.ByLimit].N != step.limit || l[consumer.Unacked].N != step.unacked || l[consumer.Exceeded].N != 0 {
			t.Fatalf("after delta %d: %v", c.Ticket, l)
		}
	}
}

func TestBacklogOfAnInactiveConsumerIsCountedInSteps(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{Retention: api.InterestRetention}, 0)
	for name, filter := range map[string]string{"idle": "s.0.*", "other": "s.1.*"} {
		s.apply(Origin{1, 1}, &ConsumerCreate{Losses: true, Config: api.ConsumerConfig{Name: name, Durable: name, FilterSubject: filter}})
	}
	for range 350 {
		s.publishOne()
	}
	s.apply(Origin{1, 1}, &ConsumerDelete{Name: "idle", Epoch: 1})
	for s.m.NextExpiry() == stream.Now {
		s.restart()
		s.apply(Origin{1, 1}, &Expire{Time: 2})
	}
	if u := s.m.Unclaimed(); u.Dropped.N != 350 || u.Missing != "idle" {
		t.Errorf("%+v", u)
	}
}

func TestOperatorSaysThatAnInactiveConsumerMaySkip(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{Retention: api.InterestRetention}, 0)
	s.apply(Origin{1, 1}, &ConsumerCreate{Losses: true, Config: api.ConsumerConfig{Name: "idle", Durable: "idle"}})
	s.apply(Origin{1, 1}, &ConsumerAlarms{Name: "idle", Changes: map[string]string{consumer.MaySkipOption: "true"}})
	s.publishOne()
	s.apply(Origin{1, 1}, &ConsumerDelete{Name: "idle", Epoch: 1})
	if u := s.m.Unclaimed(); s.m.Consumer("idle") != nil || u.Dropped.N != 0 || u.Missing != "" {
		t.Errorf("%+v", u)
	}
}

// The entries of release 0.4.0 must have the same effect as they have there.
func TestOlderLogsCountNoLosses(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{MaxMsgs: 1, Retention: api.WorkQueueRetention}, 3)
	create := &ConsumerCreate{Options: true, Jobs: true, Config: api.ConsumerConfig{
		Name: "c", Durable: "c", AckPolicy: api.AckExplicit, Metadata: map[string]string{consumer.MaxWaitOption: "1m"},
	}}
	if s.apply(Origin{1, 1}, create).Replies[0].Err == nil {
		t.Fatal("the option is known")
	}
	create.Config.Metadata = nil
	c := s.apply(Origin{1, 1}, create).Replies[0].Consumer
	s.publishOne()
	var ops consumer.Ops
	ops.Deliver(1, 1, []uint64{4})
	ops.Term(4)
	s.raw(deltaOf(c, &ops))
	if c.Losses() != (consumer.Losses{}) || s.m.Unclaimed().Dropped.N > 0 {
		t.Fatalf("%v, %v", c.Losses(), s.m.Unclaimed())
	}
	s.apply(Origin{1, 1}, &Raise{Level: LossesLevel})
	s.publishOne()
	s.publishOne()
	if l := c.Losses(); l[consumer.ByLimit].N != 1 {
		t.Errorf("after the upgrade: %v", l)
	}
}

// BenchmarkPublishAtTheLimit deletes a message with each publish, which all consumers lose.
func BenchmarkPublishAtTheLimit(b *testing.B) {
	for _, consumers := range []int{1, 100_000} {
		for _, counted := range []bool{false, true} {
			b.Run(fmt.Sprintf("consumers=%d/counted=%t", consumers, counted), func(b *testing.B) {
				s := newSweeper(b, api.StreamConfig{MaxMsgs: 10}, 10)
				for i := range consumers {
					s.apply(Origin{1, 1}, &ConsumerCreate{Losses: counted, Config: api.ConsumerConfig{Name: fmt.Sprint("c", i)}})
				}
				s.publishOne()
				for b.Loop() {
					s.publishOne()
				}
			})
		}
	}
}
