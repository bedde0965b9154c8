package replica

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/raft/rafthost"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// fakeReplica is a replica whose leader the test chooses: another node, itself, or none.
type fakeReplica struct {
	*deltaOutbox
	queue    *deltaQueue
	lead     rafthost.LeaderInfo
	sent     []groupstate.Delta // the deltas sent to the other node
	commands int
	passedOn int
}

func newFakeReplica() *fakeReplica {
	r := &fakeReplica{lead: rafthost.LeaderInfo{Leader: 2, LeaderNode: 2}}
	r.deltaOutbox, r.queue = newDeltas(r, base.SystemClock)
	return r
}

func (r *fakeReplica) GroupID() base.GroupID       { return 300 }
func (r *fakeReplica) Leader() rafthost.LeaderInfo { return r.lead }
func (r *fakeReplica) Leads() bool                 { return r.lead.Self }
func (r *fakeReplica) flushSoon()                  {}
func (r *fakeReplica) checkSoon()                  {}
func (r *fakeReplica) nextPublish() time.Duration  { return 0 }
func (r *fakeReplica) Spacing() time.Duration      { return 0 }
func (r *fakeReplica) deltasCommitted(_, _ uint64) {}

func (r *fakeReplica) propose(groupstate.Command) error {
	r.commands++
	return nil
}

func (r *fakeReplica) sendDeltas(_ base.NodeID, frame []byte) {
	group, list, err := decodeDeltas(frame)
	base.Assert(err == nil && group == 300, "a frame for group %d: %v", group, err)
	r.sent = append(r.sent, list...)
}

func (r *fakeReplica) passOnAcks(_ uint64, list []groupstate.Delta) { r.passedOn += len(list) }

// tended calls Tend and returns how many deltas it resends.
func (r *fakeReplica) tended() int {
	r.Flush()
	r.sent = nil
	r.Tend(base.SystemClock.Now())
	r.Flush()
	return len(r.sent)
}

func (r *fakeReplica) did(id, epoch, ticket uint64) {
	r.Send(&runner.Delta{Consumer: id, Epoch: epoch, Ticket: ticket})
}

func (r *fakeReplica) verdict(id, epoch, ticket uint64, v consumer.Verdict) {
	r.Settled(groupstate.DeltaResult{ID: id, Epoch: epoch, Ticket: ticket, Verdict: v})
}

// A replaced runner may send one more delta in its last turn. That delta must not displace the
// deltas of the next runner.
func TestEpochsAreKeptApart(t *testing.T) {
	r := newFakeReplica()
	r.did(9, 2, 1)
	r.did(9, 1, 7) // a late delta of the previous epoch
	r.did(9, 2, 2)
	r.verdict(9, 1, 7, consumer.Stale)
	if u := r.waiting[9]; u == nil || len(u.list) != 2 || r.passedOn != 1 {
		t.Fatalf("%+v, %d passed on", u, r.passedOn)
	}
	r.verdict(9, 2, 2, consumer.Applied)
	if len(r.waiting) > 0 {
		t.Fatal("what was applied still waits")
	}
	r.did(9, 2, 3)
	r.did(9, 3, 1) // the next runner
	r.verdict(9, 3, 1, consumer.Applied)
	if len(r.waiting) > 0 || r.passedOn != 2 {
		t.Fatalf("deltas of an epoch that is over still wait, and %d were passed on", r.passedOn)
	}
}

// One lost delta makes all later deltas premature. They are resent once in total, not once for each
// verdict.
func TestPrematureDeltasAreRepeatedOnce(t *testing.T) {
	r := newFakeReplica()
	for ticket := range uint64(100) {
		r.did(9, 1, ticket+1)
	}
	r.Flush()
	r.sent = nil // the first 50 deltas were lost in transit
	for ticket := range uint64(50) {
		r.verdict(9, 1, ticket+51, consumer.Premature)
	}
	r.Flush()
	if len(r.sent) != 100 || r.sent[0].Ticket != 1 {
		t.Fatalf("%d deltas go out again", len(r.sent))
	}
}

// While the group has no leader, repeated deltas do not pile up.
func TestDeltasWaitForLeaderOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFakeReplica()
		r.lead = rafthost.LeaderInfo{}
		r.did(9, 1, 1)
		for range 10 {
			time.Sleep(time.Minute)
			if !r.Tend(time.Now()) {
				t.Error("nothing waits")
			}
		}
		r.lead.Leader = 2
		r.Flush()
		if len(r.sent) != 1 {
			t.Fatalf("%d deltas waited for a leader in place of one", len(r.sent))
		}
	})
}

// A delta is not resent while the leader still works through earlier deltas. It is resent once a
// later delta, of any consumer, has its verdict.
func TestLateDeltasAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newFakeReplica()
		r.did(7, 1, 1)
		time.Sleep(time.Second)
		r.did(8, 1, 1)
		time.Sleep(10 * time.Second)
		r.verdict(7, 1, 1, consumer.Applied)
		if n := r.tended(); n != 0 {
			t.Errorf("%d deltas are repeated before their turn", n)
		}
		r.did(9, 1, 1)
		r.verdict(9, 1, 1, consumer.Applied)
		if n := r.tended(); n != 1 || r.sent[0].Consumer != 8 {
			t.Errorf("%+v is repeated when one that was sent later has its verdict", r.sent)
		}
	})
}

// Only one command with deltas is in flight at a time.
func TestOneCommandIsUnderWay(t *testing.T) {
	r := newFakeReplica()
	r.lead.Self = true
	list := []groupstate.Delta{{Consumer: 9, Epoch: 1, Ticket: 1}}
	r.queue.Take(list)
	r.queue.Take([]groupstate.Delta{{Consumer: 9, Epoch: 1, Ticket: 2}, {Consumer: 9, Epoch: 1, Ticket: 3}})
	if r.commands != 1 || len(r.queue.waiting) != 2 {
		t.Errorf("%d commands, %d deltas wait", r.commands, len(r.queue.waiting))
	}
	r.queue.Applied()
	if r.commands != 2 || len(r.queue.waiting) != 0 || r.queue.size != 0 {
		t.Errorf("%d commands, %d deltas wait", r.commands, len(r.queue.waiting))
	}
	r.lead.Self = false
	r.queue.Take(list)
	if len(r.queue.waiting) != 0 {
		t.Error("a replica that does not lead takes deltas")
	}
}
