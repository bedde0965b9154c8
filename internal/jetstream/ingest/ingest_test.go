package ingest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/wire"
	"weir/internal/raft/rafthost"
	"weir/internal/router"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// bench is the Ingest of a leader, with a fake replica that the test controls.
type bench struct {
	*testing.T
	*Ingest
	node *Node
	rt   *router.Router
	acc  *account.Account

	cfg       api.StreamConfig
	lead      rafthost.LeaderInfo
	refuse    error // the error for proposals; nil accepts them
	spacing   time.Duration
	proposed  int
	reserved  int
	abandoned []string
	lastSeq   uint64
	held      func(Hold, stream.Published) // answers the last Hold
}

func newBench(t *testing.T, change func(*api.StreamConfig)) *bench {
	t.Helper()
	cfg, err := config.Parse("", "test", func(*config.Config) {})
	if err != nil {
		t.Fatal(err)
	}
	accounts, err := account.NewRegistry(cfg)
	if err != nil {
		t.Fatal(err)
	}
	b := &bench{T: t, rt: router.New(1), acc: accounts.Global(), lead: rafthost.LeaderInfo{Self: true, Ready: true, Leader: 1, LeaderNode: 1, Term: 1}}
	b.cfg = api.StreamConfig{Name: "S", Subjects: []string{"S.>"}, MaxMsgSize: -1}
	if change != nil {
		change(&b.cfg)
	}
	b.node = NewNode(Config{
		Self: 1, Accounts: accounts, Router: b.rt, Clock: base.SystemClock, Logger: base.NopLogger{},
		Peers: func() []base.NodeID { return nil }, Linked: func(base.NodeID) bool { return true },
	})
	b.Ingest = New(b.node, Target{Account: b.acc, Stream: "S", Group: 7, Replica: 1}, b, 1)
	if err := b.Start(); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *bench) AppliedConfig() api.StreamConfig { return b.cfg }
func (b *bench) NoAck() bool                     { return b.cfg.NoAck }
func (b *bench) Leader() *rafthost.LeaderInfo    { return &b.lead }
func (b *bench) Former() base.NodeID             { return 0 }
func (b *bench) Reserve(bytes int)               { b.reserved += bytes }
func (b *bench) ProposeSoon()                    {}
func (b *bench) Spacing() time.Duration          { return b.spacing }
func (b *bench) TendSoon()                       {}

func (b *bench) HasMessageID([]byte, string) bool { return false }

func (b *bench) CheckStorage(int, []byte, int) *apierr.Error { return nil }

func (b *bench) Propose([]byte) (uint64, error) {
	if b.refuse == nil {
		b.proposed++
	}
	return b.lead.Term, b.refuse
}

func (b *bench) PurgeReplaced(p groupstate.Published, then func(*groupstate.Published, *router.Batch)) {
	p.Replaces = nil
	then(&p, nil)
}

func (b *bench) Hold(_ *ackpublish.Publish, _ time.Duration, done func(Hold, stream.Published)) {
	b.held = done
}

func (b *bench) BatchAbandoned(id, reason string) { b.abandoned = append(b.abandoned, id+" "+reason) }

// publish publishes to the stream and returns the answers that the publisher receives immediately.
func (b *bench) publish(m *router.Msg) (answers []string) {
	b.Helper()
	if len(m.Reply) == 0 {
		m.Reply = []byte("answers")
	}
	sub, err := b.rt.Subscribe(b.acc, string(m.Reply), "", func(_ *router.Sub, _ router.Source, a *router.Msg) {
		answers = append(answers, string(a.Payload))
	}, router.SubOptions{})
	if err != nil {
		b.Fatal(err)
	}
	defer b.rt.Unsubscribe(sub)
	b.rt.Publish(b.acc, router.Requesting, m)
	return answers
}

