package rafthost

import (
	"context"
	"fmt"
	"math"
	"time"

	"weir/internal/base"
	"weir/internal/base/fair"

	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"
)

// applyTask is one piece of work for the apply worker. A group's tasks run in order. Exactly one of
// entries, leader, call and stopped is set.
type applyTask struct {
	entries   []*pb.Entry
	committed time.Time     // when the entries were committed
	responses []*pb.Message // go to Raft once the entries are applied
	leader    *LeaderInfo
	before    uint64 // index of the last entry before this replica's leadership, if known
	call      func() error
	stopped   error
}

// applyState is used only by the apply worker that currently runs the group.
type applyState struct {
	term, former uint64 // the term of the last applied entry, and the previous term with entries
	batch        []Entry
	// committed is when the first entries of batch were committed.
	committed time.Time
	done      []*pb.Message // responses that go to Raft once batch is applied
	leader    LeaderInfo    // the last argument of Machine.LeaderChange
	runsHere  bool          // this turn takes the shortcut oneWorker
}

// enqueueApply queues a task for the apply worker. It returns false if the group has ended; then t
// never runs.
func (g *Group) enqueueApply(t applyTask) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.err != nil {
		return false
	}
	g.tasks = append(g.tasks, t)
	g.scheduleApplyLocked()
	return true
}

func (g *Group) scheduleApplyLocked() {
	hasWork := len(g.tasks) > 0 || g.leftToApply
	if hasWork && !g.applyQueued && !g.applying && g.holds == 0 && !g.closed {
		g.applyQueued = true
		g.applyQueue().Push(g.account, g)
	}
}

// applyQueue returns the queue in which the group waits for an apply worker. State machines that
// write files may wait for the disk. They have separate workers, so that they do not delay memory
// groups and the meta group.
func (g *Group) applyQueue() *fair.Queue[*Group] {
	if g.isStored() && g.id != base.MetaGroup {
		return g.h.applies
	}
	return g.h.unstored
}

// spareApplyWorkers are the workers of each queue beyond one account's share. They keep the groups
// of other accounts running while entries are slow to apply, such as those that search a stream.
const spareApplyWorkers = 2

// newApplyQueue returns a queue without a limit, because each group is in it at most once.
func newApplyQueue(share int) *fair.Queue[*Group] { return fair.NewQueue[*Group](math.MaxInt, share) }

func (h *Host) runApplyWorker(q *fair.Queue[*Group]) {
	w := &worker{h: h, applies: true}
	q.Work(func(g *Group) { g.runApply(w) })
}

func (g *Group) runApply(w *worker) {
	g.mu.Lock()
	g.applyQueued = false
	if g.closed || g.holds > 0 {
		g.mu.Unlock()
		return
	}
	g.applying, g.apply.runsHere, g.leftToApply = true, g.leftToApply, false
	if g.apply.runsHere {
		g.mu.Unlock()
		g.commitHere(w)
		g.mu.Lock()
	}
	tasks := g.tasks
	g.tasks = nil
	g.mu.Unlock()

	rest, err := g.runTasks(tasks)
	if err != nil {
		g.Fail(err)
	} else if g.apply.runsHere {
		g.runHere(w)
	}

	g.mu.Lock()
	g.applying = false
	if len(rest) > 0 && g.err == nil {
		g.tasks = append(rest, g.tasks...)
	}
	g.scheduleApplyLocked()
	if g.closed {
		g.cond.Broadcast()
	}
	g.mu.Unlock()
}

// runTasks runs tasks until one of them suspends applying. It returns the remaining tasks.
func (g *Group) runTasks(tasks []applyTask) (rest []applyTask, err error) {
	a := &g.apply
	for i := range tasks {
		t := &tasks[i]
		if t.stopped != nil {
			g.machine.Stopped(t.stopped)
			return nil, nil
		}
		if !g.mayApply() {
			return nil, nil
		}
		if t.entries != nil {
			if len(a.batch) == 0 {
				a.committed = t.committed
			}
			if err := g.gather(t.entries); err != nil {
				return nil, err
			}
			a.done = append(a.done, t.responses...)
			if i+1 < len(tasks) && tasks[i+1].entries != nil {
				continue
			}
		}
		if err := g.applyBatch(); err != nil {
			return nil, err
		}
		switch {
		case t.leader != nil:
			a.leader = *t.leader
			g.machine.LeaderChange(a.leader)
			if t.before != 0 && g.applied.Load() == t.before {
				// A leader's log has all committed entries, and this replica has applied all of its
				// log. So it is ready at once.
				g.announceReady(a.term)
			}
		case t.call != nil:
			if err := t.call(); err != nil {
				return nil, err
			}
			if g.suspended() {
				return tasks[i+1:], nil
			}
		}
	}
	return nil, nil
}

func (g *Group) mayApply() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.err == nil
}

func (g *Group) suspended() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.holds > 0
}

