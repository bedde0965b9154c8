package jobs

import (
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

func TestOnDeadKeepsItsLeaseUntilItEnds(t *testing.T) {
	for name, row := range map[string]struct {
		options WorkOptions
		want    string
	}{
		"it returns":       {want: "running running running done"},
		"the time limit":   {WorkOptions{Timeout: 7 * time.Second}, "running running retrying"},
		"the stop's limit": {WorkOptions{StopTimeout: 3 * time.Second}, "running retrying"},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *fakeServer) {
				row.options.OnDead = func(context.Context, JobInfo) error {
					time.Sleep(10 * time.Second)
					return nil
				}
				var polls atomic.Int64
				w := startWorker(t, s, row.options, true, nil, func(m *nats.Msg) (string, bool) {
					if strings.Contains(m.Subject, ".DEAD.") && len(m.Data) == 0 {
						return `{"job":{"ref":"a.b.~c"},"lease":"l"}`, polls.Add(1) == 1
					}
					return "{}", true
				})
				time.Sleep(time.Second)
				check(t, w.stop())
				var states []string
				for _, m := range s.messages() {
					var body struct{ Lease, State string }
					if json.Unmarshal(m.Data, &body) == nil && body.Lease == "l" {
						states = append(states, body.State)
					}
				}
				equal(t, "the states", strings.Join(states, " "), row.want)
				time.Sleep(10 * time.Second) // the handler ignores its context
			})
		})
	}
}
