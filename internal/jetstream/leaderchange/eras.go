package leaderchange

import (
	"maps"
	"math"
	"sync"
	"time"

	"weir/internal/base"
)

// answerTime is how long after a change of leader a message from before the change may stay
// unanswered. Then it is refused, because the leader that should have answered may be lost or have
// no link to this node.
const answerTime = 4 * time.Second

// leaderlessTime is how long a stream without a leader is remembered. Such a stream was deleted or
// has no majority. The time is longer than any delay of an earlier leader's FrameAsk.
const leaderlessTime = 10 * time.Minute

// eras records the leaders that this node knows for each stream, and when it learned of each.
// Messages that were published here before that may be older than messages that the leader has
// stored.
type eras struct {
	mu     sync.Mutex
	groups map[base.GroupID]*leaders
	// changes lists the changes of leader whose answerTime has not passed, oldest first.
	changes []change
	cleaned time.Time // when forgetLocked last searched
}

// leaders holds the last two leaders of a stream.
type leaders struct {
	asked        uint64 // the term of the last leader that asked for barriers
	last, before era
	left         time.Time // when the last leader withdrew or was lost; zero while it leads
}

// era is the period of one leader, as this node sees it.
type era struct {
	term  uint64
	node  base.NodeID
	since uint64 // the number of the last message published here before the era
}

// change is a change of a stream's leader. last is the number of the last message that was
// published here before it, and due the end of its answerTime.
type change struct {
	group base.GroupID
	last  uint64
	due   time.Time
}

// LeaderCame is called when this node learns of a new leader, before any message is sent there.
func (p *Publishers) LeaderCame(node base.NodeID, group string, rank int32) {
	id, x := GroupOf(group), era{uint64(rank), node, p.last.Load()}
	p.eras.forgetFormerLife(id, x, p.Clock.Now())
	p.eras.heard(id, x)
}

// forgetFormerLife accepts a leader with a lower term if the last leader has been gone for
// answerTime, because terms go back when a group begins again. No earlier message is repeated.
func (e *eras) forgetFormerLife(id base.GroupID, x era, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.groups[id]; l != nil && x.term < l.last.term && !l.left.IsZero() && now.Sub(l.left) >= answerTime {
		*l = leaders{last: x, before: era{since: x.since}}
	}
}

func (e *eras) heard(id base.GroupID, x era) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.heardLocked(id, x)
}

func (e *eras) heardLocked(id base.GroupID, x era) *leaders {
	l := e.groups[id]
	if l == nil {
		l = new(leaders)
		e.groups[id] = l
	}
	if x.term > l.last.term {
		l.before, l.last = l.last, x
	}
	if x.term == l.last.term {
		l.left = time.Time{}
	}
	return l
}

// left notes that the last leader of a stream may lead no more.
func (e *eras) left(node base.NodeID, id base.GroupID, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.groups[id]; l != nil && l.last.node == node {
		l.left = now
	}
}

// lost is like left, for all streams that a node leads.
func (e *eras) lost(node base.NodeID, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, l := range e.groups {
		if l.last.node == node && l.left.IsZero() {
			l.left = now
		}
	}
}

// forgetLocked drops the streams that have had no leader for leaderlessTime. That may include a
// stream whose leader has withdrawn only some subjects. It does no harm, because no message to an
// earlier leader is still unanswered by then.
func (e *eras) forgetLocked(now time.Time) {
	if now.Sub(e.cleaned) < leaderlessTime/4 {
		return
	}
	e.cleaned = now
	maps.DeleteFunc(e.groups, func(_ base.GroupID, l *leaders) bool {
		return !l.left.IsZero() && now.Sub(l.left) >= leaderlessTime
	})
}

// isLast reports whether this node knows no later leader.
func (e *eras) isLast(id base.GroupID, x era) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	l := e.groups[id]
	return l == nil || l.last.term <= x.term
}

// beganAfter returns the number of the last message before the era of a term, or 0 if that is not
// the last era.
func (e *eras) beganAfter(id base.GroupID, term uint64) uint64 {
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.groups[id]; l != nil && l.last.term == term {
		return l.last.since
	}
	return 0
}

// asked records a leader's FrameAsk, and returns the era before that leader's. If a later leader is
// known, that leader may have got any message, so the returned era allows no repeats. stale is true
// if a later leader has asked already.
func (e *eras) asked(id base.GroupID, x era) (before era, stale bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	l := e.heardLocked(id, x)
	if x.term < l.asked {
		return before, true
	}
	l.asked = x.term
	if x.term < l.last.term {
		return era{since: math.MaxUint64}, false
	}
	return l.before, false
}

// handedOver records that the message with this number went to the next leader. No older message
// may be sent there after it.
func (e *eras) handedOver(id base.GroupID, number uint64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.groups[id]; l != nil {
		l.before.since = max(l.before.since, number)
	}
}

// LeaderLeft is called when a node takes no more messages for a stream.
func (p *Publishers) LeaderLeft(node base.NodeID, group string) {
	p.left(node, GroupOf(group), p.Clock.Now())
	p.expectAnswers(GroupOf(group))
}

// LeaderStopped is called when this node takes no more messages for a stream.
func (p *Publishers) LeaderStopped(id base.GroupID) { p.left(p.Self, id, p.Clock.Now()) }

// expectAnswers starts answerTime for all messages that were published to a stream until now.
func (p *Publishers) expectAnswers(id base.GroupID) {
	p.eras.mu.Lock()
	defer p.eras.mu.Unlock()
	due := p.Clock.Now().Add(answerTime)
	if n := len(p.changes); n > 0 && p.changes[n-1].group == id && due.Sub(p.changes[n-1].due) < answerTime/16 {
		p.changes[n-1].last = p.last.Load() // a leader that withdraws is reported once for each subject
		return
	}
	p.changes = append(p.changes, change{id, p.last.Load(), due})
	if len(p.changes) == 1 {
		p.Clock.AfterFunc(answerTime, p.refuseLate)
	}
}

// refuseLate refuses the messages whose answerTime has passed.
func (p *Publishers) refuseLate() {
	p.eras.mu.Lock()
	now, late := p.Clock.Now(), make(map[string]uint64)
	for len(p.changes) > 0 && !p.changes[0].due.After(now) {
		late[QueueGroup(p.changes[0].group)] = p.changes[0].last
		p.changes = p.changes[1:]
	}
	p.forgetLocked(now)
	if len(p.changes) > 0 {
		p.Clock.AfterFunc(p.changes[0].due.Sub(now), p.refuseLate)
	}
	p.eras.mu.Unlock()
	p.refuse(p.each(func(x *sentMessage) bool { return x.number <= late[x.group] }))
}