// commit applies all commands in flight, and the commands proposed after them, until no message
// waits.
func (b *bench) commit() {
	b.Helper()
	for b.ProposeGathered(); b.isUnderWayLocked(); b.ProposeGathered() {
		x := append(slices.Clone(b.inflight.list), b.urgent.list...)[0]
		var results []groupstate.Published
		for i := range x.replies {
			b.lastSeq++
			results = append(results, groupstate.Published{Request: x.first + uint64(i), Published: stream.Published{Seq: b.lastSeq, Stored: true}})
		}
		b.Answer(results)
	}
	if b.bytes != 0 || b.messages != 0 || b.reserved != 0 || b.open != nil || len(b.full) > 0 {
		b.Errorf("%d bytes of %d messages wait for ever, %d are reserved", b.bytes, b.messages, b.reserved)
	}
}

func message(size int) *router.Msg {
	return &router.Msg{Subject: []byte("S.x"), Payload: make([]byte, size)}
}

// The backlog of messages that wait to be proposed is bounded, and its counters return to zero.
func TestBacklogIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		for _, tt := range []struct {
			limits           BacklogLimits
			messages, atMost int // messages and bytes in the backlog at the end
		}{
			// A client puts an object of 100 MiB at once.
			{BacklogLimits{}, 200, 128 << 20},
			{BacklogLimits{Bytes: 32 << 20}, 131, 32 << 20}, // 31 large and 100 small messages
			{BacklogLimits{Bytes: 1 << 20}, 1, 1<<20 + 100}, // a lone message may exceed the limit
			{BacklogLimits{Messages: 40}, 40, 32 << 20},
			{BacklogLimits{OfAll: 8 << 20}, 107, 8 << 20},
		} {
			if testing.Short() && tt.atMost > 1<<20+100 {
				continue // the race detector is slow with this many bytes
			}
			b.node.SetLimits(BatchLimits{}, tt.limits)
			refused := 0
			for range 100 {
				refused += len(b.publish(message(1 << 20)))
				refused += len(b.publish(message(5)))
			}
			if b.messages != tt.messages || b.bytes > tt.atMost || refused != 200-tt.messages {
				t.Errorf("%+v: %d messages and %d bytes wait, %d were refused", tt.limits, b.messages, b.bytes, refused)
			}
			b.commit()
		}
	})
}

// A client that publishes faster than the stream can store is slowed down long before any message
// is refused.
func TestFastPublisherWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, limits := range map[int]BacklogLimits{33: {}, 11: {OfAll: 80 << 20}} {
			b := newBench(t, nil)
			b.node.SetLimits(BatchLimits{}, limits)
			var out router.Batch
			var calm <-chan struct{}
			published := 0
			for ; calm == nil && published < 100; published++ {
				b.rt.Publish(b.acc, router.Internal.InBatch(&out), message(1<<20))
				calm = out.Flush().Stream
			}
			if published < want-1 || published > want+1 {
				t.Fatalf("%+v: slowed down after %d MiB", limits, published)
			}
			b.commit()
			<-calm
			if out.Flush().Stream != nil {
				t.Errorf("%+v: slowed down while nothing waits", limits)
			}
		}
	})
}

// A publisher's reply subject may belong to the same stream. A refusal is then itself a publish to
// that stream.
func TestRefusalIntoTheSameStream(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		m := message(5)
		m.Reply = []byte("S.answers")
		b.publish(m)
		b.refuse = rafthost.ErrOverloaded
		b.ProposeGathered()
		if b.messages != 1 || !strings.Contains(string(b.open.cmd), "10167") {
			t.Errorf("%d messages wait: %q", b.messages, b.open.cmd)
		}
		b.refuse = nil
		b.commit()
	})
}

// On a far line, further commands follow at a distance in time, and their number has a bound.
func TestCommandsAreSpacedOnAFarLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		b.round, b.spacing = time.Second, 10*time.Millisecond
		for _, want := range []int{maxInflight + 9, maxInflight + 19, base.MaxOverlaps} {
			for range 1000 {
				b.publish(message(5))
				b.ProposeGathered()
				time.Sleep(100 * time.Microsecond)
			}
			if got := len(b.inflight.list); got != want {
				t.Errorf("%d commands are under way, want %d", got, want)
			}
		}
	})
}

