package jetstream

import (
	"syscall"
	"testing"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
)

func TestNextAction(t *testing.T) {
	for _, c := range []struct {
		name string
		now  situation
		want action
	}{
		{"new", situation{}, open},
		{"works", situation{condition: replica.Working, replaceable: true}, keep},
		{"about to stop", situation{condition: replica.Stopping, replaceable: true}, keep},
		{"needs a newer version", situation{unsupported: true}, shelve},
		{"in memory before a restart", situation{memory: true, erased: true}, reportLost},
		{"erased and asked", situation{memory: true, erased: true, surveyed: true, asked: true}, reportLost},

		{"damaged message", situation{condition: replica.DamagedStore, replaceable: true}, reportLost},
		{"damaged message, and needed for the majority", situation{condition: replica.DamagedStore}, reopen},
		{"damaged log", situation{condition: replica.Corrupt, replaceable: true}, reportLost},
		{"damaged log, and needed for the majority", situation{condition: replica.Corrupt}, keep},
		{"damaged log of the only replica", situation{condition: replica.Corrupt, soleDamagedLog: true}, reopen},
		{"forgot its members", situation{condition: replica.ForgotMembers, replaceable: true}, reportLost},
		{"disk full", situation{condition: replica.OutOfRoom, replaceable: true}, keep},
		{"I/O error", situation{condition: replica.Broken, replaceable: true}, keep},

		{"its replacement is assigned", situation{condition: replica.Corrupt, replaceable: true, replaced: true}, remove},
		{"moved away and back", situation{condition: replica.Working, replaced: true}, remove},

		{"files of another stream", situation{condition: replica.Working, foreign: true}, setAside},
		{"memory of another stream", situation{condition: replica.Working, foreign: true, memory: true}, discard},

		{"too damaged to open", situation{openError: base.ErrCorrupt, replaceable: true}, reportLost},
		{"too damaged to open, and needed for the majority", situation{openError: base.ErrCorrupt}, wait},
		{"too damaged to open in memory", situation{openError: base.ErrCorrupt, memory: true}, reportLost},
		{"no descriptors to open it", situation{openError: syscall.EMFILE, replaceable: true}, wait},

		{"its replacement is asked", situation{condition: replica.Corrupt, replaced: true, surveyed: true, asked: true}, remove},
		{"asked", situation{condition: replica.Working, surveyed: true, asked: true}, answerSurvey},
		{"asked after a restart", situation{surveyed: true, asked: true}, openAndAnswer},
		{"asked before it was opened in memory", situation{memory: true, surveyed: true, asked: true}, answerSurvey},
		{"has answered", situation{condition: replica.Surveyed, surveyed: true}, wait},
		{"survey dropped", situation{condition: replica.Surveyed}, reopen},
		{"chosen by a survey", situation{condition: replica.Surveyed, memory: true, replaced: true, seeds: true}, inherit},
		{"not chosen by a survey", situation{condition: replica.Surveyed, memory: true, replaced: true}, remove},
	} {
		if got := nextAction(c.now); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// TestNoConditionDeletesData tries all situations. Whatever is wrong with a replica, it is deleted
// only after the meta state has assigned a replacement. A replica with data is reported as lost
// only if other replicas can take its place.
func TestNoConditionDeletesData(t *testing.T) {
	for condition := replica.NotOpen; condition <= replica.Broken; condition++ {
		for facts := range 1 << 11 {
			is := func(bit int) bool { return facts>>bit&1 == 1 }
			now := situation{
				condition: condition, replaced: is(0), seeds: is(0) && is(1), unsupported: is(2), memory: is(3), erased: is(3) && is(4),
				replaceable: is(5), soleDamagedLog: is(6), surveyed: is(7), asked: is(7) && is(8), foreign: is(9),
			}
			if is(10) {
				now.openError = base.ErrCorrupt
			}
			hasNoData := now.erased || now.memory && now.openError != nil
			switch next := nextAction(now); {
			case (next == remove || next == inherit) && !now.replaced, next == discard && !(now.foreign && now.memory),
				next == reportLost && !hasNoData && !now.replaceable:
				t.Errorf("%s in the situation %+v", next, now)
			}
		}
	}
}
