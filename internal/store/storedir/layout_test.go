package storedir

import (
	"strings"
	"testing"

	"weir/internal/base"
)

// TestEachReleaseHasItsLayout fails for a new release until the earlier ones refuse its stores.
// Releases that differ only in their last number share their formats.
func TestEachReleaseHasItsLayout(t *testing.T) {
	releases := []struct {
		prefix string
		layout int
	}{{"0.4.", 2}, {"0.5.", 6}}
	last := releases[len(releases)-1]
	if !strings.HasPrefix(base.Version, last.prefix) || Layout != last.layout {
		t.Errorf("release %s has layout %d: raise base.Protocol, and add both to this test", base.Version, Layout)
	}
	for i, r := range releases[1:] {
		if r.layout <= releases[i].layout {
			t.Errorf("%sx would start on a store of %sx: raise base.Protocol", releases[i].prefix, r.prefix)
		}
	}
}
