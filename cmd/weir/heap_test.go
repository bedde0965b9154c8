package main

import "testing"

func TestGrowthOfTheHeap(t *testing.T) {
	for _, c := range []struct {
		what          string
		live, scanned uint64 // MiB
		want          int
	}{
		{"before the first collection", 0, 0, 100},
		{"a small server", 64, 4, 100},
		{"many clients and consumers", 2000, 500, 65},
		{"half of it has pointers", 2000, 1000, 100},
		{"a large stream with many subjects", 130, 25, 55},
		{"a small memory stream", 150, 4, 45},
		{"a large memory stream", 8000, 20, 15},
		{"both", 8000, 500, 30},
	} {
		if got := growthOf(c.live<<20, c.scanned<<20); got != c.want {
			t.Errorf("%s: the heap grows by %d %%, want %d", c.what, got, c.want)
		}
	}
}
