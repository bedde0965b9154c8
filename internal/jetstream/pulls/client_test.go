package pulls

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

const next = "$JS.API.CONSUMER.MSG.NEXT.S.C"

// world is a leaf node with one client. Its log has the statuses that the client receives.
type world struct {
	*Tracker
	t    *testing.T
	acc  *account.Account
	hub  *hub
	conn *connection

	logMu sync.Mutex
	log   []string
}

type hub struct {
	mu    sync.Mutex
	pulls []string
}

func (*hub) Flush() <-chan struct{} { return nil }
func (*hub) Info() *router.PeerInfo { return &router.PeerInfo{Kind: router.KindHub} }
func (h *hub) Deliver(_ string, _ *router.Batch, m *router.Msg, _ []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pulls = append(h.pulls, string(m.Payload))
}

type connection struct {
	w     *world
	info  router.ClientInfo
	sub   *router.Sub
	pulls Client
}

func (*connection) Flush() <-chan struct{}         { return nil }
func (*connection) Ended(*router.Sub)              {}
func (*connection) WantsNoResponders() bool        { return true }
func (*connection) MayPull(*router.Msg) bool       { return true }
func (c *connection) Describe() *router.ClientInfo { return &c.info }
func (c *connection) Account() *account.Account    { return c.w.acc }
func (c *connection) Pulls() *Client               { return &c.pulls }

func (c *connection) Receive(sub *router.Sub, _ *router.Batch, m *router.Msg) bool {
	if !c.pulls.Intercept(sub, m) && len(m.Reply) == 0 {
		c.SendStatus(sub, string(m.Subject), m.Header)
	}
	return true
}

func (c *connection) SendStatus(_ *router.Sub, reply string, status []byte) {
	code, _, _ := wire.Status(status)
	rest, _ := restIn(status)
	c.w.logMu.Lock()
	defer c.w.logMu.Unlock()
	c.w.log = append(c.w.log, fmt.Sprint(strings.TrimPrefix(reply, "_INBOX."), " ", code, " ", rest))
}

func run(t *testing.T, lang, inbox string, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		accounts, err := account.NewRegistry(&config.Config{Accounts: []config.Account{{Name: "A"}}})
		if err != nil {
			t.Fatal(err)
		}
		w := &world{t: t, acc: accounts.Account("A"), hub: new(hub), Tracker: NewTracker(Config{
			Router: router.New(1), Accounts: accounts, Clock: base.SystemClock, Standalone: true,
		})}
		w.cfg.Router.PeerInterest(w.hub, router.Interest{Account: "A", Subject: "$JS.API.>", Count: 1})
		w.connect(lang, inbox)
		test(w)
	})
}

// connect replaces the client's connection.
func (w *world) connect(lang, inbox string) {
	if w.conn != nil {
		w.conn.pulls.Close()
		w.cfg.Router.Unsubscribe(w.conn.sub)
	}
	c := &connection{w: w, info: router.ClientInfo{Lang: lang}}
	c.pulls.Init(w.Tracker, c)
	sub, err := w.cfg.Router.SubscribeClient(w.acc, c, router.ClientSub{Subject: "_INBOX." + inbox})
	if err != nil {
		w.t.Fatal(err)
	}
	w.conn, c.sub = c, sub
	c.pulls.Subscribed(sub)
}

func (w *world) pull(reply, body string) bool {
	m := &router.Msg{Subject: []byte(next), Reply: []byte("_INBOX." + reply), Payload: []byte(body)}
	return w.conn.pulls.Publish(w.cfg.Router, router.FromClient(w.conn, false, nil), m)
}

// deliver delivers messages of 10 bytes.
func (w *world) deliver(reply string, n int) {
	for range n {
		w.cfg.Router.Publish(w.acc, router.Internal, &router.Msg{To: []byte("_INBOX." + reply), Subject: []byte("s"), Reply: []byte("ack"), Payload: []byte("123456")})
	}
}

func (w *world) status(reply string, status []byte) {
	w.cfg.Router.Publish(w.acc, router.Internal, &router.Msg{Subject: []byte("_INBOX." + reply), Header: status})
}

func (w *world) lose(reply string) { w.status(reply, Lost(next, Count{999, 999}, false)) }

// want checks the statuses up to a second from now.
func (w *world) want(statuses ...string) {
	w.t.Helper()
	time.Sleep(time.Second)
	w.logMu.Lock()
	defer w.logMu.Unlock()
	if !slices.Equal(w.log, statuses) {
		w.t.Errorf("the client is told %q, want %q", w.log, statuses)
	}
	w.log = nil
}

