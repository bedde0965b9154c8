package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// The routes name only the pods that are replaced. These form a group before the survivor reaches
// them. They keep it if the application has created a stream there, and leave it otherwise.
func TestPodsAreTheOnlySeeds(t *testing.T) {
	playPods(t, 3, func(p *pods) {
		most, rest := slices.Clone(p.nodes[:2]), p.nodes[2:]
		p.wipe(most...)
		p.cut(most, rest, true)
		p.start(most...)
		sleep(3 * time.Second)
		p.create(most[0], "NEW", 2, api.MemoryStorage)
		p.network.Heal()
		sleep(15 * time.Second)
		p.must(most[1], "NEW", 0)
		if s := rest[0].life.js().Meta().Stalemate(); s == nil || !strings.Contains(s.Advice(), "A second cluster has formed") {
			p.t.Errorf("the survivor says %+v", s)
		}
		p.wipe(most...)
		p.cut(most, rest, true)
		p.start(most...)
		sleep(3 * time.Second)
		p.network.Heal()
		p.settle(10 * time.Second)
		p.check()
	}, func(p *pods) { p.nodes[1].spare, p.nodes[2].spare = p.options.Seed%2 == 0, true })
}
