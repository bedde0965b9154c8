package groupstate

import (
	"fmt"
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
	"weir/internal/state/stream/storetest"
)

// sweeper applies commands of several proposers to a stream, as the replica self.
type sweeper struct {
	t     testing.TB
	store *storetest.Store
	m     *Machine
	index uint64
}

func newSweeper(t testing.TB, cfg api.StreamConfig, msgs int) *sweeper {
	s := &sweeper{t: t, store: storetest.New()}
	s.restart()
	cfg.Name, cfg.Subjects = "S", []string{"s.>"}
	checked, refused := stream.Check(cfg, stream.Limits{}, false)
	if refused != nil {
		t.Fatal(refused)
	}
	s.apply(Origin{1, 1}, &Init{Config: checked, Created: 1})
	cmd := AppendPublish(nil, Origin{1, 10}, 1)
	for i := range msgs {
		cmd = AppendMessage(cmd, fmt.Sprintf("s.%d.%d", i%2, i/2%700), nil, []byte("x"))
	}
	s.raw(cmd)
	return s
}

// restart reloads the machine from its store.
func (s *sweeper) restart() {
	m, err := New(s.store, 1)
	if err != nil {
		s.t.Fatal(err)
	}
	m.stream.StepMost = 100
	s.m = m
}

func (s *sweeper) apply(o Origin, c Command) *Effects { return s.raw(Append(nil, o, c)) }

func (s *sweeper) raw(cmd []byte) *Effects {
	s.t.Helper()
	s.index++
	out := &Effects{}
	before := s.store.State().Msgs
	if err := s.m.Apply(s.index, cmd, out); err != nil {
		s.t.Fatal(err)
	}
	if after := s.store.State().Msgs; after+100 < before && after > 1 {
		s.t.Fatalf("an entry took out %d messages", before-after)
	}
	return out
}

// TestPurgeInSteps purges more messages than one entry may remove. Other entries and a reload come
// between the steps, and the answer has the total count.
func TestPurgeInSteps(t *testing.T) {
	for _, p := range []struct {
		name string
		purge
		want uint64
	}{
		{"by subject", purge{Filter: "s.0.>"}, 1000},
		{"by subject below", purge{Filter: "s.0.*", Below: 1001}, 500},
		{"by subject but for some", purge{Filter: "s.1.*", Keep: 300}, 700},
		{"below", purge{Below: 1500}, 1499},
		{"but for some", purge{Keep: 50}, 1950},
	} {
		t.Run(p.name, func(t *testing.T) {
			s := newSweeper(t, api.StreamConfig{}, 2000)
			out := s.apply(Origin{1, 7000}, &Purge{Filter: p.Filter, Below: p.Below, Keep: p.Keep, UpTo: 2000})
			if len(out.Replies) > 0 || fmt.Sprint(out.Unfinished) != "[7000]" || s.m.NextExpiry() != stream.Now {
				t.Fatalf("after the first entry: replies %v, unfinished %v, next %d", out.Replies, out.Unfinished, s.m.NextExpiry())
			}
			s.restart()
			s.raw(AppendMessage(AppendPublish(nil, Origin{2, 5}, 2), "s.0.7", nil, nil))
			for len(out.Replies) == 0 {
				out = s.apply(Origin{Proposer: 2}, &Expire{Time: 5})
			}
			if r := out.Replies[0]; r.Request != 7000 || r.Purged != p.want || r.Err != nil || len(out.Unfinished) > 0 {
				t.Errorf("answer %+v, unfinished %v, want %d purged", r, out.Unfinished, p.want)
			}
			st := s.store.State()
			if st.Msgs != 2001-p.want || st.LastSeq != 2001 || s.m.NextExpiry() == stream.Now {
				t.Errorf("left %+v, next %d", st, s.m.NextExpiry())
			}
		})
	}
}

type purge struct {
	Filter      string
	Below, Keep uint64
}

