package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

const (
	// maxStuck bounds the bytes in the outbox of a queue that are for one stream, so that a stream
	// which takes none holds up no other. maxOutbox bounds all, which every replica keeps in
	// memory.
	maxStuck  = 16 << 20
	maxOutbox = 16 * maxStuck
	// sizesLast is how long the bytes for each stream are not counted again.
	sizesLast = time.Second
	// maxMoved and maxMovedBytes bound the entries that move to one stream together.
	maxMoved      = 500
	maxRecords    = 4000 // in place of maxMoved, because records share their entries in the logs
	maxMovedBytes = 1 << 20
	// refusedPause is how long a stream that has refused entries gets no others.
	refusedPause = 250 * time.Millisecond
)

// lane is the records, the jobs or the notes in the outbox of a queue that are for one stream.
// Each moves by itself, so that a stream that is full or silent holds up no other.
type lane struct {
	queue *replica.Stream
	kind  laneKind
	to    target
}

type laneKind byte

const (
	recordLane laneKind = iota
	jobLane             // of flows
	noteLane
	numLanes
)

var laneNames = [numLanes]string{"records of finished jobs", "jobs of flows", "outcomes of children"}

func laneOf(o *groupstate.Outgoing) laneKind {
	switch o.Kind {
	case groupstate.Record, groupstate.Forget:
		return recordLane
	case groupstate.Note:
		return noteLane
	}
	return jobLane
}

func (k laneKind) has(o *groupstate.Outgoing) bool { return laneOf(o) == k }

// outgoing returns the entries of the queue's outbox that a function chooses.
func (q *Queue) outgoing(chooses func(*groupstate.Outgoing) bool) []*groupstate.Outgoing {
	return outgoingOf(q.replica, chooses)
}

func outgoingOf(st *replica.Stream, chooses func(*groupstate.Outgoing) bool) (list []*groupstate.Outgoing) {
	st.View(func(m *groupstate.Machine) {
		entries, _ := m.Outbox()
		for _, o := range entries {
			if chooses(o) {
				list = append(list, o)
			}
		}
	})
	return list
}

func (q *Queue) outboxSize() (size int) {
	q.replica.View(func(m *groupstate.Machine) { _, size = m.Outbox() })
	return size
}

// outboxSizeFor returns the bytes in the outbox that are for one stream.
func (q *Queue) outboxSizeFor(to target) int {
	q.mu.Lock()
	sizes, isKnown := q.sizes[q.replica]
	q.mu.Unlock()
	if isKnown {
		return sizes[to]
	}
	sizes = map[target]int{}
	find := q.targetFinder(q.account)
	for _, o := range q.outgoing(func(*groupstate.Outgoing) bool { return true }) {
		sizes[find(o.Subject)] += o.Size()
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	base.Put(&q.sizes, q.replica, sizes)
	q.Clock.AfterFunc(sizesLast, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		delete(q.sizes, q.replica)
	})
	return sizes[to]
}

