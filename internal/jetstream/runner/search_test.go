package runner

import (
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/msg"
	"weir/internal/store/selection"
)

// quickStore is the store of ordinary turns. It refuses the searches that the test calls long.
type quickStore struct{ *memStore }

func (s quickStore) isLong(from uint64) (is bool) {
	s.set(func() { is = s.refuses != nil && s.refuses(from) })
	return is
}

func (s quickStore) ReadRun(from uint64, f subject.Filter, dst []msg.Message, buf []byte) ([]msg.Message, uint64, error) {
	if s.isLong(from) {
		return nil, 0, selection.ErrTooCostly
	}
	if s.misses() {
		return nil, 0, cacheMiss{}
	}
	return s.memStore.ReadRun(from, f, dst, buf)
}

func (s quickStore) NumPending(from uint64, f subject.Filter) (uint64, error) {
	if s.isLong(from) {
		return 0, selection.ErrTooCostly
	}
	return s.memStore.NumPending(from, f)
}

func (s quickStore) Lasts(from, upTo uint64, f subject.Filter, limit int) ([]uint64, uint64, error) {
	if s.isLong(from) {
		return nil, 0, selection.ErrTooCostly
	}
	return s.memStore.Lasts(from, upTo, f, limit)
}

type cacheMiss struct{}

func (cacheMiss) Error() string  { return "uncached" }
func (cacheMiss) Unwrap() error  { return selection.ErrTooCostly }
func (cacheMiss) Fetch([]uint64) {}

func (s quickStore) misses() (does bool) {
	s.set(func() { does = s.evicts != nil && s.evicts() })
	return does
}

func (s quickStore) Load(seq uint64, m *msg.Message, buf []byte) (bool, error) {
	if s.misses() {
		return false, cacheMiss{}
	}
	return s.memStore.Load(seq, m, buf)
}

func (s quickStore) Has(seq uint64) (bool, error) {
	if s.misses() {
		return false, cacheMiss{}
	}
	return s.memStore.Has(seq)
}

func (s quickStore) SkipWhile(from uint64, skip func(uint64, string) bool) error {
	if s.misses() {
		return cacheMiss{}
	}
	return s.memStore.SkipWhile(from, skip)
}

func (w *world) refuse(isLong func(from uint64) bool) {
	w.store.set(func() { w.store.refuses = isLong })
}

func always(uint64) bool { return true }

// refuseAtRandom makes some searches long, for two seeds out of five. For every third seed, some
// reads miss the page cache.
func (w *world) refuseAtRandom(seed uint64) {
	if seed%3 == 0 {
		rng := rand.New(rand.NewPCG(seed, 3))
		w.store.set(func() { w.store.evicts = func() bool { return rng.IntN(4) == 0 } })
	}
	if seed%5 < 2 {
		rng := rand.New(rand.NewPCG(seed, 2))
		w.refuse(func(uint64) bool { return rng.IntN(4) == 0 })
	}
}

// endlessStore counts until a channel is closed.
type endlessStore struct {
	*memStore
	end chan struct{}
}

func (s endlessStore) NumPending(uint64, subject.Filter) (uint64, error) {
	<-s.end
	return 0, nil
}

// occupySearcher starts another consumer, whose search lasts until release is called.
func (w *world) occupySearcher() (release func()) {
	env, cfg := w.env(), explicit()
	slow := endlessStore{&memStore{refuses: always}, make(chan struct{})}
	env.Store, env.SlowStore = quickStore{slow.memStore}, slow
	other := New(env, w.sched, Identity{}, &cfg, State{})
	other.Pull(PullRequest{Reply: "other"})
	w.settle()
	return func() {
		other.Close(CloseSilent)
		close(slow.end)
		w.settle()
	}
}

func TestSearchDelaysNoOtherConsumer(t *testing.T) {
	bubble(t, explicit(), func(w *world) {
		defer w.occupySearcher()()
		w.publish("s", "1")
		w.pull("a", "1")
		w.want("0 a s 1.1.1.T.0 1")
	})
}

