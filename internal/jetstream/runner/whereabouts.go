package runner

import (
	"cmp"
	"context"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/msg"
)

// Client identifies the connection that made a pull. The zero value means unknown.
type Client struct {
	Node base.NodeID
	ID   uint64 // of the connection, on that node
}

// Load describes the messages that one client has received and not acknowledged. The client is
// unknown for pushed messages, and for messages that an earlier runner delivered.
type Load struct {
	Client
	Messages int
	Oldest   uint64 // the stream sequence of the oldest message
	Sent     int64  // the time of its last delivery, unix ns
}

// Loads lists the clients that have unacknowledged messages, those with the most first. It
// visits every pending message. Messages that wait for their retries belong to no client.
func (r *Runner) Loads(ctx context.Context) []Load {
	found := make(chan []Load, 1)
	r.post(func(r *Runner) { found <- r.pending.loads(!r.retries()) })
	select {
	case list := <-found:
		return list
	case <-ctx.Done():
		return nil // the runner ended meanwhile
	}
}

func (s *pendingSet) loads(withResting bool) []Load {
	byClient := map[Client]*Load{}
	for seq, p := range s.msgs {
		if p.state.awaitsRetry() && !withResting {
			continue
		}
		client := p.recipient().client
		l := byClient[client]
		if l == nil {
			l = &Load{Client: client, Oldest: seq, Sent: p.sent}
			byClient[client] = l
		}
		l.Messages++
		if seq < l.Oldest {
			l.Oldest, l.Sent = seq, p.sent
		}
	}
	list := make([]Load, 0, len(byClient))
	for _, l := range byClient {
		list = append(list, *l)
	}
	slices.SortFunc(list, func(a, b Load) int {
		return cmp.Or(cmp.Compare(b.Messages, a.Messages), cmp.Compare(a.Oldest, b.Oldest))
	})
	return list
}

// Count returns how many messages clients have, and how many are to be delivered again. ok is false
// if the runner ends first.
func (r *Runner) Count(ctx context.Context) (counts api.JobCounts, ok bool) {
	return askTurn(ctx, r, func() api.JobCounts {
		n := &r.pending.count
		return api.JobCounts{Running: n[atGate] + n[inFlight] + n[onHold], Retrying: r.pending.numRetries()}
	})
}

// askTurn returns the result of a function that runs in the runner's next turn. ok is false if ctx
// ends first, as it does when the runner has ended.
func askTurn[T any](ctx context.Context, r *Runner, f func() T) (result T, ok bool) {
	found := make(chan T, 1)
	r.post(func(*Runner) { found <- f() })
	select {
	case result = <-found:
		return result, true
	case <-ctx.Done():
		return result, false
	}
}

// Whereabouts says where a pending message is.
type Whereabouts struct {
	Seq        uint64
	State      api.PendingState
	Deliveries uint32
	Client            // that has the message; zero if none has, or it is not known
	Name       string // of that client; empty if it is not known
	Sent       int64  // the time of the last delivery, unix ns; 0 if it is not known
	Due        int64  // the end of its ack wait or of its rest, unix ns; 0 if it has none
}

// Find returns the whereabouts of those of the messages that are pending. ok is false if the runner
// has ended meanwhile.
func (r *Runner) Find(ctx context.Context, seqs []uint64) (list []Whereabouts, ok bool) {
	found := make(chan []Whereabouts, 1)
	r.post(func(r *Runner) {
		var list []Whereabouts
		for _, seq := range seqs {
			if p, ok := r.pending.get(seq); ok {
				list = append(list, r.whereabouts(seq, p))
			}
		}
		found <- list
	})
	select {
	case list = <-found:
		return list, true
	case <-ctx.Done():
		return nil, false
	}
}

func (r *Runner) whereabouts(seq uint64, p pendingMsg) Whereabouts {
	w := Whereabouts{Seq: seq, State: api.PendingInFlight, Deliveries: p.deliveries, Sent: p.sent, Due: p.deadline}
	switch p.state {
	case givenUp:
		w.State = api.PendingGivenUp
	case due, dueAlone:
		w.State = api.PendingDue
	case resting:
		w.State = api.PendingRetry
	default:
		w.Client = p.recipient().client
		if x := p.worker(); x != nil {
			w.Name = x.name
		}
	}
	return w
}

// AwaitsDelivery reports whether the consumer has yet to deliver a message for the first time. ok
// is false if the runner ends first.
func (r *Runner) AwaitsDelivery(ctx context.Context, m *msg.Message) (awaits, ok bool) {
	return askTurn(ctx, r, func() bool { return r.filter.Match(m.Subject) && !r.isSchedule(m) && r.isUndelivered(m.Seq) })
}

// isUndelivered is AwaitsDelivery for a message that the filter matches.
func (r *Runner) isUndelivered(seq uint64) bool {
	return (seq >= r.next && !r.isTaken(seq)) || (r.keys != nil && r.awaitsDelivery(seq))
}
