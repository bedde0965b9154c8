package subject

import (
	"fmt"
	"testing"
)

// busyIndex has 10,000 subscriptions, of which several match each subject orders.N.new.
func busyIndex() *index[int] {
	x := newIndex[int]()
	for i := range 2500 {
		x.Insert(fmt.Sprintf("orders.%d.*", i), "", i)
		x.Insert(fmt.Sprintf("orders.%d.>", i), "workers", i)
		x.Insert(fmt.Sprintf("other.*.%d", i), "", i)
		x.Insert(fmt.Sprintf("orders.%d.new", i), "audit", i)
	}
	return x
}

// hotSubjects returns n subjects. If crowd is true, all of them fall into the same set of the
// cache, whatever its size.
func hotSubjects(n int, crowd bool) (hot []string) {
	first := hashOf("orders.0.new")
	for i := 0; len(hot) < n; i++ {
		s := fmt.Sprintf("orders.%d.new", i%2500)
		if crowd {
			s = fmt.Sprintf("orders.%d.new%d", i%2500, i/2500)
		}
		if !crowd || (hashOf(s)^first)%cacheSlotsMax == 0 {
			hot = append(hot, s)
		}
	}
	return hot
}

// Subjects that are published to in turn are eventually matched without allocation, even if they
// fall into the same set of the cache.
func TestHotSubjectsAreKept(t *testing.T) {
	for _, c := range []struct {
		n         int
		crowd     bool
		mayMiss   int // how many subjects may miss the cache in a round
		warmingUp int // rounds before the measurement
	}{{2, true, 0, 10}, {cacheWays, true, 0, 10}, {10, false, 0, 200}, {1000, false, 20, 400}} {
		x, hot := busyIndex(), hotSubjects(c.n, c.crowd)
		round := func() {
			for _, s := range hot {
				x.Match(s)
			}
		}
		for range c.warmingUp {
			round()
		}
		const allocationsOfMiss = 6
		if n := testing.AllocsPerRun(10, round); n > float64(allocationsOfMiss*c.mayMiss) {
			t.Errorf("%d subjects, crowded %v: %v allocations for one round", c.n, c.crowd, n)
		}
	}
}

// A publisher uses a new inbox for each ack. These inboxes neither grow the cache nor evict hot
// subjects from it.
func TestInboxesStayApart(t *testing.T) {
	x := busyIndex()
	for range 10 {
		x.Match("orders.7.new")
	}
	for i := range 4 * cacheSlotsMin {
		x.Match(fmt.Sprintf("_INBOX.client.%d", i))
	}
	if n := x.cache.table.Load().numSlots(); n != cacheSlotsMin {
		t.Errorf("the table has grown to %d slots", n)
	}
	if hash := hashOf("orders.7.new"); x.cache.get("orders.7.new", hash) == nil {
		t.Error("a hot subject was pushed out")
	}
}

// BenchmarkHotSubjects matches subjects in turn, after enough rounds for the cache to have grown.
func BenchmarkHotSubjects(b *testing.B) {
	for _, c := range []struct {
		n     int
		crowd bool
	}{{2, false}, {10, false}, {1000, false}, {2500, false}, {2, true}, {4, true}, {5, true}} {
		b.Run(fmt.Sprintf("%d/crowded=%v", c.n, c.crowd), func(b *testing.B) {
			x, hot := busyIndex(), hotSubjects(c.n, c.crowd)
			for range 4 * cacheSlotsMax {
				for _, s := range hot[:min(len(hot), 50)] {
					x.Match(s)
				}
			}
			for range 200 {
				for _, s := range hot {
					x.Match(s)
				}
			}
			b.ReportAllocs()
			b.ResetTimer()
			for i := range b.N {
				x.Match(hot[i%len(hot)])
			}
			b.ReportMetric(float64(x.cache.table.Load().numSlots()), "slots")
		})
	}
}
