package jobs

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

func TestWaitOutlastsAnOutageAndKeepsToItsJob(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		end := time.Now().Add(10 * time.Minute)
		nc := s.connect(func(m *nats.Msg) (string, bool) {
			if !strings.Contains(string(m.Data), `"ref":"t.k.key~id","seq":7`) {
				return `{"job":{"ref":"t.k.key~id","seq":7,"state":"running"}}`, true
			}
			return `{"job":{"state":"done","output":42}}`, time.Now().After(end)
		})
		var output int
		check(t, New(nc, Config{}).Wait(t.Context(), "t.k.key", &output))
		equal(t, "the output", output, 42)
		equal(t, "it is at most 30 seconds late", time.Since(end) < 30*time.Second, true)
	})
}
