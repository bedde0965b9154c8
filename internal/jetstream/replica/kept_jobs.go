package replica

import (
	"weir/internal/state/groupstate"
	"weir/internal/state/meta"
	"weir/internal/state/stream"
)

// keepJobs raises the log ahead of the next command, if the rules for jobs matter to the stream. It
// chooses the highest level of these rules that the cluster's format has.
func (s *Stream) keepJobs(a *meta.Assignment) error {
	c := a.Config
	mayHoldJobs := c.AllowMsgSchedules || groupstate.NeedsConsumers(c) || c.AwaitsInterest()
	switch {
	case !mayHoldJobs && c.Metadata[stream.TenantOption] == "":
		return nil
	case s.env.mayStore(groupstate.SafeQueueLevel) == nil:
		return s.raiseIfAllowed(groupstate.SafeQueueLevel)
	}
	return s.raiseIfAllowed(groupstate.JobsStayLevel)
}