func TestLostPullsEndOnceWithTheirRest(t *testing.T) {
	run(t, "", "a", func(w *world) {
		w.pull("a", `{"batch":10,"max_bytes":100}`)
		w.pull("a", `{"batch": 10, "max_bytes": 25}`)
		w.deliver("a", 3)
		w.status("a", wire.StatusBlock(409, "Message Size Exceeds MaxBytes", pendingMessages, "8", pendingBytes, "5"))
		w.pull("a", "7")
		w.status("a", wire.StatusBlock(409, "Exceeded MaxWaiting"))
		w.lose("a")
		w.lose("a")
		w.want("a 409 {8 5}", "a 409 {0 0}", "a 408 {9 90}")
	})
	run(t, "java", "a.*", func(w *world) {
		for i, delivered := range []int{5, 1, 0, 5} {
			w.pull(fmt.Sprint("a.", i), "5")
			w.deliver(fmt.Sprint("a.", i), delivered)
		}
		w.status("a.other", Lost(next+"2", Count{1, 0}, false))
		w.want()
		w.lose("a.3")
		w.want("a.1 408 {4 0}", "a.2 408 {5 0}")
	})
	run(t, "nats.js", "a.1", func(w *world) {
		w.pull("a.1", "100")
		w.pull("a.1", "100") // after missed heartbeats
		w.lose("a.1")
		w.want("a.1 408 {100 0}")
	})
}

// These are the statuses of nats-server, and of earlier releases.
func TestConflictsBecomeTimeouts(t *testing.T) {
	run(t, "nats.js", "a", func(w *world) {
		w.pull("a", "9")
		w.status("a", wire.StatusBlock(409, "Server Shutdown", pendingMessages, "2"))
		w.status("a", wire.StatusBlock(409, "Leadership Change", pendingMessages, "3"))
		w.status("a", wire.StatusBlock(409, "Leadership Change"))
		w.want("a 408 {2 0}", "a 408 {3 0}", "a 408 {4 0}")
	})
}

// Each way to lose a pull with no_wait, for each kind of library.
func TestNoLossLooksLikeTheEnd(t *testing.T) {
	const plain, expiring = `{"batch":5,"no_wait":true}`, `{"batch":5,"no_wait":true,"expires":9000000000}`
	losses := map[string]func(*world){
		"runner":         func(w *world) { w.status("a", Ended(Count{3, 0}, true)) },
		"server":         func(w *world) { w.status("a", Lost(next, Count{5, 0}, true)) },
		"marked timeout": func(w *world) { w.status("a", Interrupted(Count{3, 0}, true, true)) },
		"older server":   func(w *world) { w.lose("a") },
		"nats-server":    func(w *world) { w.status("a", wire.StatusBlock(409, movedText)) },
		"stopped hub":    func(w *world) { w.status("a", wire.StatusBlock(409, shutdownText, pendingMessages, "3")) },
		"link to a hub":  func(w *world) { w.cfg.Router.PeerGone(w.hub) },
	}
	failed, early := []string{"a 409 {3 0}"}, []string{"a 408 {3 0}"}
	for _, c := range []struct {
		lang, body string
		want       []string
	}{
		{"go", plain, failed}, {"C", plain, failed}, {"rust", plain, failed}, {"rust", expiring, failed}, {"java", expiring, failed},
		{"", plain, nil}, {"", expiring, failed}, {"ruby", expiring, failed},
		{"go", expiring, early}, {"C", expiring, early}, {"python3", expiring, early}, // their ordinary fetch
	} {
		for name, lose := range losses {
			t.Run(fmt.Sprint(c.lang, c.body, name), func(t *testing.T) {
				run(t, c.lang, "a", func(w *world) {
					w.pull("a", c.body)
					w.deliver("a", 2)
					lose(w)
					if c.want == nil && name == "link to a hub" { // the repetition finds no way, and this client asks for 503
						w.want("a 503 {0 0}")
					} else {
						w.want(c.want...)
					}
				})
			})
		}
	}
	for lang, want := range map[string][]string{"": nil, "rust": nil, "python3": {"a 408 {5 0}"}} {
		run(t, lang, "a", func(w *world) {
			w.pull("a", expiring)
			time.Sleep(2 * firstNoteDelay)
			w.connect(lang, "a")
			w.want(want...)
		})
	}
}

