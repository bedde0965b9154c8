package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
)

// A child sends no note if it dies, is cleared, or is run by a worker that knows no flows. So the
// leader of a queue with flows looks for the children of its parents, round after round.
const (
	watchPause = 2 * time.Second
	// pausePerMessage lengthens the pause in a queue with many parked messages. The time that a
	// round has taken is no measure of its work, because it may have waited for other servers.
	pausePerMessage = time.Millisecond
	// lookTime is how long another queue may take to say where children are.
	lookTime = 3 * time.Second
)

// StuckParents are those of a queue that wait for a child in one state, which is dead or gone.
type StuckParents struct {
	State   api.JobState
	Parents int
	// These are of the first of them.
	Queue, Parent, ChildQueue, Child string
}

// StuckFlows returns what the watch of a queue has found. The replica must lead.
func (s *Service) StuckFlows(st *replica.Stream) []StuckParents {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.stuckFlows[st]
}

// WatchFlows watches the flows of a queue, for as long as it has any and the replica leads. It does
// not block.
func (s *Service) WatchFlows(st *replica.Stream) {
	if strings.HasPrefix(st.Name(), api.QueueStreamPrefix) {
		s.watches.Run(s.Spawn, st, func() { s.watch(st) })
	}
}

func (s *Service) watch(st *replica.Stream) {
	defer s.noteStuckFlows(st, nil)
	var missing map[string]bool
	for pause := watchPause; base.Sleep(s.Clock, pause, s.Context.Done()); {
		if !st.Leads() || s.Node.ByGroup(st.GroupID()) != st {
			return
		}
		r := &round{Queue: s.own(st), wasMissing: missing, missing: map[string]bool{}}
		parked, err := r.countParked(parkedParents, parkedSlots, parkedNotes)
		if parked == 0 && err == nil {
			return
		}
		pause = max(watchPause, time.Duration(parked)*pausePerMessage)
		if err := r.run(s.Context); err != nil {
			s.Logger.Debugf("JetStream queue %s > %s: flows: %v", st.Account(), st.Name(), err)
			continue
		}
		missing = r.missing
		s.noteStuckFlows(st, r.stuck)
	}
}

func (s *Service) noteStuckFlows(st *replica.Stream, list []StuckParents) {
	s.mu.Lock()
	defer s.mu.Unlock()
	base.Put(&s.stuckFlows, st, list)
	if len(list) == 0 {
		delete(s.stuckFlows, st)
	}
}

func (q *Queue) countParked(which ...string) (sum uint64, _ error) {
	if !q.isDeclared() {
		return 0, nil
	}
	for _, token := range which {
		n, err := q.replica.Store().Reader().NumPending(0, subject.NewFilter(q.flowPrefix(token)+".>"))
		if err != nil {
			return 0, err
		}
		sum += n
	}
	return sum, nil
}

// round is one look at all flows of a queue.
type round struct {
	*Queue
	// A child counts as gone if two rounds have missed it, because a worker of 0.10.0 stores its
	// record a moment after its end. So does a parent, which one look can miss if it is retried and
	// dies again meanwhile.
	wasMissing, missing map[string]bool
	stuck               []StuckParents
	needed              uint64 // the slots and notes of the parents that wait
}

// waiting is a parked parent with its unfinished children.
type waiting struct {
	ref  string
	open []*note
}

func (r *round) run(ctx context.Context) error {
	if err := r.committed(ctx); err != nil {
		return err
	}
	var page []waiting
	children := 0
	err := r.eachParked(ctx, parkedParents, func(m *msg.Message) error {
		w, err := r.readParent(m)
		page = append(page, w)
		children += 1 + len(w.open)
		r.needed += uint64(familyOf(m.Header).size)
		if err != nil || children < maxPage {
			return err
		}
		err = r.check(ctx, page)
		page = nil
		children = 0
		return err
	})
	if err = cmp.Or(err, r.check(ctx, page)); err != nil {
		return err
	}
	return r.deleteOrphans(ctx)
}

func (q *Queue) eachParked(ctx context.Context, which string, visit func(*msg.Message) error) error {
	store := q.replica.Store().Reader()
	filter := subject.NewFilter(q.flowPrefix(which) + ".>")
	last := store.State().LastSeq
	for from := uint64(1); ctx.Err() == nil; {
		m := new(msg.Message)
		if ok, err := store.Next(from, filter, m, nil); !ok || err != nil || m.Seq > last {
			return err
		}
		if err := visit(m); err != nil {
			return err
		}
		from = m.Seq + 1
	}
	return ctx.Err()
}

