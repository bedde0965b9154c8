package mqtt

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/router"
)

// TestSuspendedServerAsksLater checks that a server that was suspended waits for its links to the
// other servers before it asks whether a client that has left is connected to one of them. The wait
// is limited, and is cut short if the client's next connection is waiting.
func TestSuspendedServerAsksLater(t *testing.T) {
	const never = time.Hour
	for _, c := range []struct {
		name    string
		contact time.Duration // when the links work again
		stale   bool          // the links seem to work at first, and end while the server asks
		has     bool          // the client is connected to the other server
		next    string        // where the client has connected meanwhile, as far as this server knows
		want    bool
		after   time.Duration
	}{
		{name: "was not suspended", want: false},
		{name: "was not suspended, and the client is connected elsewhere", has: true, want: true},
		{name: "the client is connected elsewhere", contact: 3 * time.Second, has: true, want: true, after: 3 * time.Second},
		{name: "the links end while it asks", contact: 3 * time.Second, stale: true, has: true, want: true, after: 3 * time.Second},
		{name: "the client is offline", contact: 3 * time.Second, want: false, after: 3 * time.Second},
		{name: "there are no other servers any more", contact: never, want: false, after: longestContact},
		{name: "the next connection waits elsewhere", contact: never, next: "elsewhere", want: true},
		{name: "the next connection waits here", contact: never, next: "here", want: false},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				begun, r, acc := time.Now(), router.New(1), account.New("A")
				var looks atomic.Int32
				s := New(Config{
					Router: r, Clock: base.SystemClock, Logger: base.NopLogger{},
					InContact: func(time.Time) bool { return looks.Add(1) == 1 && c.stale || time.Since(begun) >= c.contact },
				})
				st, err := s.storeOf(acc)
				if err != nil {
					t.Fatal(err)
				}
				left := &client{Session: new(conn.Session), service: s, store: st, id: "device", since: 1, gone: make(chan struct{})}
				if c.next == "elsewhere" {
					left.movedTo = &arrival{Server: "other"}
				}
				s.clients[clientKey{nil, left.id}] = left
				if c.next == "here" {
					s.clients[clientKey{nil, left.id}] = new(client)
				}
				time.AfterFunc(c.contact, func() { // the router learns that there is another server
					_, err := r.Subscribe(acc, subjectLeft, "other", func(_ *router.Sub, _ router.Source, m *router.Msg) {
						answer := "other"
						if c.has {
							answer += isTrue
						}
						r.Publish(acc, router.Internal, &router.Msg{Subject: m.Reply, Payload: []byte(answer)})
					}, router.SubOptions{})
					if err != nil {
						t.Error(err)
					}
				})
				synctest.Wait()
				if got, after := left.hasReturned(false), time.Since(begun); got != c.want || after < c.after || after > c.after+contactPause {
					t.Errorf("is back: %t after %v, want %t after %v", got, after, c.want, c.after)
				}
			})
		})
	}
}

// TestQuickReturns checks that a client that reconnects right after it has disconnected is not
// delayed, even if one of its connections has earlier taken over from another.
func TestQuickReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{Router: router.New(1), Clock: base.SystemClock, Logger: base.NopLogger{}})
		st, err := newStore(s, account.New("A"))
		if err != nil {
			t.Fatal(err)
		}
		enter := func() (*client, time.Duration) {
			c := &client{Session: new(conn.Session), service: s, store: st, gone: make(chan struct{})}
			_, wait, err := s.register(c)
			if err != nil {
				t.Fatal(err)
			}
			return c, wait
		}
		s.shared.Set(clientKey{}, time.Now(), time.Now()) // record a takeover
		if _, wait := enter(); wait != shortestStay {
			t.Fatalf("a client whose id is shared waits for %v", wait)
		}
		time.Sleep(shortestStay)
		for range 3 {
			c, wait := enter()
			if wait > 0 {
				t.Fatalf("it waits for %v", wait)
			}
			c.Closed(conn.ReasonClientClosed)
		}
	})
}
