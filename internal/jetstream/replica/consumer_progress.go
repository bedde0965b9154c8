package replica

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
)

// ConsumerWork describes the progress of a consumer that runs on this node.
type ConsumerWork struct {
	Name       string
	Created    time.Time
	Options    *consumer.Options   // read-only; may be nil
	Config     *api.ConsumerConfig // read-only
	NumPending uint64
	AckPending int
	// Redelivered counts the pending messages that were delivered more than once. MostDelivered is
	// the pending message with the most deliveries.
	Redelivered   int
	Held          int // deliveries held by publishes with Weir-Ack
	MostDelivered consumer.Pending
	Runner        runner.Status
	DeadLetters   *api.ConsumerDeadLetters // nil if the consumer has no dead letters
	Order         *api.ConsumerOrder       // nil without order by key
	Jobs          *api.ConsumerJobs        // nil without options for jobs
	// The oldest message that is not processed yet is the first one from the sequence Unprocessed
	// on that Filter matches.
	Unprocessed uint64
	Filter      subject.Filter
	LastAcked   int64           // Unix nanoseconds; 0 before the first ack
	Lost        *ConsumerLosses // nil if there are none
	// Awaited is the message that has kept later ones of its key waiting for the longest time.
	Awaited consumer.Pending
	PutOff  PutOffJobs
}

// PutOffJobs describes the jobs that workers have put off.
type PutOffJobs struct {
	Count int // those that wait for their next delivery
	// Seq is the oldest job whose last delivery was put off for at most shortPutOff, or 0. Last is
	// the end of that delivery.
	Seq  uint64
	Last consumer.Attempt
}

// shortPutOff is above the minute for which the job libraries put off a job that they cannot read.
// A longer wait is a handler's plan, and must not hide such a job.
const shortPutOff = 2 * time.Minute

func putOffJobs(c *consumer.Consumer, now time.Time) (jobs PutOffJobs) {
	if !c.Options.HasJobs() {
		return jobs
	}
	horizon := now.Add(shortPutOff).UnixNano() // spares decoding the attempts of most long waits
	c.AscendPending(0, func(p consumer.Pending) bool {
		if p.Resting && p.Uncounted {
			jobs.Count++
		}
		if jobs.Seq != 0 || p.Latest == 0 || p.Time > horizon {
			return true
		}
		// p.Time is the end of the wait, or the time of the delivery that has followed it.
		list := c.AttemptsOf(p.Seq)
		n := len(list) - 1
		if n >= 0 && list[n].IsPutOff() && p.Time-list[n].Time <= int64(shortPutOff) {
			jobs.Seq, jobs.Last = p.Seq, list[n]
		}
		return true
	})
	return jobs
}

// workChunk is how many consumers are read under one lock, so that applying entries does not wait
// long.
const workChunk = 128

// ConsumersAtWork describes the consumers that run on this node. Of the direct consumers of mirrors
// and sources it has only the losses, and it leaves out the losses of those that were replaced.
func (s *Stream) ConsumersAtWork() []ConsumerWork {
	s.runners.mu.RLock()
	names := slices.AppendSeq(make([]string, 0, len(s.runners.byName)), maps.Keys(s.runners.byName))
	s.runners.mu.RUnlock()
	work := make([]ConsumerWork, 0, len(names))
	counter := newPendingCounter(s.store.Reader())
	now, firstSeq := s.env.Clock.Now(), s.store.Reader().State().FirstSeq
	var places [workChunk]consumerPlace
	for chunk := range slices.Chunk(names, workChunk) {
		first := len(work)
		s.View(func(m *groupstate.Machine) {
			for _, name := range chunk {
				c := m.Consumer(name)
				if c == nil {
					continue
				}
				lost := lossesOf(m, c, firstSeq, now)
				if lost != nil && c.Config.Direct && hasSuccessor(m, c) {
					lost = nil
				}
				places[len(work)-first] = placeOf(c, now)
				work = append(work, ConsumerWork{
					Name: c.Name, Created: c.Created, Options: c.Options, Config: c.Config, AckPending: c.NumAckPending(), Redelivered: c.NumRedelivered(), Held: c.NumHeld(),
					MostDelivered: mostDelivered(c), PutOff: putOffJobs(c, now), DeadLetters: s.describeLetters(c),
					Unprocessed: c.FirstUnprocessed(), Filter: c.Filter, LastAcked: c.LastAcked, Lost: lost,
				})
			}
		})
		for i := first; i < len(work); i++ {
			w, place := &work[i], &places[i-first]
			if r := s.Runner(w.Name); r != nil {
				w.Runner = r.Status()
			}
			if w.Config.Direct {
				continue
			}
			w.NumPending, w.Order = s.countWaiting(counter, place), counter.Order(place)
			if place.order != nil {
				w.Awaited = place.order.WaitsFor
			}
			w.Jobs = counter.Jobs(place, &w.Runner)
			w.AckPending += w.Jobs.NumDueRetries()
		}
	}
	return work
}

// clientsRequest asks a node about the clients of consumers that run there.
type clientsRequest struct {
	Group     base.GroupID `json:"group"`
	Consumers []string     `json:"consumers"`
}

// consumerClients describes the clients of a consumer. Only the consumer's runner knows them.
type consumerClients struct {
	Waiting  int          `json:"waiting,omitempty"` // pull requests that wait
	Bound    bool         `json:"bound,omitempty"`   // a client subscribes to the deliver subject
	HeldBack api.HeldBack `json:"held_back,omitempty"`
}

// ConsumerClients are the clients of consumers that run on other nodes, by the consumer's name.
type ConsumerClients map[string]consumerClients

