package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"time"
)

// AddOptions are the options of Add. The zero value adds a job that runs now.
type AddOptions struct {
	// Key makes the job unique. While the queue has an unfinished job with the same tenant, kind
	// and key, Add adds nothing and reports a duplicate.
	Key    string
	Tenant string        // such as a customer; "default" by default
	Delay  time.Duration // the job runs after this time
	At     time.Time     // or at this time
	// IdempotencyKey makes it safe to repeat the call. Within the queue's duplicate window, Add
	// adds no second job with the same tenant, kind and IdempotencyKey, even if the first is done
	// or removed.
	IdempotencyKey string
	Priority       string       // one of the queue's priorities; "normal" by default
	Attempts       int          // the most attempts of this job, up to those of the queue
	Track          bool         // keep the job's progress and output, so that Wait can be called
	Headers        HeaderSource // such as jobs.Headers{"locale": "de"}
	// Replace needs a Key. The job takes the place of one with that key that no worker has, with
	// its own data and time. If that job runs, this one runs afterwards.
	Replace bool
	// Group needs an ordered queue. The jobs of a tenant's group run one after the other.
	Group string
	// Children make the job the root of a flow, which is stored whole or not at all. It runs once
	// they have ended. All jobs of a flow are tracked, and none has a Key.
	Children []Child
}

// Added is the outcome of Add.
type Added struct {
	Seq       uint64 // the number by which weir jobs knows the job now; 0 for a duplicate or in a flow
	Duplicate bool   // the Key or the IdempotencyKey was taken, so nothing was added
	// Ref names the job until its end, for calls such as Get, Wait and Cancel. For a duplicate, it
	// names the earlier job, unless that has the same IdempotencyKey and another Key.
	Ref string
	// Children has an outcome for each of AddOptions.Children, unless the flow is a duplicate.
	Children []Added
}

// Adding describes a job to an [AddHook].
type Adding struct {
	Tenant, Kind, Key string
	Data              json.RawMessage
	Headers           Headers // the hook may change them before it calls next
}

// AddHook runs around each Add, and around each job of AddMany. next stores the job. Of a flow,
// it sees the root, and the headers that it sets go to all jobs.
type AddHook func(ctx context.Context, job *Adding, next func(context.Context) (Added, error)) (Added, error)

// WithAddHook returns the same queue with a hook, which runs inside any earlier one. Repeat does
// not call hooks.
func (q *Queue) WithAddHook(hook AddHook) *Queue {
	hooked := *q
	hooked.hook = &hook
	if q.hook != nil {
		hooked.hook = new(AddHook(func(ctx context.Context, job *Adding, next func(context.Context) (Added, error)) (Added, error) {
			return (*q.hook)(ctx, job, func(ctx context.Context) (Added, error) { return hook(ctx, job, next) })
		}))
	}
	return &hooked
}

// Add stores a job. If no server answers, it tries again for 30 seconds or until ctx ends, and the
// job is stored once. Adds that are made at the same moment share a request.
func (k Kind[T]) Add(ctx context.Context, q *Queue, data T, o AddOptions) (Added, error) {
	return q.add(ctx, string(k), data, o, func(ctx context.Context, payload []byte, hooked AddOptions) (Added, error) {
		if o.Children != nil {
			shared := copyHeaders(hooked.Headers)
			own := copyHeaders(o.Headers)
			maps.DeleteFunc(shared, func(name, value string) bool { return own[name] == value })
			return q.addFlow(ctx, string(k), payload, hooked, shared)
		}
		e := newEntry(ctx, q.addSubject("USE.ADD", o.Tenant, string(k)), payload, hooked)
		return q.link.putShared(q, e).await(e)
	})
}

// add runs the hook around store.
func (q *Queue) add(ctx context.Context, kind string, data any, o AddOptions, store func(context.Context, []byte, AddOptions) (Added, error)) (Added, error) {
	payload, err := json.Marshal(data)
	if err != nil {
		return Added{}, err
	}
	if q.hook == nil {
		return store(ctx, payload, o)
	}
	job := &Adding{Tenant: cmp.Or(o.Tenant, defaultTenant), Kind: kind, Key: o.Key, Data: payload, Headers: copyHeaders(o.Headers)}
	return (*q.hook)(ctx, job, func(ctx context.Context) (Added, error) {
		hooked := o
		hooked.Headers = job.Headers
		return store(ctx, payload, hooked)
	})
}

// addSubject returns the subject of a request that stores jobs of a tenant and a kind.
func (q *Queue) addSubject(verb, tenant, kind string) string {
	return q.jobAPI(verb) + tokens(tenant, kind)
}

var errChildren = errors.New("only Add takes children: call it for each flow")

// encode returns the line of options in a bundle, which is empty for a plain job.
func (o *AddOptions) encode() ([]byte, error) {
	if o.Children != nil {
		return nil, errChildren
	}
	hasNames := o.Key != "" || o.IdempotencyKey != "" || o.Group != ""
	hasTime := o.Delay != 0 || !o.At.IsZero() || o.Replace
	hasLimits := o.Priority != "" || o.Attempts != 0
	if !hasNames && !hasTime && !hasLimits && !o.Track && o.Headers == nil {
		return nil, nil
	}
	return json.Marshal(o.sent())
}

// sentOptions are the options of a job in a request.
type sentOptions struct {
	Key      string    `json:"key,omitempty"`
	ID       string    `json:"id,omitempty"`
	Group    string    `json:"group,omitempty"`
	Escaped  bool      `json:"escaped,omitempty"` // those three are, because JSON cannot carry all bytes
	Delay    int64     `json:"delay,omitempty"`
	At       time.Time `json:"at,omitzero"`
	Replace  bool      `json:"replace,omitempty"`
	Priority string    `json:"priority,omitempty"`
	Attempts int       `json:"attempts,omitempty"`
	Track    bool      `json:"track,omitempty"`
	Headers  Headers   `json:"headers,omitempty"`
}

func (o *AddOptions) sent() sentOptions {
	s := sentOptions{
		Key: Token(o.Key), ID: Token(o.IdempotencyKey), Group: Token(o.Group), Delay: millisOf(o.Delay), At: o.At.UTC(),
		Replace: o.Replace, Priority: o.Priority, Attempts: o.Attempts, Track: o.Track, Headers: copyHeaders(o.Headers),
	}
	s.Escaped = s.Key != o.Key || s.ID != o.IdempotencyKey || s.Group != o.Group
	return s
}

// millisOf rounds away from 0, which in a request means that an option is not set.
func millisOf(d time.Duration) int64 {
	return d.Milliseconds() + int64(cmp.Compare(d%time.Millisecond, 0))
}
