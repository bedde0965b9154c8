package jsapi

import (
	"context"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/meta"
)

// HoldRequest suspends the automatic changes that concern a server, or ends that hold. Without a
// server it applies to all.
type HoldRequest struct {
	Server string        `json:"server,omitempty"`
	For    time.Duration `json:"for,omitempty"`
	End    bool          `json:"end,omitempty"`
}

// IsValid reports whether the request has either a time or an end.
func (r *HoldRequest) IsValid() bool { return r.For > 0 && !r.End || r.For == 0 && r.End }

// HoldResponse lists the holds that are in force after a HoldRequest.
type HoldResponse struct {
	api.Response
	Holds []meta.Hold `json:"holds,omitempty"`
}

// serverHold answers $JS.API.SERVER.HOLD on the meta leader. The request exists only in Weir.
func (c *call) serverHold() *apierr.Error {
	var req HoldRequest
	if err := c.read(&req); err != nil {
		return err
	}
	if !req.IsValid() {
		return apierr.JSBadRequestErr
	}
	ctx, cancel := context.WithTimeout(c.svc.ctx, proposeTimeout)
	defer cancel()
	if err := c.node.Meta().Hold(ctx, req.Server, req.For); err != nil {
		return err
	}
	doc := HoldResponse{Response: c.response()}
	c.node.View(func(s *meta.State) { doc.Holds = s.Holds() })
	return c.answer(doc)
}
