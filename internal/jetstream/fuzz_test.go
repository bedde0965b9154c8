package jetstream_test

import (
	"testing"

	"weir/internal/jetstream"
	"weir/internal/jetstream/nodetest"
	"weir/internal/jetstream/replica"
)

// unlogged drops the log of a cluster, because F.Logf panics while a fuzz target runs.
type unlogged struct{ testing.TB }

func (unlogged) Logf(string, ...any) {}

func FuzzHandleFrame(f *testing.F) {
	const status = 10                            // the number of the RPC method of package peers
	c := nodetest.StartCluster(unlogged{f}, 1+1) // two nodes, because a single node forms no cluster
	n := c.All[0].Node
	f.Add(replica.FrameDeltas, []byte{1})
	f.Add(replica.FrameDeltas, []byte{})
	f.Add(jetstream.FrameCall, []byte("12345678\x0abody"))
	f.Fuzz(func(t *testing.T, kind byte, frame []byte) {
		if kind == jetstream.FrameCall && len(frame) > 8 && frame[8] != status {
			return // skip calls that would change the cluster
		}
		n.HandleFrame(c.All[1].Node.ID(), kind, frame)
	})
}