// TestPurgesTakeTurns runs several purges at the same time. A purge that another replica proposed
// is not answered by this replica.
func TestPurgesTakeTurns(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{}, 2000)
	s.apply(Origin{1, 7000}, &Purge{Filter: "s.0.>"})
	s.apply(Origin{2, 7001}, &Purge{Filter: "s.1.>"})
	s.apply(Origin{1, 7002}, &Purge{Filter: "s.*.1"})
	var replies []Reply
	for s.m.NextExpiry() == stream.Now {
		replies = append(replies, s.apply(Origin{}, &Expire{Time: 5}).Replies...)
	}
	if len(replies) != 1 || replies[0].Request != 7000 || s.store.State().Msgs != 0 {
		t.Errorf("replies %+v, %+v left", replies, s.store.State())
	}
	for i := range 70 {
		s.raw(AppendPublish(nil, Origin{1, 20}, 3))
		out := s.apply(Origin{1, uint64(8000 + i)}, &Purge{Filter: "s.0.>"})
		if len(out.Replies) != 1 || out.Replies[0].Err != nil {
			t.Fatalf("purge of nothing: %+v", out)
		}
	}
}

// TestRollupInSteps checks that a rollup message replaces more messages than one entry may remove.
func TestRollupInSteps(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{AllowRollup: true}, 0)
	for _, rollup := range []string{"sub", "all"} {
		cmd := AppendPublish(nil, Origin{1, 10}, 1)
		for range 1500 {
			cmd = AppendMessage(cmd, "s.x", nil, []byte("x"))
		}
		s.raw(cmd)
		hdr := []byte("NATS/1.0\r\nNats-Rollup: " + rollup + "\r\n\r\n")
		for range 3 {
			s.raw(AppendMessage(AppendPublish(nil, Origin{1, 10}, 1), "s.x", hdr, []byte(rollup)))
		}
		for s.m.NextExpiry() == stream.Now {
			s.apply(Origin{}, &Expire{Time: 5})
		}
		if st := s.store.State(); st.Msgs != 1 || st.FirstSeq != st.LastSeq {
			t.Errorf("after a rollup of %s: %+v", rollup, st)
		}
	}
}

// TestReleaseInSteps deletes a consumer that kept very many messages in the stream. The following
// entries remove the messages that no other consumer needs, also after a reload of the machine.
func TestReleaseInSteps(t *testing.T) {
	consumer := func(name, filter string) *ConsumerCreate {
		return &ConsumerCreate{Config: api.ConsumerConfig{Durable: name, Name: name, FilterSubject: filter, AckPolicy: api.AckExplicit}, Time: 1}
	}
	s := newSweeper(t, api.StreamConfig{Retention: api.InterestRetention}, 0)
	for _, c := range []*ConsumerCreate{consumer("all", "s.>"), consumer("some", "s.0.>"), consumer("few", "s.1.7")} {
		if out := s.apply(Origin{1, 2}, c); len(out.Replies) != 1 || out.Replies[0].Err != nil {
			t.Fatalf("%+v", out.Replies)
		}
	}
	cmd := AppendPublish(nil, Origin{1, 10}, 1)
	for i := range 2000 {
		cmd = AppendMessage(cmd, fmt.Sprintf("s.%d.%d", i%2, i/2%700), nil, []byte("x"))
	}
	s.raw(cmd)
	s.apply(Origin{1, 3}, &ConsumerDelete{Name: "all"})
	if st := s.store.State(); st.Msgs < 1900 || s.m.NextExpiry() != stream.Now {
		t.Fatalf("after the first entry: %+v, next %d", st, s.m.NextExpiry())
	}
	hash := s.m.Hash()
	s.restart()
	if s.m.Hash() != hash {
		t.Fatal("loaded anew, the machine has another hash")
	}
	s.raw(AppendMessage(AppendPublish(nil, Origin{2, 5}, 2), "s.0.7", nil, nil))
	s.apply(Origin{1, 4}, &ConsumerDelete{Name: "few"})
	for s.m.NextExpiry() == stream.Now {
		s.apply(Origin{}, &Expire{Time: 5})
	}
	if st := s.store.State(); st.Msgs != 1001 || st.LastSeq != 2001 {
		t.Fatalf("left %+v", st)
	}
	s.apply(Origin{1, 6}, &ConsumerDelete{Name: "some"})
	if st := s.store.State(); st.Msgs != 0 || s.m.NextExpiry() == stream.Now {
		t.Fatalf("without consumers %+v are left, next %d", st, s.m.NextExpiry())
	}
	s.restart()
	if s.m.NextExpiry() == stream.Now {
		t.Fatal("something is left of the release")
	}
}

