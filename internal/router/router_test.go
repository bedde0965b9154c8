package router

import (
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"testing"

	"weir/internal/auth/account"
	"weir/internal/base"
)

// fakeClient records the messages that it receives.
type fakeClient struct {
	got     []string
	flushes int
	closed  bool
	plain   bool // the client has not asked for "no responders" answers
	mark    Mark
}

func (c *fakeClient) Receive(s *Sub, b *Batch, m *Msg) bool {
	if c.closed {
		return false
	}
	c.got = append(c.got, fmt.Sprintf("%s:%s:%s", s.SID, m.Subject, m.Payload))
	if b != nil {
		b.Touch(&c.mark, c)
	}
	return true
}
func (c *fakeClient) Ended(*Sub)              {}
func (c *fakeClient) Flush() <-chan struct{}  { c.flushes++; return nil }
func (c *fakeClient) WantsNoResponders() bool { return !c.plain }
func (c *fakeClient) Describe() *ClientInfo   { return &ClientInfo{Name: "fake"} }

type fakeRoute struct {
	node base.NodeID
	got  []string
	// reply and queues are those of the last message.
	reply  string
	queues []string
}

func (f *fakeRoute) Info() *PeerInfo        { return &PeerInfo{Kind: KindRoute, Node: f.node} }
func (f *fakeRoute) Flush() <-chan struct{} { return nil }
func (f *fakeRoute) DeliverToGroups(acc string, _ *Batch, m *Msg, queues []string, attempt int) {
	f.got = append(f.got, fmt.Sprintf("%s %s only %v, attempt %d", acc, m.Subject, queues, attempt))
}
func (f *fakeRoute) Return(acc string, m *Msg, queues []string, attempt int) {
	f.got = append(f.got, fmt.Sprintf("%s %s back %v, attempt %d", acc, m.Subject, queues, attempt))
}
func (f *fakeRoute) DeliverFromLeaf(cluster, acc string, _ *Batch, m *Msg, queues []string) {
	f.got = append(f.got, fmt.Sprintf("%s %s %v of cluster %s", acc, m.Subject, queues, cluster))
	f.queues = slices.Clone(queues)
}
func (f *fakeRoute) Deliver(acc string, b *Batch, m *Msg, queues []string) {
	f.reply, f.queues = string(m.Reply), slices.Clone(queues)
	f.got = append(f.got, fmt.Sprintf("%s %s %v", acc, m.Subject, slices.Sorted(slices.Values(queues))))
}

type interestLog []string

func (l *interestLog) Interest(i Interest) {
	*l = append(*l, fmt.Sprintf("%s/%s/%s=%d", i.Account, i.Subject, i.Queue, i.Count))
}

func msg(subj string) *Msg { return &Msg{Subject: []byte(subj), Payload: []byte("x")} }

func mustSubscribe(t *testing.T, r *Router, acc *account.Account, c Client, subj, queue, sid string) *Sub {
	t.Helper()
	s, err := r.SubscribeClient(acc, c, ClientSub{Subject: subj, Queue: queue, SID: sid})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func expect(t *testing.T, what string, got, want []string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Fatalf("%s: got %q, want %q", what, got, want)
	}
}

func TestPlainQueueAndAccounts(t *testing.T) {
	r := New(1)
	a, b := account.New("A"), account.New("B")
	var one, two, other fakeClient
	mustSubscribe(t, r, a, &one, "foo.*", "", "1")
	mustSubscribe(t, r, a, &one, "foo.bar", "q", "2")
	mustSubscribe(t, r, a, &two, "foo.>", "q", "3")
	mustSubscribe(t, r, b, &other, ">", "", "4")
	for range 20 {
		if n := r.Publish(a, Internal, msg("foo.bar")); n != 2 {
			t.Fatalf("delivered to %d", n)
		}
	}
	if len(two.got) == 0 || len(one.got) == 20 || len(one.got)+len(two.got) != 40 {
		t.Fatalf("queue group was not shared: %d and %d", len(one.got), len(two.got))
	}
	if len(other.got) != 0 {
		t.Fatalf("other account got %q", other.got)
	}
	if one.flushes != len(one.got) {
		t.Fatalf("%d flushes without a batch, %d messages", one.flushes, len(one.got))
	}
	two.closed = true
	two.got = nil
	for range 20 {
		r.Publish(a, Internal, msg("foo.bar"))
	}
	expect(t, "closed member", two.got, nil)
}