func TestPollOfAnUnknownClientIsRepeatedWhileItWaits(t *testing.T) {
	const poll, rest = `{"batch":5,"no_wait":true}`, `{"batch":3,"no_wait":true}`
	for name, c := range map[string]struct {
		inbox string
		age   time.Duration
		want  []string
	}{
		"its own subscription": {"a.1", time.Minute, []string{rest, rest}},
		"a new request":        {"a.*", 0, []string{rest}},
		"an old request":       {"a.*", time.Second, nil},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, "", c.inbox, func(w *world) {
				w.pull("a.1", poll)
				w.deliver("a.1", 2)
				time.Sleep(c.age)
				for range 2 {
					w.status("a.1", Ended(Count{3, 0}, true))
					w.want()
				}
				w.wantRepeated(1, c.want...)
			})
		})
	}
}

// A single server stops while it has a pull with no_wait. Elixir's pager would end at its status.
func TestShutdownDoesNotEndAPage(t *testing.T) {
	for lang, want := range map[string][]string{"": nil, "rust": {"a 409 {5 0}"}} {
		run(t, lang, "a", func(w *world) {
			w.cfg.Router.PeerGone(w.hub)
			w.pull("a", `{"batch":5,"no_wait":true}`)
			w.status("a", wire.StatusBlock(409, shutdownText, pendingMessages, "5"))
			w.want(want...)
		})
	}
}

func TestStatusReturnsNoMoreThanWasPulled(t *testing.T) {
	run(t, "nats.js", "a", func(w *world) {
		w.pull("a", "9")
		w.deliver("a", 4)
		w.status("a", wire.StatusBlock(409, "Leadership Change", pendingMessages, "9"))
		w.want("a 408 {5 0}")
	})
}

func TestQueueSubscriberInheritsNoPulls(t *testing.T) {
	run(t, "java", "a", func(w *world) {
		w.pull("a", "5")
		time.Sleep(2 * firstNoteDelay)
		w.connect("java", "other")
		sub, err := w.cfg.Router.SubscribeClient(w.acc, w.conn, router.ClientSub{Subject: "_INBOX.a", Queue: "q"})
		if err != nil {
			w.t.Fatal(err)
		}
		w.conn.pulls.Subscribed(sub)
		w.want()
	})
}

func TestPullIsRepeatedUntilItExpires(t *testing.T) {
	run(t, "go", "a.*", func(w *world) {
		w.pull("a.x", `{"batch":5,"expires":1020000000,"group":"g"}`)
		w.deliver("a.x", 2)
		w.lose("a.x")
		w.want()
		w.status("a.x", Ended(Count{3, 0}, false))
		w.want("a.x 408 {3 0}")
		w.wantRepeated(1, `{"expires":1000000000,"batch":3,"group":"g"}`)
	})
}

func TestLostHub(t *testing.T) {
	run(t, "", "a", func(w *world) {
		w.pull("a", "5")
		w.cfg.Router.PeerGone(w.hub)
		w.pull("a", "6")
		w.want("a 408 {5 0}", "a 408 {6 0}")
		if w.pull("a", `{"no_wait":true}`) {
			w.t.Error("a pull that does not wait has responders")
		}
		time.Sleep(linkPatience)
		if w.pull("a", "1") {
			w.t.Error("the hub is awaited for ever")
		}
	})
}

func TestReconnect(t *testing.T) {
	const consume, fetch = `{"batch":10,"expires":30000000000,"idle_heartbeat":15000000000}`, `{"batch":10,"expires":5000000000}`
	for name, c := range map[string]struct {
		lang, body string
		delivered  int
		quiet      time.Duration
		again      string
		want       []string
	}{
		"idle":                         {".NET", consume, 3, time.Second, "", []string{"a 408 {7 0}"}},
		"messages under way":           {".NET", consume, 10, 0, "", []string{"a 408 {10 0}"}},
		"full buffer":                  {".NET", consume, 10, time.Second, "", nil},
		"refills":                      {".NET", consume, 6, 0, "6", []string{"a 408 {4 0}"}},
		"begins anew":                  {".NET", consume, 3, 0, consume, nil},
		"may count both":               {"", consume, 3, time.Second, consume, []string{"a 408 {7 0}"}},
		"long ago":                     {".NET", consume, 3, 3 * time.Minute, "", nil},
		"before heartbeats are missed": {"java", consume, 3, time.Minute, "", []string{"a 408 {7 0}"}},
		"no expiry":                    {"elixir", "1", 0, 3 * noteLease, "", []string{"a 408 {1 0}"}},
		"Go's Consume":                 {"go", consume, 3, 0, "", nil},
		"Go's Fetch":                   {"go", fetch, 3, time.Second, "", []string{"a 408 {7 0}"}},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, c.lang, "a", func(w *world) {
				w.pull("a", c.body)
				time.Sleep(2 * firstNoteDelay)
				w.deliver("a", c.delivered)
				time.Sleep(c.quiet)
				w.connect(c.lang, "a")
				if c.again != "" {
					w.pull("a", c.again)
				}
				w.want(c.want...)
			})
		})
	}
}