// A consumer that awaits a search takes acks and sends heartbeats. Neither a heartbeat, a status
// nor a redelivery says that no message is left.
func TestWhileASearchIsAwaited(t *testing.T) {
	bubble(t, explicit(), func(w *world) {
		w.publish("s", "1", "2", "3")
		w.pull("a", "2")
		w.lines()
		w.refuse(always)
		release := w.occupySearcher()
		w.ack(1, 2, 2, "-NAK", "")
		w.pull("b", `{"batch":1,"expires":5000000000,"idle_heartbeat":1000000000}`)
		w.pull("c", `{"batch":5,"no_wait":true}`)
		w.ack(1, 1, 1, "", "confirmed")
		w.after(time.Second)
		w.want("0 confirmed  ", "1000 b  NATS/1.0 100 Idle Heartbeat|Nats-Last-Consumer: 2|Nats-Last-Stream: 2|")
		release()
		w.want("1000 b s 2.2.3.T.1 2", "1000 c s 1.3.4.T.0 3", "1000 c  NATS/1.0 404 No Messages|")
	})
}

func TestAckOfLostDeliveryAwaitsTheSearch(t *testing.T) {
	bubble(t, explicit(), func(w *world) {
		w.lost("1", "2")
		w.refuse(always)
		release := w.occupySearcher()
		w.timedAck(1, "", "confirmed")
		w.pull("b", "5")
		w.want()
		release()
		w.want("0 b s 1.2.2.T.0 2", "0 confirmed  ")
	})
}

// skipped runs f with a consumer that has a wildcard, in a large stream without a match.
func skipped(t *testing.T, f func(w *world)) {
	cfg := api.ConsumerConfig{AckPolicy: api.AckExplicit, FilterSubject: "*.rare"}
	bubble(t, cfg, func(w *world) {
		w.store.set(func() { w.store.subjects = minSkip })
		w.publish("s.first", "first")
		w.publish("s.other", make([]string, minSkip)...)
		f(w)
	})
}

func TestNextRunnerContinuesAfterSkips(t *testing.T) {
	skipped(t, func(w *world) {
		w.pull("a", "1")
		w.publish("s.other", make([]string, minSkip+1)...)
		if w.state.Ticket != 1 {
			t.Errorf("%d skips within their interval", w.state.Ticket)
		}
		w.after(skipInterval)
		w.refuse(func(from uint64) bool { return from <= 2*minSkip })
		defer w.occupySearcher()()
		w.takeOver()
		w.publish("s.rare", "x")
		w.pull("b", "1")
		w.want("30000 b s.rare 1.2051.1.T.0 x")
	})
}

// A new filter gets the skipped messages, however its update and the skip overtake each other.
func TestNewFilterGetsSkippedMessages(t *testing.T) {
	for _, events := range []string{
		"skip commit update tell", "skip commit move update tell", "skip commit update move",
		"skip update commit move", "update publish skip commit move",
	} {
		t.Run(events, func(t *testing.T) {
			skipped(t, func(w *world) {
				w.set(func() { w.stalled = true })
				cfg := w.cfg
				cfg.FilterSubject = "*.first"
				do := map[string]func(){
					"skip":    func() { w.pull("a", `{"no_wait":true}`) },
					"commit":  w.resume,
					"move":    w.takeOver,
					"publish": func() { w.publish("s.other", "") },
					"tell":    func() { w.run.Update(&cfg, nil) },
					"update": func() {
						w.state.Update(cfg, false)
						w.state.Refiltered = w.store.State().LastSeq
					},
				}
				for _, event := range strings.Fields(events) {
					do[event]()
				}
				w.lines()
				w.pull("b", "1")
				w.want("0 b s.first 1.1.1.T.0 first")
			})
		})
	}
}
