package replica

import (
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
)

// keepJobs raises the log to groupstate.JobsStayLevel ahead of the next command, if that level
// matters to the stream and the upgrade is finished.
func (s *Stream) keepJobs(a *meta.Assignment) error {
	if !a.Config.AllowMsgSchedules && !groupstate.NeedsConsumers(a.Config) && !a.Config.AwaitsInterest() {
		return nil
	}
	return s.raiseIfAllowed(groupstate.JobsStayLevel)
}