func TestReconnectUnderTraffic(t *testing.T) {
	run(t, "java", "a", func(w *world) {
		w.pull("a", "500")
		for range 100 {
			time.Sleep(33 * time.Millisecond)
			w.deliver("a", 1)
		}
		w.connect("java", "a")
		w.want("a 408 {406 0}") // only the messages of the last 200 ms may have been lost
	})
}

// In a loop of fetches, the timer of an inbox that has ended also serves the next one.
func TestOnlyAFetchThatWaitsIsNoted(t *testing.T) {
	run(t, "java", "a", func(w *world) {
		w.pull("a", "1")
		w.conn.pulls.Unsubscribed(w.conn.sub)
		time.Sleep(firstNoteDelay / 2)
		if _, err := w.cfg.Router.SubscribeClient(w.acc, w.conn, router.ClientSub{Subject: "_INBOX.b"}); err != nil {
			t.Error(err)
		}
		w.pull("b", "2")
		time.Sleep(2 * firstNoteDelay)
		w.connect("java", "b")
		w.want("b 408 {2 0}")
		w.connect("java", "a")
		w.want()
	})
}

func TestMemoryIsBounded(t *testing.T) {
	run(t, "java", "a.*", func(w *world) {
		for i := range 2 * maxReplies {
			w.pull(fmt.Sprint("a.", i), `{"batch":99999999999999999999}`)
		}
		c := &w.conn.pulls
		if in := c.inboxes[w.conn.sub]; len(in.pulls) != maxReplies || in.open().Messages != mostCounted {
			w.t.Errorf("%d pulls for %v", len(in.pulls), in.open())
		}
		c.Unsubscribed(w.conn.sub)
		if len(c.inboxes)+len(w.notes) > 0 {
			w.t.Errorf("left: %v, %v", c.inboxes, w.notes)
		}
		for i := range maxNotes + 1 {
			w.share(noteKey{inbox: fmt.Sprint(i)}, note{open: Count{1, 0}, until: time.Now()})
		}
		full := len(w.notes)
		time.Sleep(lateness)
		w.share(noteKey{}, note{})
		if full != maxNotes || len(w.notes) > 0 {
			w.t.Errorf("%d notes, and %d after their time", full, len(w.notes))
		}
	})
}

// wantRepeated checks the pulls that have reached the hub after those of the client.
func (w *world) wantRepeated(after int, want ...string) {
	w.t.Helper()
	w.hub.mu.Lock()
	defer w.hub.mu.Unlock()
	if again := w.hub.pulls[after:]; !slices.Equal(again, want) {
		w.t.Errorf("repeated: %s, want %s", again, want)
	}
}

// The consumer's max_batch may refuse the sum of two pulls.
func TestReconnectRepeatsOnePull(t *testing.T) {
	run(t, "C", "a.*", func(w *world) {
		w.pull("a.1", `{"batch":5,"group":"g"}`)
		w.pull("a.2", `{"batch":5,"group":"g"}`)
		time.Sleep(time.Second)
		w.connect("C", "a.*")
		w.want()
		w.wantRepeated(2, `{"batch":5,"group":"g"}`)
	})
}

// The note still counts the message as open, but the fetch has returned.
func TestReconnectRepeatsNoFetch(t *testing.T) {
	for _, c := range [][2]string{
		{"C", `{"batch":1,"expires":30000000000}`}, {"python3", `{"batch":1,"expires":30000000000}`}, {"python3", `{"batch":1}`},
	} {
		run(t, c[0], "a.*", func(w *world) {
			w.pull("a.1", c[1])
			time.Sleep(time.Second)
			w.deliver("a.1", 1)
			w.connect(c[0], "a.*")
			w.want("a.1 408 {1 0}")
			w.wantRepeated(1)
		})
	}
}
