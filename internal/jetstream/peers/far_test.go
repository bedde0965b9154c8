package peers

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

func TestFarAmong(t *testing.T) {
	// Each server is at a point of a line, in ms from its start, and 1 ms away from the line.
	for name, x := range map[string]struct {
		at      []int
		earlier base.NodeID // tells no distances
		want    string
	}{
		"one zone":              {at: []int{0, 0, 0}, want: "[]"},
		"one region":            {at: []int{0, 0, 8}, want: "[]"},
		"three regions":         {at: []int{0, 80, 200}, want: "[]"},
		"two near, one far":     {at: []int{0, 0, 80}, want: "[3]"},
		"two replicas":          {at: []int{0, 80}, want: "[]"},
		"three near, two far":   {at: []int{0, 0, 0, 80, 80}, want: "[4 5]"},
		"no near majority":      {at: []int{0, 0, 80, 80, 160}, want: "[]"},
		"with the last release": {at: []int{0, 0, 80}, earlier: 2, want: "[]"},
	} {
		synctest.Test(t, func(t *testing.T) {
			table, _, _ := pair(t)
			var nodes []base.NodeID
			for i, here := range x.at {
				node, s := base.NodeID(i+1), new(Status)
				for k, there := range x.at {
					if k != i && node != x.earlier {
						base.Put(&s.Distances, base.NodeID(k+1), (time.Duration(there-here).Abs()+2)*time.Millisecond)
					}
				}
				nodes = append(nodes, node)
				if i == 0 {
					table.own = *s
					continue
				}
				table.Add(Peer{Node: node, JetStream: true})
				table.statuses[node] = s
			}
			if got := fmt.Sprint(table.FarAmong(nodes)); got != x.want {
				t.Errorf("%s: %s are far, want %s", name, got, x.want)
			}
		})
	}
}

// New distances give leaders nothing to do. A server that becomes far starts a balancing, and the
// end of that state starts none.
func TestChangesOfDistance(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, news := pair(t)
		a.Greet(2)
		a.Add(Peer{Node: 3, JetStream: true})
		time.Sleep(firstMeasures)
		for _, step := range []struct {
			third  time.Duration
			spread bool
		}{{1, false}, {6, false}, {80, true}, {90, false}, {55, false}, {1, false}} {
			a.Measure(func(node base.NodeID) (time.Duration, bool) {
				return map[base.NodeID]time.Duration{2: 1, 3: step.third}[node] * time.Millisecond, true
			})
			if got := a.Compare(); got != step.spread {
				t.Errorf("at %d ms: spread is %v", step.third, got)
			}
			synctest.Wait()
		}
		if *news != 1 || len(b.Status(1).Distances) != 2 {
			t.Errorf("%d news, and the distances %v", *news, b.Status(1).Distances)
		}
	})
}
