package runner

import (
	"math/rand/v2"
	"testing"
)

func TestStanding(t *testing.T) {
	for _, c := range []struct {
		name          string
		first, second standing
	}{
		{"the more urgent priority, however busy its tenant is", standing{0, 9, 9}, standing{1, 0, 1}},
		{"the tenant with fewer messages in flight", standing{1, 2, 9}, standing{1, 3, 1}},
		{"among equals, the key that has waited longer", standing{1, 2, 5}, standing{1, 2, 6}},
	} {
		if !c.first.before(c.second) || c.second.before(c.first) {
			t.Errorf("not first: %s", c.name)
		}
	}
}

// TestRanking adds, moves and removes keys at random. The first key always has the best standing.
func TestRanking(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var h ranking
	var places [50]int
	in := map[int]standing{}
	for since := range uint64(5000) {
		i, st, isIn := rng.IntN(len(places)), standing{rng.Int32N(3), rng.Int32N(4), since}, rng.IntN(3) > 0
		h.set(ranked{standing: st, place: &places[i]}, isIn)
		in[i] = st
		if !isIn {
			delete(in, i)
		}
		if len(h) != len(in) {
			t.Fatalf("%d keys, want %d", len(h), len(in))
		}
		for i, st := range in {
			if h[places[i]-1].standing != st || st.before(h[0].standing) {
				t.Fatalf("key %d with %v is misplaced; the first has %v", i, st, h[0].standing)
			}
		}
	}
}
