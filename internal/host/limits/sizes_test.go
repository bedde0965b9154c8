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
