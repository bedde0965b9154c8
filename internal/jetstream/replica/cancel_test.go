package replica_test

import (
	"testing"
	"testing/synctest"

	"weir/internal/jetstream/nodetest"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
)

func TestRunnerAnswersOnlyForItsEpochAndItsCancel(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := nodetest.StartCluster(t, 3)
		c.CreateStream(nodetest.StreamConfig("S", api.FileStorage, 3), c.All...)
		c.CreateConsumer("S", "C")
		s := c.Runner("S", "C").Stream("S")
		var id, epoch uint64
		s.View(func(m *groupstate.Machine) { id, epoch = m.Consumer("C").ID, m.Consumer("C").Epoch })
		for _, step := range []struct {
			epoch           uint64
			token           string
			release, agrees bool
		}{
			{epoch + 1, "a", false, false},
			{epoch, "a", true, false}, // it withholds nothing
			{epoch, "a", false, true},
			{epoch, "b", false, true}, // the cancel of a later leader
			{epoch, "a", true, false},
			{epoch, "b", true, true},
		} {
			if agrees, err := s.AskRunner(t.Context(), id, step.epoch, step.token, step.release); err != nil || agrees != step.agrees {
				t.Errorf("%+v: %v, %v", step, agrees, err)
			}
		}
	})
}
