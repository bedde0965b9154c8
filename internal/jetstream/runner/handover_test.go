package runner

import (
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// A runner vouches for the replicated state only if it has delivered nothing since it was drained.
func TestHandoverOnlyAfterACompleteDrain(t *testing.T) {
	drain := func(w *world) {
		w.run.Drain(DrainTime, func() {})
		w.settle()
	}
	for name, c := range map[string]struct {
		before func(*world)
		want   bool
	}{
		"drained":     {drain, true},
		"not drained": {func(*world) {}, false},
		"not committed": {func(w *world) {
			w.set(func() { w.stalled = true })
			w.pull("a", "1")
			w.settle()
			drain(w)
		}, false},
		"delivered again": {func(w *world) {
			drain(w)
			w.pull("a", "1")
			w.after(DrainTime + time.Millisecond)
		}, false},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, api.ConsumerConfig{AckPolicy: api.AckExplicit}, func(w *world) {
				w.publish("s", "1")
				c.before(w)
				told := false
				w.run.CloseForSuccessor(func(Handover) { told = true })
				w.settle()
				if told != c.want {
					w.t.Errorf("the runner hands over: %t", told)
				}
			})
		})
	}
}
