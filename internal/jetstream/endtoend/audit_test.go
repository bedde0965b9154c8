package endtoend

import (
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A request succeeds just before its server is lost. The client's server cannot know that, and must
// not put a failure on record.
func TestAuditHasNoFailureOfAnsweredRequest(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		leader := r.Server(r.Stream("S", 3).Cluster.Leader)
		time.Sleep(10 * time.Second) // the servers forget the creation
		nc := r.At(t, (leader+1)%3)
		audits := r.Listen(nc, "API")
		r.Must(nc, "STREAM.PURGE.S", nil)
		r.Next(audits)
		r.Kill(leader)
		if m, err := audits.NextMsg(10 * time.Second); err == nil {
			t.Errorf("got %s", m.Data)
		}
	})
}