// gather adds committed entries to the batch, and applies changes of members. It skips entries that
// the state machine already has, from a snapshot or from before a restart. It also skips changes
// that the stored members already include.
func (g *Group) gather(entries []*pb.Entry) error {
	a := &g.apply
	for _, e := range entries {
		isConf := e.GetType() != pb.EntryNormal
		if isConf {
			if err := g.applyBatch(); err != nil {
				return err
			}
			if err := g.applyConf(e); err != nil {
				return err
			}
		}
		next := g.applied.Load() + uint64(len(a.batch)) + 1
		if e.GetIndex() < next {
			continue
		}
		if e.GetIndex() > next {
			return base.Corruptf("entry %d follows %d", e.GetIndex(), next-1)
		}
		out := Entry{Index: e.GetIndex(), Term: e.GetTerm()}
		if !isConf && len(e.GetData()) > 0 {
			out.Data = e.GetData()
		}
		a.batch = append(a.batch, out)
	}
	return nil
}

// applyBatch passes the gathered entries to the state machine.
func (g *Group) applyBatch() error {
	a := &g.apply
	if n := len(a.batch); n > 0 {
		if err := g.machine.Apply(a.batch); err != nil {
			return fmt.Errorf("apply entries %d to %d: %w", a.batch[0].Index, a.batch[n-1].Index, err)
		}
		g.h.measures.Applies.Observe(g.h.o.Clock.Now().Sub(a.committed))
		for i := range a.batch {
			if term := a.batch[i].Term; term != a.term {
				a.former, a.term = a.term, term
			}
		}
		g.batchApplied(a.batch[n-1].Index)
		clear(a.batch)
		a.batch = a.batch[:0]
		if cap(a.batch) > 1024 {
			a.batch = nil
		}
	}
	if len(a.done) > 0 {
		g.mu.Lock()
		g.respondLocked(a.done, a.runsHere)
		g.mu.Unlock()
		a.done = nil
	}
	if a.leader.Self && !a.leader.Ready && a.term == a.leader.Term {
		g.announceReady(a.former)
	}
	return nil
}

// batchApplied publishes the new applied index, takes this leader's applied proposals off pending,
// and wakes the callers that wait for the index.
func (g *Group) batchApplied(index uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.applied.Store(index)
	g.appliedTerm = g.apply.term
	for _, e := range g.apply.batch {
		if e.Term == g.leader.Term {
			g.pending = max(0, g.pending-len(e.Data))
		}
	}
	g.waits.applied(index)
}

func (g *Group) announceReady(former uint64) {
	a := &g.apply
	a.leader.Ready, a.leader.FormerTerm = true, former
	g.mu.Lock()
	if g.leader.Term == a.leader.Term && g.leader.Self {
		g.leader.Ready = true
	}
	g.mu.Unlock()
	g.machine.LeaderChange(a.leader)
}

// applyConf applies one change of members, unless the stored members include it already. It returns
// when the new members are durable, because the state machine must not get past a change that the
// log could forget.
func (g *Group) applyConf(e *pb.Entry) error {
	cc, ctx, err := decodeChange(e)
	if err != nil {
		return err
	}
	m, err := g.node.switchMembers(e.GetIndex(), cc, ctx)
	if err != nil || m == nil {
		return err
	}
	if err := g.storeMembers(stored{members: m}); err != nil {
		return err
	}
	g.mu.Lock()
	g.waits.changed(ctx.token, m)
	g.in.kick = true // the change may have given Raft something to send
	g.scheduleLocked()
	g.mu.Unlock()
	g.machine.MembersChange(m.voters(), m.learners())
	return nil
}

// switchMembers applies a change of members to Raft, and returns the new members. It returns nil if
// the members include the change already.
func (n *raftNode) switchMembers(index uint64, cc *pb.ConfChangeV2, ctx changeContext) (m *members, err error) {
	n.raftMu.Lock()
	defer n.raftMu.Unlock()
	if index <= n.members.index {
		return nil, nil
	}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("membership change at %d: %v", index, p)
		}
	}()
	state := n.rn.ApplyConfChange(cc)
	m = n.members.changed(index, state, ctx.added)
	n.setMembers(m)
	return m, nil
}

// setMembers sets the members for the Raft worker and for other goroutines.
func (n *raftNode) setMembers(m *members) {
	n.members = m
	n.g.mu.Lock()
	n.g.members = m
	n.g.mu.Unlock()
}

// WaitApplied waits until the machine has applied index.
func (g *Group) WaitApplied(ctx context.Context, index uint64) error {
	ch := make(chan error, 1)
	g.mu.Lock()
	switch {
	case g.err != nil:
		ch <- g.err
	case g.applied.Load() >= index:
		ch <- nil
	default:
		g.waits.apply = append(g.waits.apply, applyWait{index, ch})
	}
	g.mu.Unlock()
	select {
	case err := <-ch:
		return err
	case <-ctx.Done():
		g.mu.Lock()
		g.waits.forget(ch)
		g.mu.Unlock()
		return fmt.Errorf("wait for entry %d of %v: %w", index, g.id, ctx.Err())
	}
}

// decodeChange decodes an entry that changes the configuration.
func decodeChange(e *pb.Entry) (*pb.ConfChangeV2, changeContext, error) {
	cc := &pb.ConfChangeV2{}
	if e.GetType() != pb.EntryConfChangeV2 {
		return nil, changeContext{}, base.Corruptf("entry %d has unknown type %v", e.GetIndex(), e.GetType())
	}
	if err := proto.Unmarshal(e.GetData(), cc); err != nil {
		return nil, changeContext{}, base.Corruptf("membership change at %d: %w", e.GetIndex(), err)
	}
	ctx, err := decodeChangeContext(cc.GetContext())
	return cc, ctx, err
}