// Small messages wait for the command in flight and then share the next command. Large messages do
// not wait, and neither do small messages when commands take long to commit.
func TestLittleSharesTheNextCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, test := range []struct {
			round          time.Duration
			size, inflight int
		}{
			{time.Millisecond, 5, 1},
			{time.Millisecond, sharedBytes, maxInflight},
			{time.Minute, 5, maxInflight},
		} {
			b := newBench(t, nil)
			b.round = test.round
			for range 2 * maxInflight {
				b.publish(message(test.size))
				b.ProposeGathered()
			}
			if len(b.inflight.list) != test.inflight {
				t.Errorf("%d commands are under way, want %d: %+v", len(b.inflight.list), test.inflight, test)
			}
			b.commit()
			if b.lastSeq != 2*maxInflight {
				t.Errorf("%d messages are stored: %+v", b.lastSeq, test)
			}
		}
	})
}

// While the other streams of the node have much in flight, a stream has one large command in
// flight, and its publishers are slowed down early. Small messages do not wait.
func TestStreamsShareTheirBounds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for size, inflight := range map[int]int{5: maxInflight, sharedBytes: 1, MaxCommandBytes: 1} {
			b := newBench(t, nil)
			b.round = time.Minute
			b.node.inflight.Add(maxInflightOfAll)
			b.node.waiting.Add(crowdedOfAll)
			for range 2 * maxInflight {
				b.publish(message(size))
				b.ProposeGathered()
			}
			if got, slowed := len(b.inflight.list), b.Flush() != nil; got != inflight || !slowed {
				t.Errorf("messages of %d bytes: %d commands are in flight, want %d; slowed down: %v", size, got, inflight, slowed)
			}
			b.commit()
			if b.lastSeq != 2*maxInflight || b.node.inflight.Load() != maxInflightOfAll {
				t.Errorf("messages of %d bytes: %d are stored, %d bytes are in flight", size, b.lastSeq, b.node.inflight.Load())
			}
		}
	})
}

// Commands that were in flight when the leadership was lost, and that are in no log, are proposed
// again before newer messages. This also holds for a leader that is reelected immediately.
func TestLostProposalsAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		b.round = time.Minute
		for range maxInflight {
			b.publish(message(5))
			b.ProposeGathered()
		}
		first := b.inflight.list[0].replies
		b.LeadershipLost()
		b.publish(message(6))
		b.lead.Term, b.lead.FormerTerm = b.lead.Term+1, b.lead.Term
		if err := b.Start(); err != nil {
			t.Fatal(err)
		}
		b.TermBegan(b.lead.Term)
		b.proposed = 0
		if len(b.inflight.list) != 0 || len(b.full) != maxInflight || !slices.Equal(b.full[0].replies, first) {
			t.Fatalf("%d are under way, %d wait", len(b.inflight.list), len(b.full))
		}
		b.commit()
		if b.proposed != maxInflight+1 || b.lastSeq != maxInflight+1 {
			t.Errorf("%d commands, %d messages", b.proposed, b.lastSeq)
		}
	})
}

// TestForwardedBatchDoesNotWait reelects a replica that was about to forward an open atomic batch.
// The batch stays open, and its messages do not count as waiting to be stored.
func TestForwardedBatchDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(c *api.StreamConfig) { c.AllowAtomic = true })
		b.mu.Lock()
		b.role = relaying
		b.queueLocked(&batch{staged: true, id: "x", count: 1, cmd: make([]byte, 100), size: 100})
		b.role = leading
		b.mu.Unlock()
		b.commit()
		if b.staged["x"] == nil {
			t.Error("the batch is not open")
		}
	})
}

