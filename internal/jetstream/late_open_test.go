package jetstream_test

import (
	"strings"
	"sync/atomic"
	"testing"

	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
)

// failedOpens counts the log lines about replicas that cannot be opened.
type failedOpens struct {
	testing.TB
	atomic.Int32
}

func (f *failedOpens) Logf(format string, _ ...any) {
	if strings.Contains(format, "cannot open stream") {
		f.Add(1)
	}
}

// A shutdown stops the Raft host before it waits for its tasks, one of which may open a stream.
func TestOpenDuringShutdownLogsNoError(t *testing.T) {
	logged := &failedOpens{TB: t}
	h := nodetest.StartNode(logged, nodetest.NewMemFS())
	h.Until("the node is healthy", func() bool { return h.Node.Healthy() == nil })
	a := *h.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 1)).Assignment()
	a.Name, a.Group = "NEW", a.Group+1
	r, _, _ := a.ReplicaOn(h.Node.ID())
	h.Node.CancelTasks()
	h.Node.Host().Stop()
	if opened := h.Node.OpenAssigned(&a, r); opened || logged.Load() > 0 {
		t.Errorf("opened: %t, errors in the log: %d", opened, logged.Load())
	}
	if err := h.Node.FailureOf(a.Group, r); err != nil {
		t.Errorf("the replica counts as failed: %v", err)
	}
}
