package jobs

import (
	"context"
	"fmt"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/links/rpc"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
)

// errands are the steps that run on the leader of another stream than the request's own. They name
// that stream by its group, so they never reach a namesake. Each may be repeated.
type errands struct {
	propose     errand[*groupstate.ChangeJob, decision]
	readRecords errand[recordQuery, page]
	keepRecords errand[[]*groupstate.Outgoing, []*apierr.Error]
	readLetters errand[letterQuery, page]
	moveLetters errand[letterMove, page]
	keepNotes   errand[[]*groupstate.Outgoing, struct{}]
	lookFor     errand[[]string, []note]
	sending     errand[struct{}, []string]
	readQueue   errand[struct{}, *queueView]
}

// handle registers the errands. Their numbers are wire format.
func (e *errands) handle(s *Service) {
	e.propose.handle(s, 100, proposeForOther)
	e.readRecords.handle(s, 101, readRecords)
	e.keepRecords.handle(s, 102, s.keepRecords)
	e.readLetters.handle(s, 103, s.readLetters)
	e.moveLetters.handle(s, 104, s.moveLetters)
	e.keepNotes.handle(s, 105, s.keepNotes)
	e.lookFor.handle(s, 106, s.lookFor)
	e.sending.handle(s, 107, flowsInOutbox)
	e.readQueue.handle(s, 108, s.readQueue)
}

type errand[Q, A any] struct {
	method rpc.Method[forLeader[Q], A]
	answer func(context.Context, *replica.Stream, Q) (A, error)
}

type forLeader[Q any] struct {
	Group base.GroupID
	Ask   Q
	Hops  int
}

// maxHops is how often an errand is passed on: once to a node that knows the leader, and once to
// the leader.
const maxHops = 2

func (e *errand[Q, A]) handle(s *Service, number byte, answer func(context.Context, *replica.Stream, Q) (A, error)) {
	e.method = rpc.Method[forLeader[Q], A]{Number: number, Limit: patience}
	e.answer = answer
	e.method.Handle(s.Node.Calls(), func(ctx context.Context, _ base.NodeID, q forLeader[Q]) (A, error) {
		return e.try(ctx, s, q)
	})
}

// ask runs the errand, and waits for a leader if the stream has none. The answer is zero if there
// is no such stream.
func (e *errand[Q, A]) ask(ctx context.Context, s *Service, group base.GroupID, question Q) (a A, err error) {
	if group == 0 {
		return a, nil
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		a, err = e.try(ctx, s, forLeader[Q]{Group: group, Ask: question})
		if err == nil || apierr.From(err) != nil || s.pause(ctx) != nil {
			return a, err
		}
	}
}

func (e *errand[Q, A]) try(ctx context.Context, s *Service, q forLeader[Q]) (a A, err error) {
	if st := s.Node.ByGroup(q.Group); st != nil && st.Ready() {
		return e.answer(ctx, st, q.Ask)
	}
	to, deleted := s.Node.GroupLeader(q.Group)
	switch {
	case deleted:
		return a, apierr.JSStreamNotFoundErr
	case to == 0 || to == s.Node.ID() || q.Hops >= maxHops:
		return a, fmt.Errorf("the leader of group %s is not known", q.Group)
	}
	q.Hops++
	return e.method.Call(ctx, s.Node.Calls(), to, q)
}
