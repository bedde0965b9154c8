package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/links/sockets"
	"weir/internal/router"
)

// # Stalls
//
// A data link that brings nothing for deadAfter leaves the mesh, and the handler and the router
// learn of it as of a link that has ended. But its connection and its queue stay for
// Config.StallTime, because closing them would lose core messages; see router/stalled.go. Such a
// link is stalled. Of the frames that it receives, it handles only core messages. All other frames
// are lost, as they would be with the connection.
//
// A stalled link joins the mesh again with a handshake, and is a new link from then on:
//
//  1. A side sends frameStall with the number of a new round, after each deadAfter of silence. A
//     side that receives a higher round than its own stalls too, and sends that round.
//  2. A side that receives frameStall of its own round sends frameResume.
//  3. A side that receives frameResume of its own round joins the mesh.
//
// So a side handles a request only if the peer has sent it after step 2, and the line has not been
// silent for deadAfter since.
//
// A stalled link ends early when a new data link or a new run of the peer connects, when its queue
// overflows, or when other connections to the peer work and it stays silent.

var errStallEnded = errors.New("its connection stays silent although others work")

// stallStep is the body of frameStall and frameResume. Only frameResume has the announcement.
type stallStep struct {
	Round uint64 `json:"round"`
	announcement
}

// stalling is the state of a data link that may stall.
type stalling struct {
	possible bool        // it is a data link inside the cluster
	round    uint64      // only the reader uses it
	out      atomic.Bool // the link has left the mesh
	behind   atomic.Bool // set from a stall until the peer's interest is known again
	// overtaken is how long the Raft link has worked in this link's silence. Guarded by mesh.mu.
	overtaken time.Duration
}

// stall takes a link out of the mesh, unless it is out already, and begins a round. why is the
// reason for the log.
func (l *link) stall(round uint64, why error) {
	if !l.stalling.out.Swap(true) {
		l.stalling.behind.Store(true)
		l.mesh.leave(l, why, true)
		l.pacing.reset()
		sockets.RetransmitOften(l.conn, max(l.mesh.present.Load().StallTime, deadAfter)+deadAfter)
	}
	l.stalling.round = round
	l.sendControl(appendFrame(nil, frameStall, base.JSON(stallStep{Round: round})))
}

// mayStall reports whether the link outlasts a silence.
func (l *link) mayStall() bool {
	l.out.Lock()
	defer l.out.Unlock()
	return l.stalling.possible && l.failure == nil && l.mesh.present.Load().StallTime > deadAfter
}

// handleStallStep handles frameStall and frameResume.
func (l *link) handleStallStep(t frameType, body []byte) error {
	var step stallStep
	if err := json.Unmarshal(body, &step); err != nil {
		return fmt.Errorf("%w: %w", errMalformed, err)
	}
	if t == frameStall && step.Round > l.stalling.round {
		l.stall(step.Round, errUnheard)
	}
	switch {
	case !l.stalling.out.Load() || step.Round != l.stalling.round:
	case t == frameStall:
		step.announcement = announcement{Info: l.mesh.Info(), Peers: l.mesh.addresses()}
		l.sendControl(appendFrame(nil, frameResume, base.JSON(step)))
	default:
		return l.resume(&step.announcement)
	}
	return nil
}

// resume puts a stalled link back into the mesh.
func (l *link) resume(a *announcement) error {
	if a.Info.Node != l.info.Node || a.Info.Name != l.info.Name {
		return refuseRenamed
	}
	a.Info.Addr = reachable(a.Info.Addr, l.conn)
	l.stalling.out.Store(false)
	if r := l.mesh.register(l, &hello{Info: a.Info, Peers: a.Peers}); r != nil {
		l.stalling.out.Store(true)
		return r
	}
	sockets.RetransmitOften(l.conn, 0)
	l.begin()
	return nil
}

// takesWhileStalled reports whether a stalled link handles a frame.
func takesWhileStalled(t frameType) bool {
	switch t {
	case frameMessage, frameToGroups, frameReturn, frameLeafMessage, frameCrossed, frameSender,
		frameOwnMessage, frameStall, frameResume, frameRefuse:
		return true
	}
	return false
}

// admitAfterStall returns the queue groups that get the decoded message, or false if the message is
// dropped. Only a stalled link drops anything.
func (in *receiver) admitAfterStall(t frameType, queues []string) ([]string, bool) {
	if !in.link.stalling.out.Load() {
		return queues, true
	}
	queues, ok := router.AfterStall(&in.message.msg, queues)
	return queues, ok && t != frameOwnMessage && (len(queues) > 0 || t != frameToGroups && t != frameReturn)
}

// setStalledLocked records a node's stalled link, or with nil that it has none.
func (m *Mesh) setStalledLocked(node base.NodeID, l *link) {
	delete(m.stalled, node)
	if l != nil {
		base.Put(&m.stalled, node, l)
	}
	m.numStalled.Store(int64(len(m.stalled)))
}

// exceedsShareLocked reports whether a stalled link has more than its share of MaxPendingStalled.
// No publisher waits for it, and a server that is cut off has such a queue for each peer.
func (l *link) exceedsShareLocked() bool {
	most := l.mesh.cfg.MaxPendingStalled
	return l.stalling.out.Load() && most > 0 && int64(l.out.PendingLocked())*l.mesh.numStalled.Load() > most
}

// replaceStalledLocked ends the stalled links that a new link makes useless. It returns the link
// that must be down before l may register, or nil.
func (m *Mesh) replaceStalledLocked(l *link) (old *link) {
	for node, s := range m.stalled {
		switch {
		case s == l:
		case node == l.info.Node && (l.kind == linkData || s.incarnation != l.incarnation):
			old = s
		case node != l.info.Node && s.info.Name == l.info.Name:
			s.fail(errReplaced)
		}
	}
	return old
}

// checkStalls ends the stalled links that have waited long enough. It is called at each heartbeat.
//
// A link may stay silent after the line has woken up: a firewall may have forgotten the
// connection, and on older systems TCP pauses up to as long again as the stall has lasted.
// The two cannot be told apart, so the link gets only deadAfter then.
func (m *Mesh) checkStalls() {
	cfg := m.present.Load()
	m.mu.Lock()
	defer m.mu.Unlock()
	for node, l := range m.stalled {
		lastRead := time.Duration(l.stats.lastRead.Load())
		silence, p := m.cfg.Clock.Elapsed()-lastRead, m.peers[node]
		if p != nil && p.raft != nil && time.Duration(p.raft.stats.lastRead.Load())-lastRead > deadAfter {
			l.stalling.overtaken += heartbeatEvery
		} else {
			l.stalling.overtaken = 0
		}
		switch {
		case silence >= cfg.StallTime:
			l.fail(fmt.Errorf("no data for %v", cfg.StallTime))
		case l.stalling.overtaken >= deadAfter:
			l.fail(errStallEnded)
		}
	}
}

// endStalled forgets a stalled link that has ended.
func (m *Mesh) endStalled(l *link) {
	m.router.PeerResumed(l) // the router has only its interest from before the stall
	m.mu.Lock()
	m.setStalledLocked(l.info.Node, nil)
	m.mu.Unlock()
	if m.ctx.Err() == nil {
		m.cfg.Log.Warnf("Stalled route to %s ended: %v. Messages that still waited for it are lost", l.info.Name, l.failure)
	}
	m.wakeTargets()
}