// TestAckAllInSteps acknowledges very many messages at once. The following entries remove the
// messages that no other consumer needs, also after a reload of the machine.
func TestAckAllInSteps(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{Retention: api.InterestRetention}, 0)
	for _, c := range []api.ConsumerConfig{
		{Durable: "all", FilterSubject: "s.>", AckPolicy: api.AckAll, MaxAckPending: -1},
		{Durable: "half", FilterSubject: "s.0.>", AckPolicy: api.AckExplicit},
	} {
		s.apply(Origin{}, &ConsumerCreate{Time: 1, Runner: 1, Config: c})
	}
	cmd := AppendPublish(nil, Origin{1, 10}, 1)
	seqs := make([]uint64, 2000)
	for i := range seqs {
		cmd, seqs[i] = AppendMessage(cmd, fmt.Sprintf("s.%d.x", i%2), nil, []byte("x")), uint64(i+1)
	}
	s.raw(cmd)
	c := s.m.Consumer("all")
	var ops consumer.Ops
	ops.Deliver(1, 1, seqs)
	ops.AckAll(1990)
	s.apply(Origin{}, &Deltas{Time: 2, List: []Delta{{Consumer: c.ID, Epoch: c.Epoch, Ticket: 1, Ops: ops.Bytes()}}})
	hash := s.m.Hash()
	s.restart()
	if s.m.Hash() != hash || s.m.Consumer("all").NumAckPending() != 10 {
		t.Fatal("loaded anew, the machine is another one")
	}
	for s.m.NextExpiry() == stream.Now {
		s.apply(Origin{}, &Expire{Time: 5})
	}
	if n := s.store.State().Msgs; n != 1000+5 {
		t.Errorf("%d messages are left", n)
	}
}

// TestRetentionChangeInSteps releases more messages than one entry may remove. The release begins
// with the change to interest retention, covers a consumer that is deleted meanwhile, survives a
// restart, and stops with the change back to limits retention.
func TestRetentionChangeInSteps(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{}, 2000)
	for _, name := range []string{"0", "1", "none"} {
		s.apply(Origin{}, &ConsumerCreate{Time: 1, Runner: 1, Config: api.ConsumerConfig{
			Name: name, Durable: name, AckPolicy: api.AckExplicit, FilterSubject: "s." + name + ".>",
		}})
	}
	retain := func(r api.Retention) {
		cfg := *s.m.Stream().Config()
		cfg.Retention = r
		s.apply(Origin{}, &Update{Time: 2, Config: cfg})
	}
	sweep := func() {
		for s.m.NextExpiry() == stream.Now {
			s.apply(Origin{}, &Expire{Time: 5})
		}
	}
	want := func(msgs uint64) {
		t.Helper()
		if n := s.store.State().Msgs; n != msgs {
			t.Errorf("%d messages, want %d", n, msgs)
		}
	}
	retain(api.InterestRetention)
	s.apply(Origin{}, &Expire{Time: 5})
	s.apply(Origin{}, &ConsumerDelete{Name: "1"})
	s.restart()
	s.raw(AppendMessage(AppendPublish(nil, Origin{2, 5}, 2), "s.0.7", nil, nil))
	if s.m.NextExpiry() != stream.Now {
		t.Error("nothing is left to do after the first entries")
	}
	sweep()
	want(1001)
	s.apply(Origin{}, &ConsumerDelete{Name: "0"})
	s.apply(Origin{}, &Expire{Time: 5})
	left := s.store.State().Msgs
	retain(api.LimitsRetention)
	sweep()
	want(left)
	if left == 0 || left > 1001-100 {
		t.Errorf("%d messages were left", left)
	}
}