// readParent gives a child without a slot and a note an empty note, for which no queue is asked.
func (q *Queue) readParent(m *msg.Message) (waiting, error) {
	w := waiting{ref: q.refOf(jobSubject(m), m.Header, m.Seq).String()}
	children := familyOf(m.Header)
	for i := range children.size {
		slot, _, err := q.loadNote(parkedSlots, children.id(i), w.ref)
		var noted uint64
		if slot == nil && err == nil {
			noted, err = q.parkedSeq(parkedNotes, children.id(i), w.ref)
		}
		if err != nil {
			return w, err
		}
		if noted == 0 {
			w.open = append(w.open, cmp.Or(slot, new(note)))
		}
	}
	return w, nil
}

// check notes the children that have ended, and counts the parents that are stuck.
func (r *round) check(ctx context.Context, page []waiting) error {
	var open []*note
	for _, w := range page {
		open = append(open, w.open...)
	}
	r.locate(ctx, open)
	var ends []ending
	for _, w := range page {
		if len(w.open) == 0 { // a leader was lost between the last note and the release
			ends = append(ends, ending{parent: w.ref})
		}
		var worst *note
		for _, n := range w.open {
			switch hasEnded, isStuck := r.judge(w.ref, n); {
			case hasEnded:
				ends = append(ends, ending{w.ref, *n})
			case isStuck && (worst == nil || (worst.State == api.JobDead && n.State == api.JobGone)):
				worst = n
			}
		}
		if worst != nil {
			r.addStuck(w, worst)
		}
	}
	return r.noteEnds(ctx, ends)
}

func (r *round) judge(parent string, child *note) (hasEnded, isStuck bool) {
	switch child.State {
	case api.JobDone, api.JobCancelled:
		return true, false
	case api.JobDead:
		return child.Optional, !child.Optional
	case api.JobGone:
		key := parent + " " + child.Ref
		r.missing[key] = true
		// A queue that is missing may be about to be restored.
		isSpared := child.Optional && r.declared(child.Stream).group != 0
		return r.wasMissing[key] && isSpared, r.wasMissing[key] && !isSpared
	}
	return false, false
}

func (r *round) addStuck(w waiting, child *note) {
	i := slices.IndexFunc(r.stuck, func(s StuckParents) bool { return s.State == child.State })
	if i < 0 {
		i = len(r.stuck)
		r.stuck = append(r.stuck, StuckParents{
			State: child.State, Queue: textOf(r.Layout.Name), Parent: w.ref, ChildQueue: child.describe().Queue, Child: child.Ref,
		})
	}
	r.stuck[i].Parents++
}

// locate gives slots the states of their children. It returns false if a queue has not answered,
// so that some are unknown.
func (q *Queue) locate(ctx context.Context, slots []*note) (isComplete bool) {
	q.lookForAll(ctx, slots)
	// A child leaves the outbox after it has reached its queue, so this order cannot miss it.
	sending := map[string][]string{}
	failed := map[string]bool{}
	var again []*note
	for _, n := range slots {
		if n.State != api.JobGone || n.Ref == "" {
			continue
		}
		if _, isAsked := sending[n.Origin]; !isAsked {
			asking, cancel := context.WithTimeout(ctx, lookTime)
			flows, err := q.errands.sending.ask(asking, q.Service, q.declared(n.Origin).group, struct{}{})
			cancel()
			sending[n.Origin] = flows
			failed[n.Origin] = err != nil
		}
		r, _ := parseRef(n.Ref)
		switch {
		case failed[n.Origin]:
			n.State = api.JobUnknown
		case slices.ContainsFunc(sending[n.Origin], func(flow string) bool { return strings.HasPrefix(r.id, flow) }):
			n.State = api.JobWaiting
		default:
			again = append(again, n)
		}
	}
	q.lookForAll(ctx, again)
	return !slices.ContainsFunc(slots, func(n *note) bool { return n.State == api.JobUnknown })
}

func (q *Queue) lookForAll(ctx context.Context, slots []*note) {
	byStream := map[string][]*note{}
	for _, n := range slots {
		n.State = api.JobUnknown
		byStream[n.Stream] = append(byStream[n.Stream], n)
	}
	for name, list := range byStream {
		for group := q.declared(name).group; len(list) > 0; {
			var refs []string
			for _, n := range list {
				refs = append(refs, n.Ref)
			}
			asking, cancel := context.WithTimeout(ctx, lookTime)
			seen, err := q.errands.lookFor.ask(asking, q.Service, group, refs)
			cancel()
			if group == 0 || errors.Is(err, apierr.JSStreamNotFoundErr) {
				seen = slices.Repeat([]note{{State: api.JobGone}}, len(list))
			}
			if len(seen) == 0 {
				break
			}
			for i, x := range seen {
				list[i].State = x.State
				list[i].Reason = x.Reason
				list[i].Output = x.Output
			}
			list = list[len(seen):]
		}
	}
}

