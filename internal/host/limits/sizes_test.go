package limits

import "testing"

func TestSizesGrowWithTheMachine(t *testing.T) {
	small, large := sizesFor(2, 0), sizesFor(16, 128<<30)
	if small.Executors != (Pool{3, 2}) || small.IndexCache != 256<<20 || large.Executors.OfAccount < 12 || large.IndexCache != 1<<30 {
		t.Errorf("small %+v, large %+v", small, large)
	}
	for processors := 1; processors <= 256; processors++ {
		s := sizesFor(processors, 0)
		for _, p := range []Pool{s.Executors, s.Searchers, s.Readers, s.Scanners, s.Fetchers} {
			if p.OfAccount < 1 || p.OfAccount >= p.Size {
				t.Errorf("%d processors: one account gets none or all of %+v", processors, p)
			}
		}
	}
}

func TestSizesAreSharesOfASmallMemory(t *testing.T) {
	for memory := int64(128 << 20); memory <= 8<<30; memory *= 2 {
		s := sizesFor(128, memory)
		// A turn keeps three buffers for a large message, and a fetcher of each pool one.
		buffers := int64(3*(s.Executors.Size+s.Searchers.Size)+2*s.Fetchers.Size) << 20
		if sum := buffers + s.ReadAhead + s.IndexCache + s.Tables; sum > memory || 4*s.MemTable > s.IndexCache {
			t.Errorf("%d MiB of %d: %+v", sum>>20, memory>>20, s)
		}
	}
	usual, unknown := sizesFor(32, 1<<30), sizesFor(32, 0)
	usual.ReadAhead = unknown.ReadAhead
	if usual != unknown {
		t.Errorf("1 GiB give %+v, want %+v", usual, unknown)
	}
}
