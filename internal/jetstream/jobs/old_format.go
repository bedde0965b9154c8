package jobs

import (
	"context"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
)

// Until the upgrade to format 11 is finished, the logs know no ChangeJob, and remember no request.
// An operator can still retry failed and dead jobs, and remove those that no worker has, because
// these steps have older commands. compat(0.10.0)

// ErrNeedsUpgrade refuses everything else.
var ErrNeedsUpgrade = apierr.WeirNeedsUpgrade("requests about jobs need Weir 0.11.0 on all servers, and then weir upgrade finish")

func (s *Service) hasOldFormat() bool { return s.Node.Meta().Format() < groupstate.SafeChangeLevel }

// decideAlone stands in for Queue.decide. A plan holds without the log, and a change cannot be
// made.
func decideAlone(o outcome, change *groupstate.ChangeJob) (outcome, error) {
	if change != nil {
		return outcome{}, ErrNeedsUpgrade
	}
	return o, nil
}

// removeByDelete removes a job with an ordinary delete, while its runners withhold it.
func (q *Queue) removeByDelete(ctx context.Context, f *found) (outcome, error) {
	hasNoRunner := f.standing.Consumer == 0 && f.State != api.JobDelayed
	if hasNoRunner || f.State == api.JobGivenUp {
		return outcome{}, ErrNeedsUpgrade
	}
	o, err := q.withhold(ctx, "", f, &groupstate.DeleteMsg{Seq: f.Seq, NoErase: true})
	if o.Changed > 0 && f.Tracked && f.Repeat == nil {
		o.Lost = "the upgrade is not finished"
	}
	return o, err
}
