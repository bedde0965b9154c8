package consumer

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"weir/internal/protocol/api"
)

// keyedStream models a stream of messages with keys, and records how far a consumer has processed
// each message.
type keyedStream struct {
	t    *testing.T
	rnd  *rand.Rand
	keys []Key // keys[i] is the key of message i+1, and may be NoKey
	done map[uint64]bool
	held map[uint64]bool // delivered, and not done
	gone uint64          // messages up to here were purged
}

func (s *keyedStream) key(seq uint64) Key { return s.keys[seq-1] }

// next returns the first message with the key in the range from from to last, or 0 if there is
// none.
func (s *keyedStream) next(key Key, from, last uint64) uint64 {
	for seq := max(from, s.gone+1); seq <= last; seq++ {
		if s.key(seq) == key {
			return seq
		}
	}
	return 0
}

func (s *keyedStream) busy(key Key) bool {
	for seq := range s.held {
		if key != NoKey && s.key(seq) == key {
			return true
		}
	}
	return false
}

// TestOrderAgainstModel checks that a runner that knows only the replicated state delivers the
// messages of each key in order, while deltas are lost, messages are purged, and the consumer is
// reloaded.
func TestOrderAgainstModel(t *testing.T) {
	for seed := range uint64(60) {
		s := &keyedStream{t: t, rnd: rand.New(rand.NewPCG(seed, 1)), done: map[uint64]bool{}, held: map[uint64]bool{}}
		store := keys{}
		c := New(9, api.ConsumerConfig{Name: "c", AckPolicy: api.AckExplicit, Metadata: map[string]string{"weir.order_by": "subject"}}, 1, 1, NewSpans())
		options, refused := ParseOptions(c.Config)
		if refused != nil {
			t.Fatal(refused)
		}
		c.SetOptions(options)
		c.SaveConfig(store)
		c.SetRunner(3)
		for range 400 {
			s.step(c)
			s.check(seed, c)
			if s.rnd.IntN(10) == 0 {
				c = reload(t, c, store)
			}
		}
		c.Erase(store)
		if len(store) != 0 {
			t.Fatalf("seed %d: %d keys are left", seed, len(store))
		}
	}
}

func (s *keyedStream) step(c *Consumer) {
	var ops Ops
	after := func() {}
	switch s.rnd.IntN(12) {
	case 0, 1:
		for range 1 + s.rnd.IntN(6) {
			s.keys = append(s.keys, Key(s.rnd.IntN(6)))
		}
		return
	case 2, 3, 4:
		after = s.readOn(c, &ops)
	case 5, 6, 7:
		after = s.deliverWaiting(c, &ops)
	case 8, 9, 10:
		held := slices.Sorted(maps.Keys(s.held))
		if len(held) == 0 {
			return
		}
		seq := held[s.rnd.IntN(len(held))]
		ops.Ack(seq)
		after = func() { s.done[seq] = true; delete(s.held, seq) }
	case 11:
		if s.rnd.IntN(5) == 0 {
			s.purge(c)
		}
		return
	}
	if s.rnd.IntN(5) == 0 {
		return // the delta was lost with its runner
	}
	s.apply(c, &ops)
	after()
}

// readOn delivers the next message after the consumer's position, or skips it if its key is busy or
// waiting.
func (s *keyedStream) readOn(c *Consumer, ops *Ops) (after func()) {
	seq := max(c.Position(), s.gone) + 1
	if seq > uint64(len(s.keys)) {
		return func() {}
	}
	key := s.key(seq)
	w, waits := c.order.get(key)
	if !waits && !s.busy(key) {
		ops.DeliverByKey(7, c.Delivered.Consumer+1, []Keyed{{seq, key}})
		return func() { s.held[seq] = true }
	}
	if !waits {
		w = WaitingKey{Key: key, First: seq}
	}
	w.Count++
	ops.KeyWaits(w)
	ops.Skip(seq)
	return func() {}
}

// deliverWaiting delivers the next message of a key that was skipped earlier and has no pending
// message.
func (s *keyedStream) deliverWaiting(c *Consumer, ops *Ops) (after func()) {
	for _, key := range slices.Sorted(maps.Keys(c.order.places)) {
		w, _ := c.order.get(key)
		seq := s.next(key, w.First, c.Position())
		if s.busy(key) || s.rnd.IntN(2) == 0 {
			continue
		}
		ops.DeliverByKey(7, c.Delivered.Consumer+1, []Keyed{{seq, key}})
		w.First, w.Count = s.next(key, seq+1, c.Position()), w.Count-1
		if w.First == 0 {
			w.Count = 0
		}
		ops.KeyWaits(w)
		return func() { s.held[seq] = true }
	}
	return func() {}
}

func (s *keyedStream) purge(c *Consumer) {
	s.gone = max(s.gone, s.rnd.Uint64N(uint64(len(s.keys))+1))
	c.Purged(s.gone + 1)
	var ops Ops
	for w := range c.order.all() {
		key := w.Key
		if s.next(key, w.First, c.Position()) == 0 {
			ops.KeyWaits(WaitingKey{Key: key}) // as a runner would do
		}
	}
	s.apply(c, &ops)
}

