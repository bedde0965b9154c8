package replica

import (
	"testing"

	"weir/internal/jetstream/runner"
)

// The idle runners are nil, so a look at any of them panics.
func TestBarrierLooksAtNoIdleRunner(t *testing.T) {
	s := new(Stream)
	s.acksDelete.Store(true)
	s.runners.env, s.runners.byID = new(runner.Env), map[uint64]*runner.Runner{1: nil, 2: nil}
	if n := len(s.deletingRunners()); n != 0 {
		t.Errorf("the barrier waits for %d idle runners", n)
	}
}
