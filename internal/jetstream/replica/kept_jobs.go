package replica

import (
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// keepJobs raises the log to groupstate.JobsStayLevel ahead of the next command, if that level
// matters to the stream and the upgrade is finished.
func (s *Stream) keepJobs(a *meta.Assignment) error {
	matters := a.Config.AllowMsgSchedules || groupstate.NeedsConsumers(a.Config)
	if !matters || s.level.Load() >= groupstate.JobsStayLevel || s.env.mayStore(groupstate.JobsStayLevel) != nil {
		return nil
	}
	return s.propose(&groupstate.Raise{Level: groupstate.JobsStayLevel})
}
