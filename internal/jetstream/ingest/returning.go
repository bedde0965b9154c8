package ingest

import (
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/groupstate"
)

// returning lets publishers that wait for each ack share one sync.
//
// Such publishers return a moment after their acks. If the first of them were proposed at once, the
// others would wait for its sync and then for their own. So the next command waits for all that
// were just answered, for one round of commit at most. It does so only where they have returned in
// time round after round, which publishers with a pace of their own do not. Waiting changes no
// order, and a timer or the command in flight always ends it.
//
// Ingest.mu guards all fields but next. Times are those of Clock.Elapsed.
type returning struct {
	answered, missing int           // publishers of this round; both 0 between rounds
	deadline          time.Duration // for the missing ones
	cycle             time.Duration // the most from one command to the next, as of the last usual round
	trust             int           // grows with each round in which they return in time

	timer base.Timer   // set while a command waits for the deadline
	next  atomic.Int64 // see Ingest.NextCommand
}

const (
	// Commands wait from enoughTrust on. Trust lasts if three of four rounds return in time.
	enoughTrust, mostTrust = 6, 24
	missCost               = 3
	// A round counts as returned without one publisher in strayPart, which may have left.
	strayPart = 8

	// Waiting gains nothing if a sync takes less than costlySync, or if a round takes more than
	// mostSyncs of them, because the time then goes elsewhere.
	costlySync = 900 * time.Microsecond
	mostSyncs  = 8
	// Commands beyond these sizes come from publishers that stream, and are better overlapped.
	mostReturning      = 256
	mostReturningBytes = 256 << 10
)

func (r *returning) isTrusted() bool { return r.trust >= enoughTrust }

// settle ends the round if all publishers have returned, or their time is over.
func (r *returning) settle(now time.Duration) {
	if r.answered == 0 || r.missing > 0 && now < r.deadline {
		return
	}
	if r.missing <= r.answered/strayPart {
		r.endRound(1)
	} else {
		r.endRound(-missCost)
	}
}

func (r *returning) endRound(trust int) {
	r.answered, r.missing, r.trust = 0, 0, min(max(r.trust+trust, 0), mostTrust)
	r.stopTimer()
}

func (r *returning) stopTimer() {
	if r.timer != nil {
		r.timer.Stop()
		r.timer = nil
	}
}

// patienceLocked returns how long it may pay to wait for the publishers of b, or 0.
func (in *Ingest) patienceLocked(b *batch) time.Duration {
	isSmall := in.returning.answered+len(b.replies) <= mostReturning && b.size < mostReturningBytes
	if in.node.SyncTime == nil || in.rules.Storage == api.MemoryStorage || b.kind != groupstate.KindPublish || !isSmall {
		return 0
	}
	sync := min(in.node.SyncTime(), in.round) // a round need not wait for this disk
	if sync < costlySync || in.round > mostSyncs*sync {
		return 0
	}
	if in.returning.isTrusted() {
		return min(in.round, 2*sync) // a publisher that is left behind loses a round
	}
	// Other publishers send as many messages as were answered in the time of a whole sync.
	return sync * 3 / 4
}

// expectReturnsLocked notes that the publishers of b are about to get their acks.
func (in *Ingest) expectReturnsLocked(b *batch) {
	r, patience, answered := &in.returning, in.patienceLocked(b), 0
	for i := 0; patience > 0 && i < len(b.replies); i++ {
		if b.replies[i] != "" {
			answered++
		}
	}
	if answered == 0 {
		r.endRound(-missCost)
		return
	}
	now := in.node.Clock.Elapsed()
	r.settle(now)
	r.stopTimer()
	r.answered, r.missing, r.deadline = r.answered+answered, r.missing+answered, now+patience
	r.cycle = in.round + patience
	in.expectCommandLocked(patience)
}

// noteReturnLocked counts a message whose publisher wants an ack.
func (in *Ingest) noteReturnLocked() {
	r := &in.returning
	if r.missing == 0 {
		return
	}
	now := in.node.Clock.Elapsed()
	if now < r.deadline {
		r.missing--
	}
	r.settle(now)
}

// awaitsReturnsLocked reports whether the open command waits for the publishers that were just
// answered, or for those of the command in flight.
func (in *Ingest) awaitsReturnsLocked() bool {
	r := &in.returning
	if !r.isTrusted() || in.role != leading || in.open == nil || len(in.full) > 0 || in.messages > mostReturning || in.bytes >= mostReturningBytes {
		return false
	}
	now := in.node.Clock.Elapsed()
	r.settle(now)
	if r.missing > 0 && r.timer == nil {
		r.timer = in.node.Clock.AfterFunc(r.deadline-now, in.endWait)
	}
	return r.missing > 0 || len(in.inflight.list) > 0
}

func (in *Ingest) endWait() {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.returning.stopTimer()
	in.proposeSoonLocked()
}

func (in *Ingest) expectCommandLocked(within time.Duration) {
	if in.returning.isTrusted() {
		in.returning.next.Store(int64(in.node.Clock.Elapsed() + within))
	}
}

// NextCommand returns the time, by Clock.Elapsed, until which the ingest will probably propose a
// command whose sync other entries can share. It is in the past if no command is expected. It takes
// no lock.
func (in *Ingest) NextCommand() time.Duration { return time.Duration(in.returning.next.Load()) }