// outboxRoom says whether the outbox takes another entry of a lane for a stream. If not, either
// stuck has the reason why that stream takes none, or busy asks the client for a repeat.
func (q *Queue) outboxRoom(kind laneKind, to target) (stuck, busy error) {
	size := q.outboxSize()
	if size < maxStuck || (size < maxOutbox && q.outboxSizeFor(to) < maxStuck) {
		return nil, nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if stuck := q.stuck[lane{q.replica, kind, to}]; stuck != nil {
		return stuck, nil
	}
	return nil, apierr.JSStreamTooManyRequests
}

// awaitRecords waits a moment for the records that are in the outbox now, and returns those that
// have stayed.
func (q *Queue) awaitRecords(ctx context.Context) []*groupstate.Outgoing {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	left := q.outgoing(recordLane.has)
	for len(left) > 0 && base.Sleep(q.Clock, 2*time.Millisecond, ctx.Done()) {
		last := left[len(left)-1].Number
		left = q.outgoing(func(o *groupstate.Outgoing) bool { return recordLane.has(o) && o.Number <= last })
	}
	return left
}

// Move moves the entries of a queue's outbox to their streams, for as long as the replica leads. It
// does not block.
func (s *Service) Move(st *replica.Stream) {
	s.movers.Run(s.Spawn, st, func() { s.startRounds(st) })
}

// startRounds starts a round in each lane that has none under way. An entry that cannot move yet
// returns with a new call of Move.
func (s *Service) startRounds(st *replica.Stream) {
	s.mu.Lock()
	busy := slices.Clone(s.rounds[st]) // before the entries are read, or a round could repeat the last
	s.mu.Unlock()
	var loads map[lane]*load
	if s.Context.Err() == nil && st.Ready() && s.Node.ByGroup(st.GroupID()) == st {
		loads = s.loadsOf(st)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.stuck, func(l lane, _ error) bool { return l.queue == st && loads[l] == nil })
	for l, x := range loads {
		if len(x.entries) > 0 && !slices.Contains(busy, l) {
			base.Put(&s.rounds, st, append(s.rounds[st], l))
			s.Spawn(func() { s.moveRound(l, x.entries) })
		}
	}
}

// load is the first entries of a lane that may move now.
type load struct {
	entries []*groupstate.Outgoing
	bytes   int
}

// loadsOf keeps the order of the outbox where it matters: the jobs of a flow follow its parents.
func (s *Service) loadsOf(st *replica.Stream) map[lane]*load {
	loads := map[lane]*load{}
	parking := map[string]bool{} // the flows whose parents have not all arrived
	find := s.targetFinder(st.Account())
	var l lane
	var x *load
	for _, o := range outgoingOf(st, func(*groupstate.Outgoing) bool { return true }) {
		if own := (lane{st, laneOf(o), find(o.Subject)}); own != l {
			l = own
			x = cmp.Or(loads[l], new(load))
			loads[l] = x
		}
		if o.Kind == groupstate.Parked {
			parking[string(o.Header)] = true
		}
		most := maxMoved
		if l.kind == recordLane {
			most = maxRecords
		}
		isHeld := o.By != consumer.Holder{}
		followsParents := o.Kind == groupstate.Job && parking[string(o.Header)]
		fits := len(x.entries) < most && x.bytes < maxMovedBytes
		if fits && !isHeld && !followsParents {
			x.entries = append(x.entries, o)
			x.bytes += o.Size()
		}
	}
	return loads
}

// targetFinder returns a function that finds the stream for each of many subjects. It first tries
// those that it has found, which is right because the subjects of an account's streams do not
// overlap.
func (s *Service) targetFinder(account string) func(literal string) target {
	var targets []target
	var configs []*api.StreamConfig
	return func(literal string) (to target) {
		if i := slices.IndexFunc(configs, func(cfg *api.StreamConfig) bool { return takes(cfg, literal) }); i >= 0 {
			return targets[i]
		}
		to.group, to.name = s.Node.Meta().FindTaking(account, literal)
		if a := s.Node.Meta().AssignmentByGroup(to.group); a != nil {
			targets = append(targets, to)
			configs = append(configs, a.Config)
		}
		return to
	}
}

func (s *Service) moveRound(l lane, entries []*groupstate.Outgoing) {
	defer s.endRound(l)
	send := [...]func(*replica.Stream, target, []*groupstate.Outgoing) (int, error){s.sendRecords, s.sendJobs, s.sendNotes}[l.kind]
	var moved int
	var failed error
	if l.to.group != 0 || l.kind == noteLane {
		moved, failed = send(l.queue, l.to, entries)
	} else {
		failed = fmt.Errorf("no stream takes the subject %s", entries[0].Subject)
	}
	s.noteStuck(l, failed)
	if moved == 0 {
		base.Sleep(s.Clock, refusedPause, s.Context.Done())
	}
}

func (s *Service) endRound(l lane) {
	s.mu.Lock()
	s.rounds[l.queue] = slices.DeleteFunc(s.rounds[l.queue], func(other lane) bool { return other == l })
	if len(s.rounds[l.queue]) == 0 {
		delete(s.rounds, l.queue)
	}
	s.mu.Unlock()
	s.Move(l.queue)
}

func (s *Service) sendRecords(from *replica.Stream, to target, entries []*groupstate.Outgoing) (moved int, failed error) {
	refused, failed := s.errands.keepRecords.ask(s.Context, s, to.group, entries)
	var sent []uint64
	for i, e := range refused {
		if e != nil {
			failed = e
			continue
		}
		sent = append(sent, entries[i].Number)
	}
	if len(sent) > 0 {
		if _, err := propose(s.Context, from, &groupstate.ChangeJob{Sent: sent}); err != nil {
			return 0, nil // the next leader sends them again
		}
	}
	if failed != nil {
		failed = fmt.Errorf("stream %s: %w", to.name, failed)
	}
	return len(sent), failed
}

// sendNotes drops the notes for a queue that does not exist. Should it be restored, its watch finds
// the records of the children.
func (s *Service) sendNotes(from *replica.Stream, to target, entries []*groupstate.Outgoing) (moved int, _ error) {
	if _, err := s.errands.keepNotes.ask(s.Context, s, to.group, entries); err != nil {
		return 0, fmt.Errorf("stream %s: %w", to.name, err)
	}
	change := new(groupstate.ChangeJob)
	for _, o := range entries {
		change.Sent = append(change.Sent, o.Number)
	}
	if _, err := propose(s.Context, from, change); err != nil {
		return 0, nil // the next leader sends them again
	}
	return len(entries), nil
}

func (s *Service) sendJobs(from *replica.Stream, to target, entries []*groupstate.Outgoing) (moved int, failed error) {
	var list []*ackpublish.Publish
	for _, o := range entries {
		list = append(list, &ackpublish.Publish{
			Manner: groupstate.SentJob,
			Moves:  &groupstate.Delivery{Group: from.GroupID(), Consumer: groupstate.FromOutbox, Seq: o.Number},
			Body:   groupstate.AppendMessage(nil, o.Subject, o.Header, o.Data),
		})
	}
	results, failed := s.Node.AckPublishes().StoreAll(s.Context, to.group, list)
	for _, p := range results {
		switch {
		case p == nil:
		case p.Err == nil || errors.Is(p.Err, apierr.WeirAckLost("")): // lost: an earlier try has stored it
			moved++
		default:
			failed = p.Err
		}
	}
	if failed != nil {
		failed = fmt.Errorf("stream %s: %w", to.name, failed)
	}
	return moved, failed
}

// noteStuck records why entries of a lane stay in the outbox, and logs a new reason.
func (s *Service) noteStuck(l lane, why error) {
	s.mu.Lock()
	isNew := why != nil && fmt.Sprint(s.stuck[l]) != why.Error()
	base.Put(&s.stuck, l, why)
	if why == nil {
		delete(s.stuck, l)
	}
	s.mu.Unlock()
	if isNew && s.Context.Err() == nil {
		s.Logger.Warnf("JetStream queue %s > %s: %s wait in the queue: %v", l.queue.Account(), l.queue.Name(), laneNames[l.kind], why)
	}
}

// Backlog describes the entries of one kind that have long been in a queue's outbox.
type Backlog struct {
	Kind    groupstate.OutgoingKind // the first of a list in backlogKinds
	Entries int
	// These are of the oldest entry. Stream is empty if none takes its subject.
	Since           time.Time
	Subject, Stream string
	Why             error // nil until a try has failed
}

// backlogKinds has the kinds that mean the same to an operator.
var backlogKinds = [][]groupstate.OutgoingKind{
	{groupstate.Job, groupstate.Parked}, {groupstate.Note}, {groupstate.Record, groupstate.Forget},
}

// Backlogs returns what has been in the outbox of a queue since before a time. The replica must
// lead.
func (s *Service) Backlogs(st *replica.Stream, before time.Time) (list []Backlog) {
	for _, kinds := range backlogKinds {
		entries := outgoingOf(st, func(o *groupstate.Outgoing) bool { return slices.Contains(kinds, o.Kind) && o.Time < before.UnixNano() })
		if len(entries) == 0 {
			continue
		}
		b := Backlog{Kind: kinds[0], Entries: len(entries), Since: timeOf(entries[0].Time), Subject: entries[0].Subject}
		to := s.targetFinder(st.Account())(b.Subject)
		b.Stream = to.name
		s.mu.Lock()
		b.Why = s.stuck[lane{st, laneOf(entries[0]), to}]
		s.mu.Unlock()
		list = append(list, b)
	}
	return list
}