// lookFor says where jobs are. A large or slow answer has only the first of them.
func (s *Service) lookFor(ctx context.Context, st *replica.Stream, refs []string) (seen []note, _ error) {
	if err := confirm(ctx, st); err != nil {
		return nil, err
	}
	q := s.own(st)
	if q.config == nil || q.letters().group == 0 || q.records().group == 0 {
		return slices.Repeat([]note{{State: api.JobUnknown}}, len(refs)), nil // it may be half restored
	}
	size := 0
	end := s.Clock.Elapsed() + lookTime/3
	for _, text := range refs {
		f, err := q.find(ctx, wanted{Ref: text})
		if err != nil {
			return nil, err
		}
		n := note{State: api.JobGone}
		if f != nil {
			n = note{State: f.State, Reason: f.Reason, Output: f.Output}
		}
		seen = append(seen, n)
		size += len(n.Reason) + len(n.Output)
		if size > pageBytes || s.Clock.Elapsed() > end {
			break
		}
	}
	return seen, nil
}

// flowsInOutbox returns the ids of the flows that have jobs on their way from a queue.
func flowsInOutbox(ctx context.Context, st *replica.Stream, _ struct{}) (flows []string, _ error) {
	err := confirm(ctx, st)
	for _, o := range outgoingOf(st, jobLane.has) {
		flows = append(flows, string(o.Header))
	}
	return slices.Compact(flows), err
}

// deleteOrphans deletes the slots and notes whose parent has left without taking them along. Those
// of a dead parent stay for its retry.
func (r *round) deleteOrphans(ctx context.Context) error {
	stored, err := r.countParked(parkedSlots, parkedNotes)
	canFindDead := r.letters().group != 0
	if err != nil || stored == r.needed || !canFindDead {
		return err
	}
	// A later message may be of a new parent with the ref of one that has left.
	upTo := r.replica.Store().Reader().State().LastSeq
	hasLeft := map[string]bool{}
	var orphans []uint64
	visit := func(m *msg.Message) error {
		parent := parentOf(m.Header)
		if parent == nil {
			return nil
		}
		if _, isKnown := hasLeft[parent.Ref]; !isKnown {
			f, err := r.find(ctx, wanted{Ref: parent.Ref})
			if err != nil {
				return err
			}
			r.missing[parent.Ref] = f == nil || f.NumChildren == 0
			hasLeft[parent.Ref] = r.missing[parent.Ref] && r.wasMissing[parent.Ref]
		}
		if hasLeft[parent.Ref] && m.Seq <= upTo {
			orphans = append(orphans, m.Seq)
		}
		return nil
	}
	if err := cmp.Or(r.eachParked(ctx, parkedSlots, visit), r.eachParked(ctx, parkedNotes, visit)); err != nil {
		return err
	}
	for seqs := range slices.Chunk(orphans, maxCleared) {
		if _, err := propose(ctx, r.replica, &groupstate.ChangeJob{Delete: seqs}); err != nil {
			return err
		}
	}
	return nil
}

// canNeverRun reports whether all children of a parked parent have ended or are gone.
func (q *Queue) canNeverRun(ctx context.Context, parent *msg.Message) (bool, error) {
	w, err := q.readParent(parent)
	if err != nil {
		return false, err
	}
	if !q.locate(ctx, w.open) {
		return false, apierr.JSClusterNotAvailErr
	}
	return !slices.ContainsFunc(w.open, func(n *note) bool { return n.State != api.JobGone }), nil
}

// describeChildren returns the children of a parent as they are now, without their outputs.
func (q *Queue) describeChildren(ctx context.Context, parent *api.Job) (list []*api.JobChild, _ error) {
	children := parseFamily(parent.Family)
	var all, open []*note
	for i := range children.size {
		n, _, err := q.loadChild(children.id(i), parent.Ref)
		if err != nil {
			return nil, err
		}
		n = cmp.Or(n, new(note))
		n.Output = nil
		all = append(all, n)
		if n.State == "" {
			open = append(open, n)
		}
	}
	q.locate(ctx, open)
	for _, n := range all {
		n.Output = nil
		n.Reason = strings.ToValidUTF8(n.Reason[:min(len(n.Reason), briefReason)], "")
		list = append(list, n.describe())
	}
	return list, nil
}

// briefReason bounds the reason of a child in a list of all.
const briefReason = 120
