package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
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
// unless a request has to be repeated, and in an ordered queue also then. So a job's hook begins
// when that of the job before it has called next. It refuses a job with children.
func (k Kind[T]) AddMany(ctx context.Context, q *Queue, items []Item[T]) ([]ItemOutcome, error) {
	outcomes := make([]ItemOutcome, len(items))
	l := &line{Queue: q, isBatch: true}
	if q.hook == nil {
		k.addPlain(ctx, l, items, outcomes)
	} else {
		k.addHooked(ctx, l, items, outcomes)
	}
	return outcomes, firstFailure(outcomes)
}

func (k Kind[T]) addPlain(ctx context.Context, l *line, items []Item[T], outcomes []ItemOutcome) {
	entries := make([]*entry, len(items))
	var subject string
	for i := range items {
		o := items[i].Options
		if i == 0 || o.Tenant != items[i-1].Options.Tenant {
			subject = l.addSubject("USE.ADD", o.Tenant, string(k))
		}
		payload, err := json.Marshal(items[i].Data)
		entries[i] = newEntry(ctx, subject, payload, o)
		if err != nil {
			entries[i].Err = err
		}
	}
	l.put(entries...)
	for i, e := range entries {
		outcomes[i].Added, outcomes[i].Err = l.await(e)
	}
}

// addHooked gives each job a goroutine, in which its hook waits for the outcome.
func (k Kind[T]) addHooked(ctx context.Context, l *line, items []Item[T], outcomes []ItemOutcome) {
	var adding sync.WaitGroup
	window := make(chan struct{}, maxBundle)
	for i, item := range items {
		window <- struct{}{}
		isInLine := make(chan struct{})
		adding.Go(func() {
			defer func() { <-window }()
			pass := sync.OnceFunc(func() { close(isInLine) })
			defer pass()
			outcome := &outcomes[i]
			outcome.Err = ctx.Err()
			if outcome.Err != nil {
				return
			}
			outcome.Added, outcome.Err = l.add(ctx, string(k), item.Data, item.Options, func(ctx context.Context, payload []byte, o AddOptions) (Added, error) {
				e := newEntry(ctx, l.addSubject("USE.ADD", o.Tenant, string(k)), payload, o)
				l.put(e)
				pass()
				return l.await(e)
			})
		})
		<-isInLine
	}
	adding.Wait()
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
