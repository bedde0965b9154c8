package ingest

import (
	"cmp"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/raft/rafthost"
	"weir/internal/state/groupstate"
)

// ProposeGathered proposes the gathered commands, as far as the limits for commands in flight
// allow. If this replica no longer leads, it forwards them to the next leader. If the group is
// overloaded, the publishers get an error.
func (in *Ingest) ProposeGathered() {
	if !in.proposeGathered() {
		in.forward()
	}
}

// proposeGathered proposes the gathered commands. It returns false if the ingest's role is not
// leading.
func (in *Ingest) proposeGathered() bool {
	refused, leads := in.propose()
	// Not under the lock: a reply may be to a subject of this very stream.
	for _, reply := range refused {
		in.refuse(reply, apierr.JSStreamTooManyRequests)
	}
	return leads
}

// doubtPause is how long messages wait before the ingest asks again whether the time is known.
const doubtPause = 10 * time.Millisecond

// propose returns the reply subjects of the messages that the group refused.
func (in *Ingest) propose() (refused []string, leads bool) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.queued = false
	if in.role != leading {
		return nil, false
	}
	if in.node.TimeInDoubt != nil && in.node.TimeInDoubt() {
		in.node.Clock.AfterFunc(doubtPause, in.More)
		return nil, true
	}
	for in.mayProposeLocked() && !in.exceedsInflightLocked() && !in.awaitsHoldLocked() {
		b := in.nextLocked()
		if b == nil {
			break
		}
		switch {
		case b.barrier != nil: // queued for forwarding, but this replica leads again
			continue
		case b.staged:
			in.reserve(-b.size) // from now on its bytes count as staged
			in.restageLocked(b)
			continue
		case b.result != nil && b.result.refused:
			in.reserve(-b.size)
			in.nextSeq++ // see UnansweredEnd
			continue
		}
		b.first = in.nextSeq
		in.nextSeq += uint64(len(b.replies))
		b.sent = in.node.Clock.Now()
		in.sharing.noteProposed(b.begun, b.sent)
		cmd := b.command(groupstate.Origin{Proposer: in.Replica, Seq: b.first}, in.node.Stamp(b.sent).UnixNano(), in.node.limits.Load().batches.timeout())
		term, err := in.replica.Propose(cmd)
		b.term = term
		switch {
		case err == nil:
			in.underWayOf(b).add(b)
			in.expectCommandLocked(in.returning.cycle)
		case isOverloaded(err), errors.Is(err, rafthost.ErrTooLarge):
			refused = append(refused, b.refusable()...)
			in.reserve(-b.size)
			b.drop()
			in.recycle(b)
		default: // leadership is lost, and LeaderChange will be called soon
			in.putBack(b)
			return refused, true
		}
	}
	return refused, true
}

// mayProposeLocked reports whether another command may be put in flight. Each command costs a write
// and a sync on every replica. So a few small messages wait for the command in flight and share the
// next one, unless that would take long.
func (in *Ingest) mayProposeLocked() bool {
	if in.starting > 0 || in.awaitsReturnsLocked() {
		return false
	}
	n := len(in.inflight.list)
	if len(in.full) > 0 && in.full[0].urgent {
		return len(in.urgent.list) < maxUrgent
	}
	if len(in.full) > 0 && len(in.full[0].cmd) >= MaxCommandBytes/2 {
		return n < maxLargeInflight || in.isSpacedLocked()
	}
	return n == 0 || n < maxInflight && (in.bytes >= sharedBytes || in.round > shortRound) || in.isSpacedLocked()
}

// isSpacedLocked reports whether a further command may follow those in flight because the majority
// is far away; see base.Spacing. If it is too early for that, a timer proposes the command later.
func (in *Ingest) isSpacedLocked() bool {
	spacing, list := in.replica.Spacing(), in.inflight.list
	if spacing == 0 || len(list) >= base.MaxOverlaps || in.open == nil && len(in.full) == 0 {
		return false
	}
	wait := spacing - in.node.Clock.Now().Sub(list[len(list)-1].sent).Abs()
	if wait > 0 && !in.awaitsSpacing {
		in.awaitsSpacing = true
		in.node.Clock.AfterFunc(wait, in.endSpacing)
	}
	return wait <= 0
}

func (in *Ingest) endSpacing() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.awaitsSpacing = false
	in.proposeSoonLocked()
}

// exceedsInflightLocked reports whether the next command must wait because it would put too many
// bytes in flight, for this stream or for all streams of the node. A stream with no command in
// flight never waits, so each stream continues when its own commands are applied.
func (in *Ingest) exceedsInflightLocked() bool {
	before, next := in.inflight.bytes+in.urgent.bytes, in.open
	if len(in.full) > 0 {
		next = in.full[0]
	}
	if next == nil || before == 0 {
		return false
	}
	if before+len(next.cmd) > sharedBytes && int(in.node.inflight.Load())+len(next.cmd) > maxInflightOfAll {
		return true
	}
	return next != in.open && before+len(next.cmd) > min(maxInflightBytes, in.node.limits.Load().backlog.ofAll()/8)
}

func (in *Ingest) nextLocked() *batch {
	b := in.next()
	in.calmDownLocked()
	return b
}

// recycle returns b to the node's pool. Streams keep no spare batches, because thousands of them
// may be idle.
func (in *Ingest) recycle(b *batch) {
	if cap(b.cmd) <= 2*MaxCommandBytes && b.result == nil {
		clear(b.replies)
		clear(b.parts)
		b.replies = b.replies[:0]
		in.node.spare.Put(b)
	}
}

// underWay lists the commands that were proposed and are not applied yet, in order.
type underWay struct {
	list  []*batch
	bytes int
	ofAll *atomic.Int64 // Node.inflight
}

func (u *underWay) add(b *batch) {
	u.list = append(u.list, b)
	u.count(len(b.cmd))
}

func (u *underWay) count(bytes int) {
	u.bytes += bytes
	u.ofAll.Add(int64(bytes))
}

// take removes the command that begins with a request number; nil if there is none.
func (u *underWay) take(first uint64) *batch {
	for i, b := range u.list {
		if b.first == first {
			u.list = slices.Delete(u.list, i, i+1)
			u.count(-len(b.cmd))
			return b
		}
		if b.first > first {
			break
		}
	}
	return nil
}

// takeBefore removes the commands of earlier terms.
func (u *underWay) takeBefore(term uint64) []*batch {
	n := 0
	for ; n < len(u.list) && u.list[n].term < term; n++ {
		u.count(-len(u.list[n].cmd))
	}
	list := u.list[:n:n]
	u.list = slices.Clone(u.list[n:])
	return list
}

// underWayOf returns the list that tracks b while it is in flight.
func (in *Ingest) underWayOf(b *batch) *underWay {
	if b.urgent {
		return &in.urgent
	}
	return &in.inflight
}

// takeUnderWayLocked removes the commands of earlier terms that are under way, in order.
func (in *Ingest) takeUnderWayLocked(term uint64) []*batch {
	list := slices.Concat(in.inflight.takeBefore(term), in.urgent.takeBefore(term))
	slices.SortFunc(list, func(a, b *batch) int { return cmp.Compare(a.first, b.first) })
	return list
}

func (in *Ingest) isUnderWayLocked() bool { return len(in.inflight.list)+len(in.urgent.list) > 0 }

// from reports whether no command of u has a request number below end.
func (u *underWay) from(end uint64) bool { return len(u.list) == 0 || u.list[0].first >= end }
