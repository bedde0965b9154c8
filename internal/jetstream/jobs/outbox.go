package jobs

import (
	"context"
	"errors"
	"fmt"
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

// lane is the records, the results or the notes in the outbox of a queue. Each has its own mover,
// so that a full stream for results holds up no record.
type lane struct {
	queue *replica.Stream
	kind  laneKind
}

type laneKind byte

const (
	recordLane laneKind = iota
	resultLane          // with the jobs for other queues
	noteLane
	numLanes
)

var laneNames = [numLanes]string{"records of finished jobs", "results or new jobs for other streams", "outcomes of children"}

func laneOf(o *groupstate.Outgoing) laneKind {
	switch o.Kind {
	case groupstate.Record, groupstate.Forget:
		return recordLane
	case groupstate.Note:
		return noteLane
	}
	return resultLane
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

// refusals is the last reason why entries have stayed in a round, with all streams that had one.
type refusals struct {
	error
	streams []target
}

func (r refusals) Unwrap() error { return r.error }

// outboxRoom says whether the outbox takes another entry of a lane for a stream. If not, either
// stuck has the reason why that stream takes none, or busy asks the client for a repeat.
func (q *Queue) outboxRoom(kind laneKind, to target) (stuck, busy error) {
	size := q.outboxSize()
	if size < maxStuck || (size < maxOutbox && q.outboxSizeFor(to) < maxStuck) {
		return nil, nil
	}
	if stuck := q.refusalBy(kind, to); stuck != nil {
		return stuck, nil
	}
	return nil, apierr.JSStreamTooManyRequests
}

// refusalBy returns why a stream has refused entries of a lane in the last round, or nil. Only the
// leader knows.
func (q *Queue) refusalBy(kind laneKind, to target) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if r, ok := errors.AsType[refusals](q.stuck[lane{q.replica, kind}]); ok && slices.Contains(r.streams, to) {
		return r
	}
	return nil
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

// resultTime is how long after its job's end a result is still expected to arrive, also between
// regions.
const resultTime = 5 * time.Second

// awaitResult waits until the result or the follow-up of a job is in its stream, so that a caller
// who hears that the job is done finds it there. One that waits for room holds up no answer.
func (q *Queue) awaitResult(ctx context.Context, seq uint64, longest time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	for pause := time.Millisecond; ; pause *= 2 {
		left := q.outgoing(func(o *groupstate.Outgoing) bool { return o.Job == seq && resultLane.has(o) })
		if len(left) == 0 {
			return
		}
		rest := resultTime - q.Clock.Now().Sub(timeOf(left[0].Time))
		isExpected := rest > 0 && q.refusalBy(resultLane, q.taking(left[0].Subject)) == nil
		if !isExpected || !base.Sleep(q.Clock, min(pause, rest), ctx.Done()) {
			return
		}
	}
}

// Move moves the entries of a queue's outbox to their streams, for as long as the replica leads. It
// does not block.
func (s *Service) Move(st *replica.Stream) {
	var has [numLanes]bool
	st.View(func(m *groupstate.Machine) {
		entries, _ := m.Outbox()
		for _, o := range entries {
			has[laneOf(o)] = true
		}
	})
	for kind := range numLanes {
		l := lane{st, kind}
		if has[kind] {
			s.movers.Run(s.Spawn, l, func() { s.move(l) })
		}
	}
}

// movable returns the entries of a lane that may move now. One that a publish holds returns with a
// new call of Move if that publish fails. isWaiting means that others wait for such an entry.
func (l lane) movable() (entries []*groupstate.Outgoing, isWaiting bool) {
	parking := map[string]bool{} // the flows whose parents have not all arrived
	entries = outgoingOf(l.queue, func(o *groupstate.Outgoing) bool {
		if o.Kind == groupstate.Parked {
			parking[string(o.Header)] = true
		}
		waits := o.Kind == groupstate.Job && parking[string(o.Header)]
		isWaiting = isWaiting || (waits && l.kind == resultLane)
		return l.kind.has(o) && !waits && o.By == consumer.Holder{}
	})
	return entries, isWaiting
}

func (s *Service) move(l lane) {
	defer s.noteStuck(l, nil)
	for s.Context.Err() == nil && l.queue.Ready() && s.Node.ByGroup(l.queue.GroupID()) == l.queue {
		entries, isWaiting := l.movable()
		if len(entries) == 0 && !isWaiting {
			return
		}
		if len(entries) == 0 {
			base.Sleep(s.Clock, 2*time.Millisecond, s.Context.Done())
			continue
		}
		moved, err := s.moveRound(l, entries)
		s.noteStuck(l, err)
		if moved == 0 {
			base.Sleep(s.Clock, refusedPause, s.Context.Done())
		}
	}
}

// targetFinder returns a function that finds the stream for each of many subjects. It tries the
// last one first, which is right because the subjects of an account's streams do not overlap.
func (s *Service) targetFinder(account string) func(literal string) target {
	var last target
	var cfg *api.StreamConfig
	return func(literal string) target {
		if cfg != nil && takes(cfg, literal) {
			return last
		}
		last.group, last.name = s.Node.Meta().FindTaking(account, literal)
		cfg = nil
		if a := s.Node.Meta().AssignmentByGroup(last.group); a != nil {
			cfg = a.Config
		}
		return last
	}
}

// moveRound moves the first entries for each stream, and returns the last reason why one has
// stayed.
func (s *Service) moveRound(l lane, entries []*groupstate.Outgoing) (moved int, failed error) {
	type load struct {
		entries []*groupstate.Outgoing
		bytes   int
	}
	loads := map[target]*load{}
	most := maxMoved
	if l.kind == recordLane {
		most = maxRecords
	}
	find := s.targetFinder(l.queue.Account())
	for _, o := range entries {
		to := find(o.Subject)
		if loads[to] == nil {
			loads[to] = new(load)
		}
		if x := loads[to]; len(x.entries) < most && x.bytes < maxMovedBytes {
			x.entries = append(x.entries, o)
			x.bytes += o.Size()
		}
	}
	var refusing []target
	for to, x := range loads {
		send := [...]func(*replica.Stream, target, []*groupstate.Outgoing) (int, error){s.sendRecords, s.sendResults, s.sendNotes}[l.kind]
		n, err := 0, fmt.Errorf("no stream takes the subject %s", x.entries[0].Subject)
		if to.group != 0 || l.kind == noteLane {
			n, err = send(l.queue, to, x.entries)
		}
		moved += n
		if err != nil {
			refusing = append(refusing, to)
			failed = refusals{err, refusing}
		}
	}
	return moved, failed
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

func (s *Service) sendResults(from *replica.Stream, to target, entries []*groupstate.Outgoing) (moved int, failed error) {
	var list []*ackpublish.Publish
	for _, o := range entries {
		p := &ackpublish.Publish{
			Moves: &groupstate.Delivery{Group: from.GroupID(), Consumer: groupstate.FromOutbox, Seq: o.Number},
			Body:  groupstate.AppendMessage(nil, o.Subject, o.Header, o.Data),
		}
		if o.Kind != groupstate.Result {
			p.Manner = groupstate.SentJob
		}
		list = append(list, p)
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
	{groupstate.Result}, {groupstate.Job, groupstate.Parked}, {groupstate.Note}, {groupstate.Record, groupstate.Forget},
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
		_, b.Stream = s.Node.Meta().FindTaking(st.Account(), b.Subject)
		s.mu.Lock()
		b.Why = s.stuck[lane{st, laneOf(entries[0])}]
		s.mu.Unlock()
		list = append(list, b)
	}
	return list
}
