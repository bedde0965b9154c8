package sim

import (
	"bytes"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// setFree says how much of a disk of 1 GiB is free.
func (d *disk) setFree(free uint64) {
	d.contents().Unwrap().(*vfs.MemFS).TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: free, TotalBytes: 2 << 30, UsedBytes: 2<<30 - free})
}

// TestTwoDisksFillAtOnce fills the disks of both followers before either learns of the other. A
// replica on a full disk stops if the group can do without it. They must not both stop, because the
// purge that frees space needs one of them for a quorum.
func TestTwoDisksFillAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newCluster(Options{Seed: 1, Nodes: 3, Wait: synctest.Wait, Logf: t.Logf})
		c := calls{world: w}
		w.ears["call"] = &c
		w.checkpoints, w.logTail = 2*time.Second, 100
		defer w.stopAll()
		if !w.startAll() || !w.eventually(formTime, func() bool { return w.metaLeader() != nil }) {
			t.Fatal("no cluster", w.failures())
		}
		for _, n := range w.nodes {
			n.disk.setFree(1 << 29)
		}
		c.call(w.nodes[0], "$JS.API.STREAM.CREATE."+streamName, base.JSON(map[string]any{"name": streamName, "subjects": []string{"s"}, "num_replicas": 3}))
		if !w.eventually(formTime, func() bool { return w.leader() != nil }) {
			t.Fatal("no stream")
		}
		sleep(5 * time.Second) // until all servers know each other
		leader := w.leader()
		for _, n := range w.nodes {
			for _, other := range w.nodes {
				if n != leader && other != leader {
					w.network.SetLag(n.name, other.name, 600*time.Millisecond)
				}
			}
		}
		sleep(2 * time.Second) // until news between the followers takes longer than two checks of a disk
		for _, n := range w.nodes {
			if n != leader {
				n.disk.setFree(1 << 20)
			}
		}
		sleep(5 * time.Second)
		answer := c.call(leader, "$JS.API.STREAM.PURGE."+streamName, nil)
		if answer == nil {
			t.Fatal("the purge was not answered")
		}
		if !bytes.Contains(answer.Payload, []byte(`"success":true`)) {
			t.Errorf("the purge was answered with %s", answer.Payload)
		}
	})
}
