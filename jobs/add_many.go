package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
)

// Item is one job for AddMany.
type Item[T any] struct {
	Data    T
	Options AddOptions
}

// ItemOutcome is what Add would have returned for one job of AddMany.
type ItemOutcome struct {
	Added
	Err error
}

// AddMany adds jobs much faster than a loop of Add, and returns an outcome for each. It is not
// atomic: the error says how many have failed, and the others are stored. The jobs keep their order
// unless a request has to be repeated. So a job's hook begins when that of the job before it has
// called next.
func (k Kind[T]) AddMany(ctx context.Context, q *Queue, items []Item[T]) ([]ItemOutcome, error) {
	outcomes := make([]ItemOutcome, len(items))
	b, err := q.newBatch()
	if err != nil {
		for i := range outcomes {
			outcomes[i].Err = err
		}
		return outcomes, err
	}
	defer b.sub.Unsubscribe()
	var adding sync.WaitGroup
	window, turn := make(chan struct{}, maxOpen), make(chan struct{})
	close(turn)
	for i, item := range items {
		window <- struct{}{}
		own, next, begun := turn, make(chan struct{}), make(chan struct{})
		turn = next
		adding.Go(func() {
			defer func() { <-window }()
			pass, begin := sync.OnceFunc(func() { close(next) }), sync.OnceFunc(func() { close(begun) })
			end := func() {
				begin()
				<-own
				pass()
			}
			defer end()
			store := func(each context.Context, kind string, payload []byte, o AddOptions) (Added, error) {
				begin()
				defer end()
				return q.store(each, kind, payload, o, b.sender(ctx, i, own, pass))
			}
			outcome := &outcomes[i]
			outcome.Err = b.ended(ctx)
			if outcome.Err == nil {
				outcome.Added, outcome.Err = q.add(ctx, string(k), item.Data, item.Options, store)
				b.note(outcome.Err)
			}
		})
		if q.hook != nil {
			<-begun // a later job must not wait for its turn while its hook holds what this one needs
		}
	}
	adding.Wait()
	return outcomes, firstFailure(outcomes)
}

func firstFailure(outcomes []ItemOutcome) error {
	var first error
	failed := 0
	for _, outcome := range outcomes {
		if outcome.Err != nil {
			failed++
			if first == nil {
				first = outcome.Err
			}
		}
	}
	if first == nil {
		return nil
	}
	return fmt.Errorf("%d of %d jobs have failed, the first with: %w", failed, len(outcomes), first)
}

// batch has an inbox of its own, because the client's requests do not tell when they were sent.
type batch struct {
	*Queue
	inbox   string
	sub     *nats.Subscription
	replies sync.Map // a channel for the number of each open request

	mu     sync.Mutex
	silent error // why the jobs that were not sent yet fail at once
}

func (q *Queue) newBatch() (b *batch, err error) {
	b = &batch{Queue: q, inbox: q.nc.NewInbox() + "."}
	b.sub, err = q.nc.Subscribe(b.inbox+"*", func(m *nats.Msg) {
		reply, ok := b.replies.LoadAndDelete(strings.TrimPrefix(m.Subject, b.inbox))
		if ok {
			reply.(chan *nats.Msg) <- m
		}
	})
	return b, err
}

// sender returns the sender of job i. It waits for its turn, and passes that on when it has sent.
func (b *batch) sender(all context.Context, i int, turn <-chan struct{}, pass func()) sender {
	first := func(ctx context.Context, m *nats.Msg) (*nats.Msg, error) {
		number, reply := strconv.Itoa(i), make(chan *nats.Msg, 1)
		b.replies.Store(number, reply)
		defer b.replies.Delete(number)
		err := b.nc.PublishMsg(&nats.Msg{Subject: m.Subject, Reply: b.inbox + number, Header: m.Header, Data: m.Data})
		pass()
		if err != nil {
			return nil, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case m := <-reply:
			if len(m.Data) == 0 && m.Header.Get("Status") == "503" {
				return nil, nats.ErrNoResponders
			}
			return m, nil
		}
	}
	return func(ctx context.Context, r request) (answer, error) {
		<-turn
		if err := b.ended(all); err != nil {
			return answer{}, err
		}
		r.first = first
		return b.send(ctx, r)
	}
}

// ended returns why no more jobs are sent, or nil. Without servers, a batch ends after one
// patience, and not after one for each job.
func (b *batch) ended(ctx context.Context) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(ctx.Err(), b.silent)
}

func (b *batch) note(err error) {
	if errors.Is(err, ErrUnknownOutcome) {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.silent = fmt.Errorf("the job was not sent, because an earlier one got %v", err)
	}
}
