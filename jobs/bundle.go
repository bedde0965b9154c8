package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	maxBundle = 1000
	// bundleBytes bounds a bundle of several jobs, so that answers keep coming on a thin line.
	bundleBytes = 256 << 10
)

// entry is a job on its way into the queue.
type entry struct {
	ctx           context.Context
	subject       string
	options, data []byte
	began         time.Time

	ItemOutcome // is set when done is closed, or at once for a job that cannot be sent
	done        chan struct{}
	bundle      *bundle // nil until it leaves its line, whose lock guards it
}

func newEntry(ctx context.Context, subject string, data []byte, o AddOptions) *entry {
	e := &entry{ctx: ctx, subject: subject, data: data, began: time.Now(), done: make(chan struct{})}
	e.options, e.Err = o.encode()
	return e
}

// size bounds what the job takes in a request, and in the answer with its ref.
func (e *entry) size() int { return len(e.data) + 3*len(e.options) + len(e.subject) + 100 }

// bundle is a request that adds jobs. It goes on while one of their callers waits.
type bundle struct {
	entries []*entry
	ctx     context.Context
	cancel  func()
	callers int // the line's lock guards it
}

// line cuts the jobs that wait into bundles. Each AddMany has one. All calls of Add with one tenant
// and kind share another. Its goroutine runs while jobs wait.
type line struct {
	*Queue
	isBatch bool   // it keeps the order of its bundles, and ends at the first unknown outcome
	onEmpty func() // may be nil

	mu      sync.Mutex
	waiting []*entry
	running bool
	silent  error // why the rest of a batch is not sent
}

func (l *line) put(entries ...*entry) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, e := range entries {
		if e.Err != nil {
			close(e.done)
		} else {
			l.waiting = append(l.waiting, e)
		}
	}
	if !l.running {
		l.running = true
		go l.run()
	}
}

// await returns the outcome of a job, or leaves when its context ends.
func (l *line) await(e *entry) (Added, error) {
	select {
	case <-e.done:
	case <-e.ctx.Done():
	}
	select {
	case <-e.done:
		return e.Added, e.Err
	default:
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if e.bundle == nil { // cut leaves it out
		return Added{}, e.ctx.Err()
	}
	e.bundle.callers--
	if e.bundle.callers == 0 {
		e.bundle.cancel()
	}
	why := e.ctx.Err()
	if denial := l.link.denial.Load(); denial != nil {
		why = fmt.Errorf("%w, after %w", why, *denial)
	}
	return Added{}, unanswered(e.subject, why)
}

func (l *line) run() {
	runtime.Gosched() // callers that one answer has woken add their next jobs meanwhile
	for b := l.cut(); b != nil; b = l.cut() {
		r := request{Msg: l.message(b.entries[0].subject, b.body())}
		places, end, err := l.link.admit(b.ctx, r, b.entries[0].began)
		if err = cmp.Or(l.whyEnded(), err); err != nil {
			l.link.free(places)
			b.settle(answer{}, err)
			continue
		}
		sent := make(chan struct{})
		pass := sync.OnceFunc(func() { close(sent) })
		if l.isBatch && !l.isOrdered { // there, a bundle waits for the answer to the one before it
			r.first = func(ctx context.Context, m *nats.Msg) (*nats.Msg, error) { return l.requestThen(ctx, m, pass) }
		}
		go func() { // it ends with the bundle's context
			defer pass()
			a, err := l.sendUntil(b.ctx, r, end)
			l.note(b, err)
			l.link.free(places)
			b.settle(a, err)
		}()
		if l.isBatch {
			<-sent
		}
	}
	if l.onEmpty != nil {
		l.onEmpty()
	}
}

// cut returns the first jobs that fit into one request. Without any, the line's goroutine must end.
func (l *line) cut() *bundle {
	room := min(bundleBytes, cmp.Or(int(l.nc.MaxPayload())/2, bundleBytes))
	l.mu.Lock()
	defer l.mu.Unlock()
	b := new(bundle)
	for ; len(l.waiting) > 0; l.waiting = l.waiting[1:] {
		e := l.waiting[0]
		if e.ctx.Err() != nil {
			continue
		}
		room -= e.size()
		isFull := room < 0 || len(b.entries) == maxBundle
		if len(b.entries) > 0 && (isFull || e.subject != b.entries[0].subject) {
			break
		}
		e.bundle = b
		b.entries = append(b.entries, e)
	}
	if len(b.entries) == 0 {
		l.running = false
		return nil
	}
	b.callers = len(b.entries)
	b.ctx, b.cancel = context.WithCancel(context.Background())
	return b
}

// note ends a batch that has no servers, so that it takes one patience, and not one for each
// bundle.
func (l *line) note(b *bundle, err error) {
	if l.isBatch && errors.Is(err, ErrUnknownOutcome) && b.ctx.Err() == nil {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.silent = fmt.Errorf("the job was not sent, because an earlier one got %v", err)
	}
}

func (l *line) whyEnded() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.silent
}

// requestThen calls sent when a request has left, which the client's own requests do not tell.
func (l *line) requestThen(ctx context.Context, m *nats.Msg, sent func()) (*nats.Msg, error) {
	sub, err := l.nc.SubscribeSync(l.nc.NewInbox())
	if err != nil {
		return nil, err
	}
	defer sub.Unsubscribe()
	if err := l.nc.PublishMsg(&nats.Msg{Subject: m.Subject, Reply: sub.Subject, Header: m.Header, Data: m.Data}); err != nil {
		return nil, err
	}
	sent()
	return sub.NextMsgWithContext(ctx)
}

func (b *bundle) body() []byte {
	id := newID()
	size := len(id) + 1
	for _, e := range b.entries {
		size += len(e.options) + len(e.data) + 2
	}
	body := append(append(make([]byte, 0, size), id...), '\n')
	for _, e := range b.entries {
		body = append(append(body, e.options...), '\n')
		body = append(append(body, e.data...), '\n')
	}
	return body
}

// settle gives each job its outcome.
func (b *bundle) settle(a answer, err error) {
	b.cancel()
	if err == nil && len(a.Added) != len(b.entries) {
		err = fmt.Errorf("the answer on %s has %d outcomes for %d jobs", b.entries[0].subject, len(a.Added), len(b.entries))
	}
	for i, e := range b.entries {
		switch {
		case err != nil:
			e.Err = err
		case a.Added[i].Error != nil:
			e.Err = a.Added[i].Error
		default:
			e.Added = a.Added[i].Added
		}
		close(e.done)
	}
}
