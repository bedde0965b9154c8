package base

import (
	"math/rand/v2"
	"slices"
	"testing"
)

func TestHeap(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var h Heap[uint64]
	var all []uint64
	for range 3000 {
		at := rng.Uint64N(500)
		if len(all) == 0 || rng.IntN(5) > 1 {
			h.Push(at, at+1)
			all = append(all, at)
			continue
		}
		i := slices.Index(all, slices.Min(all))
		if got := h.Min(); got.At != all[i] || got.Value != all[i]+1 || len(h) != len(all) {
			t.Fatalf("%v of %d, want %d of %d", got, len(h), all[i], len(all))
		}
		h.Pop()
		all = slices.Delete(all, i, i+1)
	}
}