func TestNoEchoAndBatch(t *testing.T) {
	r := New(1)
	a := account.New("A")
	var one, two fakeClient
	mustSubscribe(t, r, a, &one, "s", "", "1")
	mustSubscribe(t, r, a, &two, "s", "", "2")
	var b Batch
	from := FromClient(&one, true, &b)
	for range 3 {
		if n := r.Publish(a, from, msg("s")); n != 1 {
			t.Fatalf("delivered to %d", n)
		}
	}
	if two.flushes != 0 {
		t.Fatal("flushed before the batch ended")
	}
	b.Flush()
	b.Flush()
	if two.flushes != 1 || len(two.got) != 3 || len(one.got) != 0 {
		t.Fatalf("flushes %d, got %q and own %q", two.flushes, two.got, one.got)
	}
	if n := r.Publish(a, FromClient(&one, false, &b), msg("s")); n != 2 {
		t.Fatalf("with echo delivered to %d", n)
	}
}

func TestLimit(t *testing.T) {
	r := New(1)
	a := account.New("A")
	var one fakeClient
	s := mustSubscribe(t, r, a, &one, "s", "", "1")
	r.Publish(a, Internal, msg("s"))
	if r.SetLimit(s, 3) {
		t.Fatal("ended too early")
	}
	for range 5 {
		r.Publish(a, Internal, msg("s"))
	}
	if len(one.got) != 3 || !s.Closed() || r.HasInterest(a, "s") {
		t.Fatalf("got %d messages, closed %v", len(one.got), s.Closed())
	}
	s = mustSubscribe(t, r, a, &one, "s", "", "2")
	r.Publish(a, Internal, msg("s"))
	if !r.SetLimit(s, 1) {
		t.Fatal("limit already reached, but the subscription stays")
	}
}