// When an Ingest stops, publishers get an error for their unstored messages, unless the server is
// about to close their connections.
func TestStopTellsPublishers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, silent := range []bool{false, true} {
			b := newBench(t, nil)
			told := 0
			if _, err := b.rt.Subscribe(b.acc, "waits", "", func(*router.Sub, router.Source, *router.Msg) { told++ }, router.SubOptions{}); err != nil {
				t.Fatal(err)
			}
			m := message(5)
			m.Reply = []byte("waits")
			b.rt.Publish(b.acc, router.Internal, m) // proposed
			b.ProposeGathered()
			b.rt.Publish(b.acc, router.Internal, m) // not proposed yet
			if silent {
				b.StopReplies()
			}
			b.Stop()
			b.GiveUp()
			if want := map[bool]int{false: 2}[silent]; told != want {
				t.Errorf("silent %v: %d publishers were told", silent, told)
			}
		}
	})
}

// The bytes that a node stages for atomic batches are bounded, even if each batch has only one
// message.
func TestStagedBytesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, func(c *api.StreamConfig) { c.AllowAtomic = true })
		begin := func(id string) string {
			m := message(1000)
			m.Header = fmt.Appendf(nil, "NATS/1.0\r\n%s: %s\r\n%s: 1\r\n\r\n", headerBatchID, id, headerBatchSeq)
			return strings.Join(b.publish(m), "\n")
		}
		if got := begin("one"); got != "" {
			t.Fatalf("a batch begins with %s", got)
		}
		b.batches.bytes.add(maxStagedBytes, 0)
		if got := begin("two"); !strings.Contains(got, "10167") || !slices.Equal(b.abandoned, []string{"two large"}) {
			t.Errorf("beyond the bound a batch begins with %q; abandoned are %q", got, b.abandoned)
		}
		if n := b.node.OpenBatches(); n != 1 {
			t.Errorf("%d batches are open", n)
		}
		b.batches.bytes.remove(maxStagedBytes)
		if got := begin("two"); got != "" {
			t.Errorf("when there is room again a batch begins with %s", got)
		}
	})
}

// The Weir-Ack headers of a publish count toward the bytes that wait.
func TestAcksAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		m := message(10)
		for range 100 {
			m.Header = wire.AppendHeader(m.Header, router.AckHeader, "$JS.ACK.S.c.1.1.1.1.0")
		}
		if answers := b.publish(m); len(answers) > 0 || b.lineBytes < len(m.Header) {
			t.Errorf("answers %q, %d bytes wait of %d", answers, b.lineBytes, len(m.Header))
		}
	})
}

// TestStalledResult publishes a result whose consumer does not answer the request for a hold. Later
// messages of the same connection wait, up to a bound, and other connections do not wait. When the
// result is refused, the waiting messages are stored.
func TestStalledResult(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		from := func(sender uint32, size int) *router.Msg {
			m := message(size)
			m.Sender = sender
			return m
		}
		stalled := from(1, 1)
		stalled.Header = wire.AppendHeader(nil, router.AckHeader, "$JS.ACK.S.c.1.1.1.1.0")
		b.publish(stalled)
		b.publish(from(1, 2))
		if answers := b.publish(from(1, maxLineBytes)); len(answers) != 1 || !strings.Contains(answers[0], "10167") {
			t.Errorf("beyond the bound: %q", answers)
		}
		b.publish(from(2, 3))
		b.publish(from(0, 4))
		b.ProposeGathered()
		if n := len(b.inflight.list); n != 1 || len(b.inflight.list[0].replies) != 2 {
			t.Errorf("%d commands are under way", n)
		}
		b.held(nil, stream.Published{Err: apierr.WeirAckTimeout})
		b.commit()
		if b.lastSeq != 3 || len(b.lines) != 0 {
			t.Errorf("%d messages are stored, %d lines are left", b.lastSeq, len(b.lines))
		}
	})
}