// Complete fills in what only the runner knows of a consumer that runs on another node.
func (c ConsumerClients) Complete(info *api.ConsumerInfo) {
	if l, ok := c[info.Name]; ok {
		info.NumWaiting, info.PushBound = l.Waiting, l.Bound
		if info.Jobs != nil {
			info.Jobs.HeldBack = l.HeldBack
		}
	}
}

const (
	// currentTime is how long a request about consumers waits for their current state. Stock
	// clients wait for 5 s. A follower that needs longer loses its consumers; see maxRunnerLag.
	currentTime = maxRunnerLag + lagCheckInterval
	// recheckEvery is how often such a request checks whether its wait can still succeed.
	recheckEvery = 100 * time.Millisecond
)

// canProgress reports whether entries can be committed and applied on this replica. If not,
// requests are answered from the current state without waiting, because operators need an answer
// most in that situation.
func (s *Stream) canProgress() bool {
	return s.leaderless() == 0 && s.Failure() == nil && (s.memory || s.env.Disk.Err() == nil)
}

// awaitRunnersDone waits until this replica has applied the deliveries and acks that the named
// consumers have handled so far on this node. It returns false if ctx ends first.
func (s *Stream) awaitRunnersDone(ctx context.Context, names []string) bool {
	waiting, done := make(map[string]*runner.Runner), make(chan string, len(names))
	for _, name := range names {
		if r := s.Runner(name); r != nil {
			waiting[name] = r
			r.Sync(func() { done <- name })
		}
	}
	if len(waiting) == 0 {
		return true
	}
	recheck := s.env.Clock.NewTicker(recheckEvery)
	defer recheck.Stop()
	for len(waiting) > 0 {
		select {
		case name := <-done:
			delete(waiting, name)
		case <-recheck.C():
			if !s.canProgress() {
				return true
			}
			// A runner does not answer once its consumer has moved or was deleted.
			maps.DeleteFunc(waiting, func(name string, r *runner.Runner) bool { return s.Runner(name) != r })
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// awaitGroup waits until this replica has applied all entries that its group had committed before
// the call. It returns false if ctx ends first.
func (s *Stream) awaitGroup(ctx context.Context) bool {
	if !s.canProgress() {
		_ = s.Await(Committed)
		return true
	}
	return s.Barrier(ctx, Committed) == nil || !s.canProgress()
}

// AwaitCurrent waits until this replica has applied all messages that were acknowledged or Sent,
// and the deliveries and acks of the named consumer if it runs on this node. It returns false if
// that takes too long. The state must not be shown then, as it could hide a backlog.
func (s *Stream) AwaitCurrent(name string) bool {
	ctx, cancel := context.WithTimeout(s.env.Context, syncTime+currentTime)
	defer cancel()
	if s.Leads() {
		_ = s.Await(Sent)
	} else if !s.awaitLeader(ctx) {
		return false
	}
	return s.awaitRunnersDone(ctx, []string{name})
}

// SyncAll waits until this replica has applied the deliveries and acks that the named consumers
// have handled so far, on any node. It returns the clients of the consumers that run on other
// nodes. current is false if the wait takes too long. Nodes that are offline, or whose replica has
// failed, are left out.
func (s *Stream) SyncAll(ctx context.Context, names []string) (found ConsumerClients, current bool) {
	ctx, cancel := context.WithTimeout(ctx, currentTime)
	defer cancel()
	var mu sync.Mutex
	found = make(ConsumerClients)
	var wg sync.WaitGroup
	elsewhere := s.runningElsewhere(names)
	for node, names := range elsewhere {
		wg.Go(func() {
			part, err := methodClientCounts.Call(ctx, s.env.Calls, node, clientsRequest{Group: s.id, Consumers: names})
			s.debug("ask "+s.env.Meta.NodeName(node)+" for its clients", err)
			mu.Lock()
			defer mu.Unlock()
			maps.Copy(found, part)
		})
	}
	s.awaitRunnersDone(ctx, names)
	wg.Wait()
	if len(elsewhere) > 0 { // the other nodes may have applied entries that this replica has not
		s.awaitGroup(ctx)
	}
	return found, ctx.Err() == nil || !s.canProgress()
}

// runningElsewhere groups by node the named consumers that run on other nodes. Nodes without a link
// to this one are left out.
func (s *Stream) runningElsewhere(all []string) map[base.NodeID][]string {
	nodes := make(map[base.ReplicaID]base.NodeID)
	for _, r := range s.Voters() {
		if r.ID != s.replica && s.env.Peers.Linked(r.Node) {
			nodes[r.ID] = r.Node
		}
	}
	names := make(map[base.NodeID][]string)
	if len(nodes) == 0 {
		return names
	}
	s.View(func(m *groupstate.Machine) {
		for _, name := range all {
			if c := m.Consumer(name); c != nil && nodes[c.Runner] != 0 {
				names[nodes[c.Runner]] = append(names[nodes[c.Runner]], name)
			}
		}
	})
	return names
}

func (set *Set) handleClientCounts(ctx context.Context, _ base.NodeID, req clientsRequest) (map[string]consumerClients, error) {
	s := set.ByGroup(req.Group)
	if s == nil {
		return nil, fmt.Errorf("group %s has no replica here", req.Group)
	}
	ctx, cancel := context.WithTimeout(ctx, currentTime) // the caller has given up by then
	defer cancel()
	s.awaitRunnersDone(ctx, req.Consumers)
	found := make(map[string]consumerClients, len(req.Consumers))
	for _, name := range req.Consumers {
		if r := s.Runner(name); r != nil {
			st := r.Status()
			found[name] = consumerClients{Waiting: st.Waiting, Bound: st.PushBound, HeldBack: st.HeldBack}
		}
	}
	return found, nil
}
