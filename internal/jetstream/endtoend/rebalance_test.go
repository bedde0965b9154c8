package endtoend

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// TestPublishersDoNotNoticeBalancing spreads streams from three servers over six. Meanwhile each
// stream has a publisher that never repeats a message.
func TestPublishersDoNotNoticeBalancing(t *testing.T) {
	basetest.Slow(t)
	virtualtest.Run(t, func(t *testing.T) {
		const servers, streams = 6, 60
		r := servertest.StartAPICluster(t, servers)
		for i := range streams {
			name := fmt.Sprint("S", i)
			r.Stream(name, 3, func(c *api.StreamConfig) { c.Placement = &api.Placement{Tags: excludes("n4", "n5", "n6")} })
			r.Update(name, func(c *api.StreamConfig) { c.Placement = nil })
		}
		for i, s := range r.Servers {
			for j := range servers {
				if i != j {
					virtualtest.Network(t).SetLag(r.Host(i).Name(), r.Host(j).Name(), 20*time.Millisecond)
				}
			}
			s.Node().Update(func(c *jetstream.Config) { c.Healing.RebalanceAfter = time.Second })
		}
		ctx, cancel := context.WithTimeout(r.Ctx, 6*time.Second)
		defer cancel()
		var publishers sync.WaitGroup
		for i := range streams {
			nc := r.At(t, i%servers)
			publishers.Go(func() {
				for ctx.Err() == nil {
					ack, err := nc.Request(fmt.Sprint("S", i, ".x"), nil, time.Second)
					if err != nil || servertest.Parse(t, ack).Error != nil {
						t.Errorf("stream %d: %v, %+v", i, err, ack)
					}
					time.Sleep(100 * time.Millisecond)
				}
			})
		}
		publishers.Wait()
		time.Sleep(40 * time.Second)
		leads := map[string]int{}
		for i := range streams {
			leads[r.Info(fmt.Sprint("S", i)).Cluster.Leader]++
		}
		for i := range servers {
			if off := leads[r.Host(i).Name()] - streams/servers; off < -1 || off > 1 {
				t.Fatalf("leaders: %v", leads)
			}
		}
	})
}