// TestWorkQueueHasOneReader checks that a sourcing consumer, which does not count as a reader of a
// work queue, cannot be updated into a second reader.
func TestWorkQueueHasOneReader(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{Retention: api.WorkQueueRetention}, 0)
	for i, c := range []struct {
		name     string
		sourcing bool
		refused  bool
	}{{"a", false, false}, {"b", true, false}, {"b", false, true}, {"a", false, false}} {
		out := s.apply(Origin{1, 2}, &ConsumerCreate{Time: 1, Runner: 1, Config: api.ConsumerConfig{
			Durable: c.name, AckPolicy: api.AckExplicit, Sourcing: c.sourcing, Description: fmt.Sprint(i)}})
		if err := out.Replies[0].Err; (err != nil) != c.refused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// TestLimitPerSubjectInSteps lowers max_msgs_per_subject while a subject has more messages than one
// entry may remove, and publishes to the subject before they are all removed.
func TestLimitPerSubjectInSteps(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{}, 0)
	publish := func(n int) {
		cmd := AppendPublish(nil, Origin{1, 10}, 1)
		for range n {
			cmd = AppendMessage(cmd, "s.x", nil, []byte("x"))
		}
		s.raw(cmd)
	}
	publish(1000)
	cfg := *s.m.Stream().Config()
	cfg.MaxMsgsPer = 1
	s.apply(Origin{}, &Update{Time: 2, Config: cfg})
	publish(1)
	publish(1)
	for s.m.NextExpiry() == stream.Now {
		s.apply(Origin{}, &Expire{Time: 5})
	}
	if n := s.store.State().Msgs; n != 1 {
		t.Errorf("%d messages of a subject that may have one", n)
	}
}

// TestLoweredLimitKeepsCopies lowers max_msgs_per_subject while messages are pending at a consumer
// that turns removed messages into dead letters. The copies for the dead letters must survive
// reloads of the machine between the steps.
func TestLoweredLimitKeepsCopies(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{}, 2000)
	s.apply(Origin{}, &ConsumerCreate{Time: 1, Runner: 1, Options: true, Config: api.ConsumerConfig{
		Durable: "c", AckPolicy: api.AckExplicit, Metadata: map[string]string{consumer.DeadLetterOption: "letters", "weir.dead_letter_expired": "true"},
	}})
	c := s.m.Consumer("c")
	var ops consumer.Ops
	ops.Deliver(1, 1, []uint64{1, 2, 3, 1999, 2000})
	s.apply(Origin{}, &Deltas{Time: 2, List: []Delta{{Consumer: c.ID, Epoch: c.Epoch, Ticket: 1, Ops: ops.Bytes()}}})
	cfg := *s.m.Stream().Config()
	cfg.MaxMsgsPer = 1
	s.apply(Origin{}, &Update{Time: 2, Config: cfg})
	for s.m.NextExpiry() == stream.Now {
		hash := s.m.Hash()
		s.restart()
		if s.m.Hash() != hash {
			t.Fatal("loaded anew, the machine is another one")
		}
		s.apply(Origin{}, &Expire{Time: 5})
	}
	c = s.m.Consumer("c")
	for _, seq := range c.Dead() {
		if m, ok, err := s.m.CopyFor(c, seq); !ok || err != nil || string(m.Data) != "x" {
			t.Errorf("copy of message %d: %v, %v", seq, ok, err)
		}
	}
	if got := fmt.Sprint(c.Dead()); got != "[1 2 3]" || c.NumAckPending() != 5 {
		t.Errorf("letters for %s, %d pending", got, c.NumAckPending())
	}
}

// An expiry concerns only the consumers whose filters match the expired messages.
func TestExpiryConcernsMatchingConsumers(t *testing.T) {
	s := newSweeper(t, api.StreamConfig{MaxAge: time.Hour}, 1) // one message, on s.0.0
	for name, filter := range map[string]string{"matches": "s.0.*", "other": "s.1.*", "another": "s.2.*"} {
		s.apply(Origin{}, &ConsumerCreate{Time: 1, Config: api.ConsumerConfig{Durable: name, Name: name, FilterSubject: filter, AckPolicy: api.AckExplicit}})
	}
	if out := s.apply(Origin{}, &Expire{Time: 5}); out.Trimmed || len(out.Affected) > 0 {
		t.Errorf("nothing has expired: trimmed %v, %d consumers are affected", out.Trimmed, len(out.Affected))
	}
	out := s.apply(Origin{}, &Expire{Time: int64(2 * time.Hour)})
	if s.store.State().Msgs != 0 || out.Trimmed || len(out.Affected) != 1 || out.Affected[0].Name != "matches" {
		t.Errorf("%d messages are left: trimmed %v, %d consumers are affected", s.store.State().Msgs, out.Trimmed, len(out.Affected))
	}
}
