package healing

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// even returns an error unless each server is within a tenth of the mean.
func (c *cluster) even(what string, by map[string]int) error {
	sum := 0
	for _, n := range by {
		sum += n
	}
	mean := float64(sum) / float64(len(c.Nodes))
	for _, n := range c.Nodes {
		if math.Abs(float64(by[n.Name])-mean) > mean/10 {
			return fmt.Errorf("%s: %v", what, by)
		}
	}
	return nil
}

func TestThreeServersBecomeSix(t *testing.T) {
	c := start(t, 3, `rebalance_after: "2s"`)
	c.addStreams(59, jetstream.FileStorage, 8)
	c.publishers.NextPhase()
	for range 3 {
		c.join()
	}
	// The cluster rests if nothing has changed for longer than the balancer of leaders waits.
	before := new(layout)
	c.until("the cluster rests", func() error {
		c.pass(12 * time.Second)
		last := before
		before = c.untilWhole()
		if !maps.Equal(last.servers, before.servers) || !maps.Equal(last.leads, before.leads) {
			return errors.New("replicas or leaders have moved")
		}
		return nil
	})
	t.Logf("replicas: %v, leaders: %v", before.replicas, before.leads)
	c.must(errors.Join(c.even("bytes", before.bytes), c.even("leaders", before.leads)))
	c.finish()
	c.checkWaits()
}

// TestSmallServerGivesReplicasAway lets the streams of a server grow to twice its limit.
func TestSmallServerGivesReplicasAway(t *testing.T) {
	const keys, limit, streams = `rebalance_after: "1h"`, 16 << 20, 8
	c := start(t, 3, keys)
	trial.RestartWith(c.ctx, t, c.Nodes[0], fmt.Sprintf("%s, max_file_store: %d", keys, limit))
	c.addStreams(streams, jetstream.FileStorage, 1)
	c.join()
	c.publishers.NextPhase()
	for range 2 * limit / streams / messageSize {
		for name := range c.messages {
			c.publish(name)
		}
		c.pass(400 * time.Millisecond)
	}
	if l := c.untilWhole(); l.bytes["n1"] > limit || l.replicas["n1"] == 0 {
		t.Errorf("bytes: %v, replicas: %v", l.bytes, l.replicas)
	}
	c.finish()
	c.checkWaits()
}