func TestInternalAndLocal(t *testing.T) {
	r := New(1)
	a := account.New("A")
	var got []string
	record := func(s *Sub, from Source, m *Msg) {
		name := "-"
		if from.Client() != nil {
			name = from.Client().Name
		}
		got = append(got, fmt.Sprintf("%s %s %s", s.Subject, from.Kind(), name))
	}
	if _, err := r.Subscribe(a, "api.>", "", record, SubOptions{Local: true}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Subscribe(a, "*.x", "", record, SubOptions{}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.Subscribe(a, "a..b", "", record, SubOptions{}); err == nil {
		t.Fatal("invalid subject accepted")
	}
	r.Publish(a, FromClient(&fakeClient{}, false, nil), msg("api.x"))
	r.Inbound(&fakeRoute{}, nil).Deliver([]byte("A"), msg("api.x"), nil)
	slices.Sort(got)
	expect(t, "handlers", got, []string{"*.x Client fake", "*.x Router -", "api.> Client fake"})
}

func TestPeers(t *testing.T) {
	r := New(1)
	a := account.New("A")
	p1, p2 := &fakeRoute{node: 1}, &fakeRoute{node: 2}
	r.PeerInterest(p1, Interest{"A", "foo.*", "", 1, false})
	r.PeerInterest(p1, Interest{"A", "foo.bar", "", 1, false})
	r.PeerInterest(p1, Interest{"A", "foo.bar", "q", 1, false})
	r.PeerInterest(p2, Interest{"A", "foo.bar", "q", 9, false})
	r.PeerInterest(p2, Interest{"A", "foo.bar", "w", 1, false})
	var c fakeClient
	w := mustSubscribe(t, r, a, &c, "foo.bar", "local", "1")

	r.Publish(a, Internal, msg("foo.baz"))
	expect(t, "p1 plain", p1.got, []string{"A foo.baz []"})
	expect(t, "p2 plain", p2.got, nil)

	p1.got = nil
	for range 100 {
		r.Publish(a, Internal, msg("foo.bar"))
	}
	if len(p1.got) != 100 || len(c.got) != 100 {
		t.Fatalf("plain interest of p1 served %d times, local queue %d", len(p1.got), len(c.got))
	}
	if n := len(p2.got); n != 100 || slices.ContainsFunc(p2.got, func(s string) bool { return s != "A foo.bar [q w]" && s != "A foo.bar [w]" }) {
		t.Fatalf("p2 got %d of 100: %q", n, p2.got[:1])
	}
	r.Unsubscribe(w)
	r.PeerInterest(p2, Interest{"A", "foo.bar", "q", 0, false})
	p1.got, p2.got = nil, nil
	r.Publish(a, Internal, msg("foo.bar"))
	expect(t, "p1", p1.got, []string{"A foo.bar [q]"})
	expect(t, "p2", p2.got, []string{"A foo.bar [w]"})

	r.PeerGone(p1)
	r.PeerGone(p2)
	if r.HasInterest(a, "foo.bar") || r.Publish(a, Internal, msg("foo.bar")) != 0 {
		t.Fatal("interest left")
	}
}

func TestInbound(t *testing.T) {
	r := New(1)
	a := account.New("A")
	p := &fakeRoute{node: 1}
	r.PeerInterest(p, Interest{"A", ">", "", 1, false})
	var c fakeClient
	mustSubscribe(t, r, a, &c, "foo", "", "1")
	mustSubscribe(t, r, a, &c, "foo", "q", "2")
	mustSubscribe(t, r, a, &c, "foo", "w", "3")
	in := r.Inbound(p, nil)
	in.Deliver([]byte("A"), msg("foo"), nil)
	in.Deliver([]byte("A"), msg("foo"), []string{"w"})
	expect(t, "from route", c.got, []string{"1:foo:x", "1:foo:x", "3:foo:x"})
	expect(t, "forwarded again", p.got, nil)
}

func TestInterestListener(t *testing.T) {
	r := New(1)
	a := account.New("A")
	var c fakeClient
	s1 := mustSubscribe(t, r, a, &c, "foo", "", "1")
	mustSubscribe(t, r, a, &c, "bar", "q", "2")
	s3 := mustSubscribe(t, r, a, &c, "bar", "q", "3")
	var seen []string
	r.SetInterestWatcher(func(acc, subj string) { seen = append(seen, acc+"/"+subj) })
	var log interestLog
	r.AddInterestListener(Audience{Kind: KindRoute}, &log)
	slices.Sort(log)
	expect(t, "replay", log, []string{"A/bar/q=2", "A/foo/=1"})
	log = nil
	s4 := mustSubscribe(t, r, a, &c, "foo", "", "4")
	if _, err := r.Subscribe(a, "local", "", func(*Sub, Source, *Msg) {}, SubOptions{Local: true}); err != nil {
		t.Fatal(err)
	}
	r.Unsubscribe(s1)
	r.Unsubscribe(s1)
	r.Unsubscribe(s3)
	r.Unsubscribe(s4)
	expect(t, "changes", log, []string{"A/bar/q=1", "A/foo/=0"})
	p := &fakeRoute{node: 1}
	r.PeerInterest(p, Interest{"A", "baz", "", 1, false})
	if !r.IsSubscribed(a, "baz") || r.IsSubscribed(a, "foo") {
		t.Error("the peer's subscription is not the one that is known")
	}
	r.PeerGone(p)
	expect(t, "watched", seen, []string{"A/foo", "A/baz", "A/baz"})
	n := 0
	r.Subscriptions(func(acc string, s *Sub) bool { n++; return acc == "A" })
	if n != 2 {
		t.Fatalf("%d subscriptions", n)
	}
}

func TestPublishDoesNotAllocate(t *testing.T) {
	r := New(1)
	a := account.New("A")
	nop := &nopClient{}
	mustSubscribe(t, r, a, nop, "foo.*", "", "1")
	mustSubscribe(t, r, a, nop, "foo.>", "q", "2")
	mustSubscribe(t, r, a, nop, "foo.>", "q", "3")
	r.PeerInterest(&nopRoute{}, Interest{"A", "foo.*", "w", 1, false})
	var b Batch
	from := FromClient(nop, false, &b)
	m := msg("foo.bar")
	if n := testing.AllocsPerRun(1000, func() { r.Publish(a, from, m); b.Flush() }); n != 0 {
		t.Fatalf("%v allocations", n)
	}
}

type nopClient struct{ mark Mark }

func (c *nopClient) Receive(s *Sub, b *Batch, m *Msg) bool { b.Touch(&c.mark, c); return true }
func (c *nopClient) Ended(*Sub)                            {}
func (c *nopClient) Flush() <-chan struct{}                { return nil }
func (c *nopClient) Describe() *ClientInfo                 { return nil }
func (c *nopClient) WantsNoResponders() bool               { return false }

type nopRoute struct {
	fakeRoute
	n int
}

func (c *nopRoute) Deliver(string, *Batch, *Msg, []string) { c.n++ }
func (c *nopRoute) Flush() <-chan struct{}                 { return nil }

func BenchmarkPublish(b *testing.B) {
	r := New(1)
	a := account.New("A")
	nop := &nopClient{}
	if _, err := r.SubscribeClient(a, nop, ClientSub{Subject: "foo.*", SID: "1"}); err != nil {
		b.Fatal(err)
	}
	var batch Batch
	from := FromClient(nop, false, &batch)
	m := msg("foo.bar")
	b.ReportAllocs()
	for b.Loop() {
		r.Publish(a, from, m)
	}
}

// Several peers forward messages at a time.
func BenchmarkInbound(b *testing.B) {
	r := New(1)
	for i := range 2 {
		a := account.New(fmt.Sprint("A", i))
		if _, err := r.SubscribeClient(a, &nopClient{}, ClientSub{Subject: "foo.*", SID: "1"}); err != nil {
			b.Fatal(err)
		}
	}
	b.ReportAllocs()
	b.RunParallel(func(pb *testing.PB) {
		in, acc, m := r.Inbound(new(nopRoute), new(Batch)), []byte("A1"), msg("foo.bar")
		for pb.Next() {
			in.Deliver(acc, m, nil)
		}
	})
}

// TestHasListener checks that a wildcard subscription does not count as a listener: a push consumer
// must not mistake it for its own client, which may be offline. A stream's subscription does count,
// because a consumer may deliver to a stream.
func TestHasListener(t *testing.T) {
	acc := account.New("A")
	for _, c := range []struct {
		subject, queue string // of the only subscription
		plain, grouped bool   // whether a has a listener, without a group and in group g
	}{
		{"*", "", false, false},
		{">", "g", false, false},
		{"a", "h", false, false},
		{"a", "g", false, true},
		{"a", "", true, false},
		{"a", LeaderGroup + "1", true, false},
		{"a", LinkedLeaderGroup + "C.1", true, false},
		{">", LeaderGroup + "1", false, false},
	} {
		here, there := New(1), New(2)
		if _, err := here.Subscribe(acc, c.subject, c.queue, func(*Sub, Source, *Msg) {}, SubOptions{}); err != nil {
			t.Fatal(err)
		}
		there.PeerInterest(&fakeRoute{node: 1}, Interest{"A", c.subject, c.queue, 1, false})
		for _, r := range []*Router{here, there} {
			if plain, grouped := r.HasListener(acc, "a", ""), r.HasListener(acc, "a", "g"); plain != c.plain || grouped != c.grouped {
				t.Errorf("with %q %q: listened to %v, in the group %v", c.subject, c.queue, plain, grouped)
			}
		}
	}
}

// fullRoute does not keep up.
type fullRoute struct{ fakeRoute }

func (f *fullRoute) Flush() <-chan struct{} { return make(chan struct{}) }

func TestCongested(t *testing.T) {
	r, a := New(1), account.New("A")
	r.PeerInterest(&fakeRoute{node: 1}, Interest{"A", "quick.*", "", 1, false})
	r.PeerInterest(&fullRoute{}, Interest{"A", "slow.*", "", 1, false})
	r.PeerInterest(&fullRoute{}, Interest{"A", "queue.*", "q", 1, false})
	for literal, want := range map[string]bool{"quick.x": false, "slow.x": true, "queue.x": true, "other": false} {
		if r.Congested(a, []byte(literal), 0, nil) != want {
			t.Errorf("%s: want %v", literal, want)
		}
	}
}

// TestManyAccounts subscribes in each of many accounts. The memory allocated per account must not
// grow with the number of accounts.
func TestManyAccounts(t *testing.T) {
	r := New(1)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range 4000 {
		acc := account.New(strconv.Itoa(i))
		if _, err := r.Subscribe(acc, "s", "", func(*Sub, Source, *Msg) {}, SubOptions{}); err != nil {
			t.Fatal(err)
		}
		if r.Publish(acc, Internal, msg("s")) != 1 {
			t.Fatalf("account %d does not get its message", i)
		}
	}
	runtime.ReadMemStats(&after)
	if mib := (after.TotalAlloc - before.TotalAlloc) >> 20; mib > 100 {
		t.Errorf("%d MiB were allocated", mib)
	}
}
