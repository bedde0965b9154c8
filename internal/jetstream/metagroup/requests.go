package metagroup

import (
	"context"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/links/rpc"
	"weir/internal/state/meta"
)

// Requests holds the requests that create or update streams until they are answered: they wait for
// a new stream's first leader, or for a stream to apply an update.
//
// Every node tracks them, because the leader that should answer may be lost before it does. A
// leader that has answered tells the other nodes, so that the next leader does not answer again.
type Requests struct {
	tasks *base.Tasks
	calls *rpc.Endpoint
	meta  *Viewer

	mu sync.Mutex
	of map[base.GroupID][]Request
}

// Request is a create or update that a client waits for.
type Request struct {
	Created bool
	Origin  meta.Origin
	// Revision is the revision of the assignment that fulfils the request.
	Revision uint64

	since time.Time
	// term is the last term in which this node led the stream's group and began to answer.
	term     uint64
	answered bool
}

// requestPatience is how long a request waits for a leader to answer it. By then its client has
// given up.
const requestPatience = 10 * time.Second

// Add notes a request that the meta group has just applied.
func (t *Requests) Add(id base.GroupID, r Request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r.since = t.tasks.Clock.Now()
	base.Put(&t.of, id, append(t.of[id], r))
}

// due returns the group's unanswered requests that are fulfilled at the given revision, have not
// timed out, and for which claim returns true.
func (t *Requests) due(id base.GroupID, revision uint64, claim func(*Request) bool) (due []Request) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.tasks.Clock.Now()
	for i := range t.of[id] {
		if r := &t.of[id][i]; r.Revision <= revision && !r.answered && now.Sub(r.since) <= requestPatience && claim(r) {
			due = append(due, *r)
		}
	}
	return due
}

// Waiting returns the group's unanswered requests that are fulfilled at the given revision.
func (t *Requests) Waiting(id base.GroupID, revision uint64) []Request {
	return t.due(id, revision, func(*Request) bool { return true })
}

// Take is like Waiting, but marks the requests as answered. The caller must answer them.
func (t *Requests) Take(id base.GroupID, revision uint64) []Request {
	return t.due(id, revision, func(r *Request) bool {
		r.answered = true
		return true
	})
}

// DueIn is like Waiting, but returns each request only once per term of this node's leadership. The
// term may end before the request is answered.
func (t *Requests) DueIn(term uint64, id base.GroupID, revision uint64) []Request {
	return t.due(id, revision, func(r *Request) bool {
		isNew := r.term != term
		r.term = term
		return isNew
	})
}

// DropOld forgets the requests whose clients have given up.
func (t *Requests) DropOld() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.tasks.Clock.Now()
	for id, list := range t.of {
		if list = slices.DeleteFunc(list, func(r Request) bool { return now.Sub(r.since) > requestPatience }); len(list) == 0 {
			delete(t.of, id)
		} else {
			t.of[id] = list
		}
	}
}

// answered marks a request as answered, and returns the term in which this node began to answer it.
func (t *Requests) answered(id base.GroupID, revision uint64) (term uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range t.of[id] {
		if r := &t.of[id][i]; r.Revision == revision {
			r.answered, term = true, r.term
		}
	}
	return term
}

// methodAnswered tells other nodes that a request to change a stream was answered. The method
// number is part of the wire format; package jetstream defines most of the other numbers.
var methodAnswered = rpc.Method[answeredRequest, answeredReply]{Number: 16, Limit: 500 * time.Millisecond}

// answeredRequest names a request by the revision of the assignment that it led to, which is an
// index of the meta group's log.
type answeredRequest struct {
	Group    base.GroupID `json:"group"`
	Revision uint64       `json:"revision"`
}

// answeredReply holds the term in which the replying node, as the group's leader, began to answer
// the request itself. The term is 0 if the node never did.
type answeredReply struct {
	Term uint64 `json:"term,omitempty"`
}

// Answered records that this node has answered a request. It reports whether this node was the last
// to begin answering, in which case it publishes the advisory. Answered returns when the linked
// nodes have been told, or after the method's time limit.
func (t *Requests) Answered(id base.GroupID, revision uint64) (last bool) {
	last = true
	term := t.answered(id, revision)
	methodAnswered.CallAll(t.tasks.Context, t.calls, answeredRequest{Group: id, Revision: revision}, func(_ base.NodeID, r answeredReply, _ error) {
		last = last && r.Term <= term
	})
	return last
}

// handleAnswered waits until this node has applied the request, and then marks it as answered.
func (t *Requests) handleAnswered(ctx context.Context, _ base.NodeID, r answeredRequest) (answer answeredReply, err error) {
	g := t.meta.MetaReplica()
	if g == nil {
		return answer, nil
	}
	if err = g.Group().WaitApplied(ctx, r.Revision); err == nil {
		answer.Term = t.answered(r.Group, r.Revision)
	}
	return answer, err
}
