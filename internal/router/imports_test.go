package router

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/datadriven"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/protocol/wire"
)

// handClock stands still until it is moved.
type handClock struct {
	base.Clock
	now    time.Time
	timers []*handTimer
}

type handTimer struct {
	base.Timer
	at   time.Time
	fire func()
}

func (t *handTimer) Stop() bool {
	pending := t.fire != nil
	t.fire = nil
	return pending
}

func (c *handClock) AfterFunc(d time.Duration, f func()) base.Timer {
	t := &handTimer{at: c.now.Add(d), fire: f}
	c.timers = append(c.timers, t)
	return t
}

func (c *handClock) move(by time.Duration) {
	c.now = c.now.Add(by)
	for _, t := range c.timers {
		if fire := t.fire; fire != nil && !t.at.After(c.now) {
			t.fire = nil
			fire()
		}
	}
}

func (c *handClock) Now() time.Time { return c.now }

// across is a router whose accounts import from each other.
type across struct {
	t        *testing.T
	clock    *handClock
	accounts *account.Registry
	router   *Router
	peer     *fakeRoute
	interest interestLog
	subs     map[string]*Sub
	out      []string
	names    map[string]string // maps the transcript's short names to reply subjects
}

func newAcross(t *testing.T, text string) *across {
	t.Helper()
	cfg, err := config.Parse(text, "")
	if err != nil {
		t.Fatal(err)
	}
	registry, err := account.NewRegistry(cfg)
	if err != nil {
		t.Fatal(err)
	}
	x := &across{
		t: t, clock: &handClock{now: time.Unix(1e9, 0)}, accounts: registry, router: New(1), peer: &fakeRoute{node: 7},
		subs: map[string]*Sub{}, names: map[string]string{},
	}
	err = x.router.ServeImports(registry.Accounts(), ImportEnv{
		Clock:    x.clock,
		Describe: func(c *ClientInfo) []byte { return fmt.Appendf(nil, "%s,%s,%s", c.Account, c.Service, c.Name) },
		Tail:     func([]byte) []byte { return nil },
		Many:     func(subject, _ []byte) bool { return strings.HasPrefix(string(subject), "pull.") },
	})
	if err != nil {
		t.Fatal(err)
	}
	err = x.router.ServeLatency(LatencyEnv{
		Clock: x.clock, System: registry.System(), RTT: func(Peer) time.Duration { return 3 * time.Millisecond },
		Describe: func(c *ClientInfo) []byte {
			return fmt.Appendf(nil, `{"acc":%q,"name":%q,"rtt":%d}`, c.Account, c.Name, c.RTT)
		},
		Send: func(acc *account.Account, subject string, l *ServiceLatency) {
			x.out = append(x.out, fmt.Sprintf("latency %s/%s: %d %s, %s asked %s, service %v, system %v, total %v", acc, subject,
				l.Status, l.Description, l.Requestor, []byte(l.Responder), l.Service, l.System, l.Total))
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	x.router.AddInterestListener(Audience{Kind: KindRoute}, &x.interest)
	x.interest = nil
	return x
}

// namedClient is a client of an account that records the messages that it receives.
type namedClient struct {
	fakeClient
	x       *across
	account string
}

func (c *namedClient) Receive(s *Sub, _ *Batch, m *Msg) bool {
	line := fmt.Sprintf("%s/%s: %s", c.account, s.SID, m.Subject)
	if len(m.To) > 0 {
		line += " to " + string(m.To)
	}
	if len(m.Reply) > 0 {
		line += " reply " + string(m.Reply)
	}
	if from, ok := wire.GetHeader(m.Header, RequestInfoHeader); ok {
		line += " from " + string(from)
	}
	c.x.out = append(c.x.out, c.x.hide(line))
	return true
}

func (c *namedClient) Describe() *ClientInfo {
	return &ClientInfo{ID: 1, Account: c.account, Name: "client", RTT: time.Millisecond}
}

var replyName = regexp.MustCompile(`_R_\.[0-9a-z]+\.[0-9a-z*]+(\.[0-9a-z]+)?(\.L)?`)

// hide replaces reply subjects with short names such as R1. The prefix of R1 that all pulls into
// the same inbox share becomes (R1).
func (x *across) hide(line string) string {
	return replyName.ReplaceAllStringFunc(line, func(name string) string {
		for short, known := range x.names {
			if known == name {
				return short
			}
			if strings.HasPrefix(known, name+".") {
				return "(" + short + ")"
			}
		}
		short := fmt.Sprintf("R%d", len(x.names)+1)
		x.names[short] = name
		return short
	})
}

// show returns the reply subject for a short name of the transcript, and any other subject
// unchanged.
func (x *across) show(subj string) string {
	if name, ok := x.names[subj]; ok {
		return name
	}
	return subj
}

func (x *across) run(d *datadriven.TestData) string {
	var acc, subj, queue, sid, reply, to, header, payload string
	for key, at := range map[string]*string{
		"account": &acc, "subject": &subj, "queue": &queue, "sid": &sid, "reply": &reply, "to": &to, "header": &header, "payload": &payload,
	} {
		d.MaybeScanArgs(x.t, key, at)
	}
	a := x.accounts.Account(acc)
	switch d.Cmd {
	case "sub":
		x.subs[acc+"/"+sid] = mustSubscribe(x.t, x.router, a, &namedClient{x: x, account: acc}, subj, queue, sid)
	case "unsub":
		x.router.Unsubscribe(x.subs[acc+"/"+sid])
	case "remote":
		x.router.PeerInterest(x.peer, Interest{acc, subj, queue, 1, false})
	case "pub", "route":
		m := &Msg{Subject: []byte(x.show(subj)), Reply: []byte(reply), To: []byte(x.show(to)), Payload: []byte(payload)}
		if header != "" {
			m.Header = wire.HeaderBlock("Key", header)
		}
		if d.Cmd == "route" {
			x.router.Inbound(x.peer, nil).Deliver([]byte(acc), m, nil)
			break
		}
		from := FromClient(&namedClient{x: x, account: acc}, false, nil)
		if x.router.Publish(a, from, m) == 0 {
			x.out = append(x.out, "nobody")
		}
	case "wait":
		var by time.Duration
		text := ""
		d.ScanArgs(x.t, "for", &text)
		by, err := time.ParseDuration(text)
		if err != nil {
			x.t.Fatal(err)
		}
		x.clock.move(by)
	case "replies":
		return fmt.Sprintf("%d\n", len(x.router.importing.replies.byName))
	default:
		x.t.Fatalf("unknown command %q", d.Cmd)
	}
	for _, line := range x.interest {
		x.out = append(x.out, x.hide("interest "+line))
	}
	for _, line := range x.peer.got {
		x.out = append(x.out, x.hide("peer "+line))
	}
	lines := x.out
	x.out, x.interest, x.peer.got = nil, nil, nil
	if len(lines) == 0 {
		return ""
	}
	return strings.Join(lines, "\n") + "\n"
}

// TestImports runs the files of testdata/imports. The command config loads a configuration. The
// others are sub, unsub and pub by a client, route by a peer, remote interest, wait, and replies,
// which prints how many answers are awaited. The output lists the deliveries to clients, the
// changes of interest, and the messages sent to the peer.
func TestImports(t *testing.T) {
	datadriven.Walk(t, "testdata/imports", func(t *testing.T, path string) {
		var x *across
		datadriven.RunTest(t, path, func(t *testing.T, d *datadriven.TestData) string {
			if d.Cmd == "config" {
				x = newAcross(t, d.Input)
				return ""
			}
			return x.run(d)
		})
	})
}

// deafClient accepts all messages and discards them.
type deafClient struct{ fakeClient }

func (c *deafClient) Receive(*Sub, *Batch, *Msg) bool { return true }

// TestRepliesAreBounded checks that beyond maxReplies the pending replies that expire first are
// dropped.
func TestRepliesAreBounded(t *testing.T) {
	x := newAcross(t, `accounts {
		A { exports: [{service: s}, {service: long, threshold: "1h"}] }
		B { imports: [{service: {account: A, subject: s}}, {service: {account: A, subject: long}}] }
	}`)
	a, b := x.accounts.Account("A"), x.accounts.Account("B")
	mustSubscribe(t, x.router, a, &deafClient{}, ">", "", "1")
	ask := func(subj string) { x.router.Publish(b, Internal, &Msg{Subject: []byte(subj), Reply: []byte("inbox")}) }
	ask("long")
	kept := x.router.importing.replies.ending[0].name
	for range maxReplies + 10 {
		ask("s")
	}
	p := &x.router.importing.replies
	if len(p.byName) != maxReplies || len(p.ending) != maxReplies || p.byName[kept] == nil {
		t.Fatalf("%d replies are kept, %d in order, the long one: %v", len(p.byName), len(p.ending), p.byName[kept] != nil)
	}
	x.clock.now = x.clock.now.Add(2 * time.Hour)
	ask("s")
	if len(p.byName) != 1 {
		t.Fatalf("%d replies are kept after their time", len(p.byName))
	}
}

// farNode is a route that passes the messages that it receives to another router.
type farNode struct {
	fakeRoute
	router *Router
}

func (f *farNode) Deliver(acc string, _ *Batch, m *Msg, queues []string) {
	f.router.Inbound(&fakeRoute{node: 1}, nil).Deliver([]byte(acc), m, queues)
}

// TestAnswersAreNotTracedInOtherAccounts checks that an answer to another account's request is not
// traced. Trace documents are published in the message's account, where the responder may not
// publish.
func TestAnswersAreNotTracedInOtherAccounts(t *testing.T) {
	x := newAcross(t, `accounts {
		A { exports: [{service: s}] }
		B { imports: [{service: {account: A, subject: s}}] }
	}`)
	a, b := x.accounts.Account("A"), x.accounts.Account("B")
	far := &farNode{router: New(2)}
	var traced []string
	far.router.ServeTraces(TraceEnv{
		Clock: x.clock, Peer: func(Peer) (uint64, string) { return 1, "" },
		Send: func(account, dest string, _ *TraceDocument) { traced = append(traced, account+" "+dest) },
	})
	x.router.PeerInterest(far, Interest{"B", "inbox", "", 1, false})
	_, err := x.router.Subscribe(a, "s", "", func(_ *Sub, _ Source, m *Msg) {
		x.router.Publish(a, Internal, &Msg{Subject: m.Reply, Header: wire.HeaderBlock(traceDestHeader, "secret")})
	}, SubOptions{})
	if err != nil {
		t.Fatal(err)
	}
	x.router.Publish(b, Internal, &Msg{Subject: []byte("s"), Reply: []byte("inbox")})
	if len(traced) > 0 {
		t.Errorf("traced to %q", traced)
	}
}

// TestReplySubjectsCanNotBeForeseen checks that a service cannot derive the reply subjects of other
// requests from the reply subject of one request.
func TestReplySubjectsCanNotBeForeseen(t *testing.T) {
	x := newAcross(t, `accounts {
		A { exports: [{service: "s.*"}] }
		B { imports: [{service: {account: A, subject: "s.*"}}] }
	}`)
	a, b := x.accounts.Account("A"), x.accounts.Account("B")
	mustSubscribe(t, x.router, b, &deafClient{}, "inbox", "", "1")
	var replies []string
	_, err := x.router.Subscribe(a, "s.*", "", func(_ *Sub, _ Source, m *Msg) { replies = append(replies, string(m.Reply)) }, SubOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for _, subj := range []string{"s.mine", "s.other"} {
		x.router.Publish(b, Internal, &Msg{Subject: []byte(subj), Reply: []byte("inbox")})
	}
	at := strings.LastIndexByte(replies[0], '.') + 1
	known, err := strconv.ParseUint(replies[0][at:], 36, 64)
	if err != nil {
		t.Fatal(err)
	}
	var random base.Random
	random.Seed(stateBehind(known))
	if guess := replies[0][:at] + strconv.FormatUint(random.Uint64(), 36); guess == replies[1] {
		t.Errorf("the second of %q follows from the first", replies)
	}
}

// stateBehind returns the state of a base.Random that has just drawn z, by inverting each step of
// its output function.
func stateBehind(z uint64) uint64 {
	unshift := func(z uint64, by uint) uint64 {
		for x := z >> by; x != 0; x >>= by {
			z ^= x
		}
		return z
	}
	z = unshift(z, 31) * 0x319642b2d24d8ec3
	z = unshift(z, 27) * 0x96de1b173f119089
	return unshift(z, 30)
}

func TestStreamImportDoesNotAllocate(t *testing.T) {
	x := newAcross(t, `accounts {
		A { exports: [{stream: "foo.>"}] }
		B { imports: [{stream: {account: A, subject: "foo.>"}}] }
	}`)
	mustSubscribe(t, x.router, x.accounts.Account("B"), &nopClient{}, "foo.*", "", "1")
	var b Batch
	a, from, m, received := x.accounts.Account("A"), FromClient(&nopClient{}, false, &b), msg("foo.bar"), 0
	n := testing.AllocsPerRun(1000, func() {
		received += x.router.Publish(a, from, m)
		b.Flush()
	})
	if n != 0 || received < 1000 {
		t.Fatalf("%v allocations for each of %d messages", n, received)
	}
}
