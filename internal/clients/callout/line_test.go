package callout

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/jwt/v2"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/wire"
	"weir/internal/router"
)

// serveLater subscribes a service that answers each request after the time that delay returns. It
// ignores the user "stranger".
func (w *world) serveLater(t *testing.T, delay func() time.Duration) {
	r, in := w.configured.requester.cfg.Router, w.configured.accounts.Account("AUTH")
	var mu sync.Mutex
	must(r.Subscribe(in, requestSubject, "", func(_ *router.Sub, _ router.Source, m *router.Msg) {
		from, _ := wire.GetHeader(m.Header, "Nats-Server-Xkey")
		request := must(jwt.DecodeAuthorizationRequestClaims(string(must(w.xkey.Open(m.Payload, string(from))))))
		if request.ConnectOptions.Username == "stranger" {
			return
		}
		mu.Lock()
		defer mu.Unlock()
		answer := &router.Msg{Subject: slices.Clone(m.Reply), Payload: w.answerTo(request)}
		timer := time.AfterFunc(delay(), func() { r.Publish(in, router.Internal, answer) })
		t.Cleanup(func() { timer.Stop() })
	}, router.SubOptions{}))
}

// A service that answers one request after the other gets a crowd in. No client is refused twice,
// after which stock clients would stop trying.
func TestCrowdAtASlowService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const clients, each = 80, 100 * time.Millisecond
		w, busy := newWorld(t), time.Duration(0)
		w.serveLater(t, func() time.Duration {
			now := base.SystemClock.Elapsed()
			busy = max(busy, now) + each
			return busy - now
		})
		var in, refusedTwice atomic.Int32
		var all sync.WaitGroup
		for i := range clients {
			all.Go(func() {
				for attempt := range 20 {
					_, err := w.configured.Authenticate(t.Context(), w.client)
					if err == nil {
						in.Add(1)
						return
					}
					if attempt > 0 && !errors.Is(err, account.ErrBusy) {
						refusedTwice.Add(1)
					}
					time.Sleep(time.Second + time.Duration(i)*time.Second/clients)
				}
			})
		}
		all.Wait()
		if in.Load() != clients || refusedTwice.Load() > 0 {
			t.Errorf("%d of %d clients are in, and %d were refused again", in.Load(), clients, refusedTwice.Load())
		}
	})
}

// A service that is slow but answers many requests at once gets them all at once, also after it has
// ignored some.
func TestCrowdAtAWideService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.serveLater(t, func() time.Duration { return 1800 * time.Millisecond })
		for _, user := range []string{"stranger", "joe", "joe"} {
			var all sync.WaitGroup
			for range 3 * minRequests {
				all.Go(func() {
					_, err := w.configured.Authenticate(t.Context(), &account.Credentials{User: user})
					if user == "joe" && err != nil || user != "joe" && !errors.Is(err, account.ErrUnauthorized) {
						t.Errorf("%s: %v", user, err)
					}
				})
			}
			all.Wait()
		}
	})
}
