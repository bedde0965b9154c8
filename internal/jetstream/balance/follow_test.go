package balance

import (
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

func TestTally(t *testing.T) {
	const s, never = time.Second, time.Hour
	random := rand.New(rand.NewPCG(1, 1))
	one := func(int) base.NodeID { return 1 }
	eachNth := func(n int) func(int) base.NodeID {
		return func(i int) base.NodeID { return base.NodeID(1 + min(i%n, 1)) }
	}
	hops := random.Perm(1000)
	for _, c := range []struct {
		name        string
		batch       int
		pause, want time.Duration
		node        func(batch int) base.NodeID
	}{
		{"one server", 1, s / 10, 20 * s, one},
		{"a message a second", 1, s, 20 * s, one},
		{"a large buffer", 250, 12 * s, 24 * s, one},
		{"a large buffer and slow work", 250, 25 * s, 100 * s, one},
		{"three slow workers on each of two servers", 250, 25 * s, never, func(i int) base.NodeID { return base.NodeID(1 + i/3%2) }},
		{"bursts", 1000, 60 * s, 240 * s, one},
		{"nearly all", 1, s / 10, 20 * s, eachNth(21)},
		{"four in five", 1, s / 10, never, eachNth(5)},
		{"large buffers on two servers", 250, 12 * s, never, eachNth(3)},
		{"few messages", 1, 2 * s, never, one},
		{"behind a link", 1, s / 10, never, func(int) base.NodeID { return 0 }},
		{"any server every 5 s", 1, s / 10, never, func(i int) base.NodeID { return base.NodeID(1 + hops[i/50]%3) }},
	} {
		var tally Tally
		got := never
		for i, now := 0, time.Duration(0); now < got; i, now = i+1, now+c.pause {
			for range c.batch {
				if tally.Count(c.node(i), now) {
					got = now
				}
			}
		}
		if got != c.want {
			t.Errorf("%s: steady after %v, want %v", c.name, got, c.want)
		}
	}
}

type follower struct{ moved atomic.Int64 }

func (f *follower) Follow(consumers []uint64) { f.moved.Add(int64(len(consumers))) }

func TestFollowingIsPaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const consumers = 10_000
		b, f := New(Config{Clock: base.SystemClock, Spawn: func(f func()) { go f() }}), new(follower)
		for i := range uint64(2 * consumers) {
			b.Follow(f, i%consumers)
		}
		time.Sleep(1100 * time.Millisecond)
		first := f.moved.Load()
		time.Sleep(time.Minute)
		if first != 320 || f.moved.Load() != consumers {
			t.Errorf("%d moves in the first second, and %d in all", first, f.moved.Load())
		}
	})
}
