package sim

import (
	"testing"
	"time"
)

// All pods of one cluster are replaced, and then all of the other.
func TestPodsOfAWholeCluster(t *testing.T) {
	playPods(t, 3, func(p *pods) {
		for _, cluster := range [][]*node{p.nodes[2:], p.nodes[:2]} {
			p.replace(cluster...)
			p.settle(20 * time.Second)
			sleep(time.Second)
			for _, n := range cluster {
				p.replicaOn(n, n.name)
			}
		}
	}, func(p *pods) { p.options.Clusters = 2 })
}
