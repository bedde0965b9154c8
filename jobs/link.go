package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/nats-io/nats.go"
)

const (
	// maxOpen bounds the open requests of a queue. More would only wait in buffers, until
	// they time out and are sent again.
	maxOpen = 256
	// A request counts once more for each time that it has bytesPerPlace.
	bytesPerPlace = 8 << 10
	// It also counts for its largest answer. That keeps all answers within 16 MB, and so below what
	// a server buffers before it ends the connection.
	answerPerPlace = 64 << 10
)

// link is what all values of one queue on one connection share. Each queue has its own, so that one
// without a leader holds up no other.
type link struct {
	taking   chan struct{} // held while a request takes its places
	places   chan struct{}
	answered atomic.Int64          // when the last answer came, as the time since epoch
	isHeard  atomic.Bool           // a server has answered, if only that it is busy
	denial   atomic.Pointer[error] // a missing permission that was reported since the last answer
	tries    atomic.Int64          // numbers the tries in the order in which they are sent
	reached  atomic.Int64          // the number of the last one that was answered

	mu        sync.Mutex
	listeners map[string]*listeners // by subject

	linesMu sync.Mutex        // is never held during a call of the client, which may block
	lines   map[lineKey]*line // those of Add that have jobs
}

var (
	links sync.Map // by linkKey
	epoch = time.Now()
)

type linkKey struct {
	nc          weak.Pointer[nats.Conn]
	api, stream string
}

func linkOf(nc *nats.Conn, config Config) *link {
	key := linkKey{weak.Make(nc), config.API, config.Stream}
	l, known := links.Load(key)
	if !known {
		l, known = links.LoadOrStore(key, &link{
			taking: make(chan struct{}, 1), places: make(chan struct{}, maxOpen),
			listeners: map[string]*listeners{}, lines: map[lineKey]*line{},
		})
	}
	if !known && nc != nil {
		runtime.AddCleanup(nc, func(key linkKey) { links.Delete(key) }, key)
	}
	return l.(*link)
}

type lineKey struct{ subject, layout string }

// putShared gives a job to the line of its tenant and kind, and returns that.
func (l *link) putShared(q *Queue, e *entry) *line {
	key := lineKey{e.subject, q.layout}
	l.linesMu.Lock()
	defer l.linesMu.Unlock()
	shared := l.lines[key]
	if shared == nil {
		shared = &line{Queue: q, onEmpty: func() {
			l.linesMu.Lock()
			defer l.linesMu.Unlock()
			delete(l.lines, key) // if it has got another job meanwhile, it still sends that
		}}
		l.lines[key] = shared
	}
	shared.put(e)
	return shared
}

// admit waits until the queue has room for another request. It returns the places to free, also
// with an error, and when the request's patience ends. The wait counts for that only while no
// request is answered.
func (l *link) admit(ctx context.Context, r request, began time.Time) (places int, end time.Time, err error) {
	places, err = l.take(ctx, min(1+len(r.Data)/bytesPerPlace+r.answerBytes/answerPerPlace, maxOpen))
	end = l.silentSince(began).Add(patience)
	if err == nil && time.Now().After(end) {
		err = errors.New("no server answers the requests before it")
	}
	if err != nil {
		err = unanswered(r.Subject, err)
	}
	return places, end, err
}

// take waits until a request has its places, and returns the number of those to free.
func (l *link) take(ctx context.Context, places int) (taken int, _ error) {
	if places == 1 {
		select {
		case l.places <- struct{}{}: // not while others wait, because they get each free place
			return 1, nil
		default:
		}
	}
	select {
	case l.taking <- struct{}{}:
		defer func() { <-l.taking }()
	case <-ctx.Done():
		return 0, ctx.Err()
	}
	for ; taken < places; taken++ {
		select {
		case l.places <- struct{}{}:
		case <-ctx.Done():
			return taken, ctx.Err()
		}
	}
	return taken, nil
}

func (l *link) free(places int) {
	for range places {
		<-l.places
	}
}

// silentSince returns when the last answer came, or began if that is later.
func (l *link) silentSince(began time.Time) time.Time {
	last := epoch.Add(time.Duration(l.answered.Load()))
	if last.After(began) {
		return last
	}
	return began
}

// listeners share one subscription, so that the server sends each advisory once.
type listeners struct {
	sub  *nats.Subscription
	tell map[*func(seq uint64)]bool
}

// listen calls tell with the job's sequence in each advisory on a subject, until stop is called.
// tell must not block.
func (l *link) listen(nc *nats.Conn, subject string, tell func(seq uint64)) (stop func(), _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := l.listeners[subject]
	if all == nil {
		all = &listeners{tell: map[*func(uint64)]bool{}}
		sub, err := nc.Subscribe(subject, func(m *nats.Msg) { l.advise(all, m.Data) })
		if err != nil {
			return nil, err
		}
		all.sub = sub
		l.listeners[subject] = all
	}
	all.tell[&tell] = true
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(all.tell, &tell)
		if len(all.tell) == 0 {
			delete(l.listeners, subject)
			_ = all.sub.Unsubscribe() // fails only if the connection has ended it
		}
	}, nil
}

func (l *link) advise(all *listeners, data []byte) {
	var advisory struct {
		Seq uint64 `json:"stream_seq"`
	}
	_ = json.Unmarshal(data, &advisory) // other messages name no job
	l.mu.Lock()
	defer l.mu.Unlock()
	for tell := range all.tell {
		(*tell)(advisory.Seq)
	}
}
