package jsapi

import (
	"fmt"

	"weir/internal/jetstream/jsroute"
	"weir/internal/protocol/apierr"
)

// A cluster that has lost contact with the other clusters of a super cluster may be too small to
// elect a meta leader. It keeps serving the streams that it has. Requests that only read the meta
// state are answered from this node's copy. Other requests fail with an error that gives the
// reason.

// answerCutOff answers a held call from this node's meta state, if this cluster is cut off and the
// call is a read-only request for the meta leader. It reports whether it took the call.
func (c *call) answerCutOff() bool {
	if c.endpoint.by != jsroute.MetaLeader || c.endpoint.writes || c.endpoint.system || c.passedOn() || c.node == nil {
		return false
	}
	if linked, servers, clusters := c.node.Meta().InSight(); clusters == 1 || linked > servers/2 {
		return false
	}
	c.scans = true // the call must not move to the scanners, which would route it again
	return c.endpoint.queue(c.svc, c).Push(c.Account, func() { c.fail(c.handle()) })
}

// minority returns the error for a call that cannot be answered because no majority of the servers
// is connected. Otherwise it returns nil.
func (c *call) minority() *apierr.Error {
	if c.answerer() != jsroute.MetaLeader || c.node == nil {
		return nil
	}
	linked, servers, clusters := c.node.Meta().InSight()
	if linked > servers/2 {
		return nil
	}
	where := ""
	if clusters > 1 {
		where = " of all clusters"
	}
	err := *apierr.JSClusterNotAvailErr
	if s := c.node.Meta().Stalemate(); s != nil {
		err.Description += ": " + s.Cause() + `. "weir status" says what helps`
		return &err
	}
	if servers == 0 {
		err.Description += ": this server has not joined the cluster yet"
		return &err
	}
	err.Description += fmt.Sprintf(": only %d of the %d servers%s are connected. Creating, changing and deleting streams needs a majority", linked, servers, where)
	return &err
}
