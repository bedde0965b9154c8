package jsapi

import (
	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
)

// streamPurge answers $JS.API.STREAM.PURGE.<stream> on the stream's leader. It removes only
// messages that existed when the request was handled: all of them, those that match a filter, those
// below a sequence, or all but the newest.
func (c *call) streamPurge() *apierr.Error {
	var req api.StreamPurgeRequest
	wrong := c.decodeOptional(&req)
	if wrong == nil && req.Sequence > 0 && req.Keep > 0 {
		wrong = apierr.JSBadRequestErr
	}
	st, wrong := c.replica(wrong)
	if st == nil {
		return wrong
	}
	reader := st.Store().Reader()
	cmd := &groupstate.Purge{Filter: req.Subject, Below: req.Sequence, Keep: req.Keep, UpTo: reader.State().LastSeq}
	if req.Keep > 0 && subject.Valid(req.Subject) && subject.HasWildcard(req.Subject) {
		// Finding the newest messages may take seconds, so it is done here and not while the
		// command is applied.
		below, ok, err := reader.NthLast(subject.NewFilter(req.Subject), cmd.UpTo, req.Keep)
		if err != nil {
			return c.readFailed(st, err)
		}
		cmd.Below, cmd.Keep = 1, 0
		if ok {
			cmd.Below = below
		}
	}
	return c.proposeRemoval(st, cmd, func(r groupstate.Reply) *apierr.Error {
		// Buckets and job libraries purge single subjects all the time.
		allSubjects := req.Subject == "" || req.Subject == ">"
		if allSubjects && req.Sequence == 0 && req.Keep == 0 {
			c.svc.cfg.Logger.Noticef("Stream %s > %s was purged of %s by %s", c.Account, c.stream(), base.Counted(int(r.Purged), "message"), c.requester())
		}
		return c.answer(api.StreamPurgeResponse{
			SuccessResponse: api.SuccessResponse{Response: c.response(), Success: true}, Purged: r.Purged,
		})
	})
}