func (s *keyedStream) apply(c *Consumer, ops *Ops) {
	if verdict, err := c.Apply(5, c.Epoch, c.Ticket+1, ops.Bytes(), released(func(uint64) {})); err != nil || verdict != Applied {
		s.t.Fatalf("%v, %v", verdict, err)
	}
}

func (s *keyedStream) check(seed uint64, c *Consumer) {
	s.t.Helper()
	floor := c.Delivered.Stream
	for i, key := range s.keys {
		seq := uint64(i + 1)
		open := seq > s.gone && !s.done[seq] && !s.held[seq]
		if waits := c.MayWait(seq) && c.Waits(seq, key) && seq > s.gone || seq > c.Position(); waits != open && seq > s.gone {
			s.t.Fatalf("seed %d: message %d of key %d is still to be delivered: %t, wanted %t", seed, seq, key, waits, open)
		}
		if p, ok := c.PendingOf(seq); ok != s.held[seq] || ok && p.Key != key {
			s.t.Fatalf("seed %d: message %d of key %d is pending: %t %+v", seed, seq, key, ok, p)
		}
		if open || s.held[seq] {
			floor = min(floor, seq-1)
		}
	}
	if c.AckFloor.Stream > floor {
		s.t.Fatalf("seed %d: ack floor %v, wanted at most %d", seed, c.AckFloor, floor)
	}
	if len(s.held) == 0 && c.order.len() == 0 && c.AckFloor != c.Delivered {
		s.t.Fatalf("seed %d: ack floor %v, delivered %v", seed, c.AckFloor, c.Delivered)
	}
	if most := len(s.held) + 6; c.order.len() > most {
		s.t.Fatalf("seed %d: %d keys wait", seed, c.order.len())
	}
}

// TestOptions checks that the error for an invalid option in the metadata names the problem.
func TestOptions(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{"team", "x", ""},
		{"weir.order_by", "subject", ""},
		{"weir.order_by", "subject:2,1", ""},
		{"weir.order_by", "header:Customer", ""},
		{"weir.order_by", "subject:0", `weir.order_by: "subject:0": tokens are numbers from 1 to 255; want subject, subject:2, subject:2,4 or header:NAME`},
		{"weir.order_by", "header:", `weir.order_by: "header:": no header has this name; want subject, subject:2, subject:2,4 or header:NAME`},
		{"weir.order_by", "key", `weir.order_by: "key": want subject, subject:2, subject:2,4 or header:NAME`},
		{"weir.orderby", "subject", "unknown option in metadata: weir.orderby"},
	} {
		_, refused := ParseOptions(&api.ConsumerConfig{AckPolicy: api.AckExplicit, Metadata: map[string]string{c.key: c.value}})
		got := ""
		if refused != nil {
			got = refused.Description
		}
		if got != c.want {
			t.Errorf("%s=%s: %q, wanted %q", c.key, c.value, got, c.want)
		}
	}
	for fault, cfg := range map[string]api.ConsumerConfig{
		"order with ack_policy all":    {AckPolicy: api.AckAll, Metadata: map[string]string{"weir.order_by": "subject"}},
		"dead letters without a limit": {AckPolicy: api.AckExplicit, MaxAckPending: -1, Metadata: map[string]string{DeadLetterOption: "letters"}},
	} {
		if _, refused := ParseOptions(&cfg); refused == nil {
			t.Errorf("%s: accepted", fault)
		}
	}
}

// TestKeys checks which key each setting of order_by extracts from a message.
func TestKeys(t *testing.T) {
	header := []byte("NATS/1.0\r\nCustomer: ann\r\n\r\n")
	for _, c := range []struct{ by, subject, want string }{
		{"subject", "orders.ann.new", "orders.ann.new"},
		{"subject:2", "orders.ann.new", "ann"},
		{"subject:3,2", "orders.ann.new", "ann.new"},
		{"subject:4", "orders.ann.new", ""},
		{"subject:2,4", "orders.ann.new", ""},
		{"header:Customer", "orders", "ann"},
		{"header:customer", "orders", ""},
	} {
		by, fault := ParseKeyBy(c.by)
		if fault != "" {
			t.Fatal(fault)
		}
		if got := by.Text(c.subject, header); got != c.want || ((&Options{OrderBy: by}).KeyOf(c.subject, header) == NoKey) != (c.want == "") {
			t.Errorf("%s of %s: %q, wanted %q", c.by, c.subject, got, c.want)
		}
	}
	// Keys are stored, so their hashes must never change.
	by, _ := ParseKeyBy("subject")
	if got := (&Options{OrderBy: by}).KeyOf("orders.ann", nil); got != 0x371f9959 {
		t.Errorf("key is %#x", got)
	}
	wide := Options{Jobs: Jobs{FairBy: KeyBy{subject: true, tokens: []int{1}}, PriorityBy: KeyBy{header: "Customer"}, Classes: []string{"bob", "ann"}}}
	if got := wide.KeyOf("orders.a", header); got != 0xb1ee264300f64602 { // FNV-1a of "a" is af63dc4c8601ec8c
		t.Errorf("wide key is %#x", got)
	}
}
