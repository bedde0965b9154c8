package jobs

import (
	"cmp"
	"context"
	"encoding/json"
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
}

// Added is the outcome of Add.
type Added struct {
	Seq       uint64 // the number by which weir jobs knows the job now; 0 for a duplicate
	Duplicate bool   // the Key or the IdempotencyKey was taken, so nothing was added
	// Ref names the job until its end, for calls such as Get, Wait and Cancel. For a duplicate, it
	// names the earlier job, unless that has the same IdempotencyKey and another Key.
	Ref string
}

// Adding describes a job to an [AddHook].
type Adding struct {
	Tenant, Kind, Key string
	Data              json.RawMessage
	Headers           Headers // the hook may change them before it calls next
}

// AddHook runs around each Add, and around each job of AddMany. next stores the job.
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
	return q.add(ctx, string(k), data, o, func(e *entry) *line { return q.link.putShared(q, e) })
}

// add runs the hook around a job. put gives the job to a line, and returns that.
func (q *Queue) add(ctx context.Context, kind string, data any, o AddOptions, put func(*entry) *line) (Added, error) {
	payload, err := json.Marshal(data)
	if err != nil {
		return Added{}, err
	}
	store := func(ctx context.Context, o AddOptions) (Added, error) {
		e := newEntry(ctx, q.addSubject("USE.ADD", o.Tenant, kind), payload, o)
		return put(e).await(e)
	}
	if q.hook == nil {
		return store(ctx, o)
	}
	job := &Adding{Tenant: cmp.Or(o.Tenant, defaultTenant), Kind: kind, Key: o.Key, Data: payload, Headers: copyHeaders(o.Headers)}
	return (*q.hook)(ctx, job, func(ctx context.Context) (Added, error) {
		hooked := o
		hooked.Headers = job.Headers
		return store(ctx, hooked)
	})
}

// addSubject returns the subject of a request that stores jobs of a tenant and a kind.
func (q *Queue) addSubject(verb, tenant, kind string) string {
	return q.jobAPI(verb) + tokens(tenant, kind)
}

// encode returns the line of options in a bundle, which is empty for a plain job.
func (o *AddOptions) encode() ([]byte, error) {
	hasNames := o.Key != "" || o.IdempotencyKey != ""
	hasTime := o.Delay != 0 || !o.At.IsZero()
	hasLimits := o.Priority != "" || o.Attempts != 0
	if !hasNames && !hasTime && !hasLimits && !o.Track && o.Headers == nil {
		return nil, nil
	}
	key := Token(o.Key) // JSON cannot carry all bytes
	id := Token(o.IdempotencyKey)
	return json.Marshal(struct {
		Key      string    `json:"key,omitempty"`
		ID       string    `json:"id,omitempty"`
		Escaped  bool      `json:"escaped,omitempty"`
		Delay    int64     `json:"delay,omitempty"`
		At       time.Time `json:"at,omitzero"`
		Priority string    `json:"priority,omitempty"`
		Attempts int       `json:"attempts,omitempty"`
		Track    bool      `json:"track,omitempty"`
		Headers  Headers   `json:"headers,omitempty"`
	}{key, id, key != o.Key || id != o.IdempotencyKey, millisOf(o.Delay), o.At.UTC(), o.Priority, o.Attempts, o.Track, copyHeaders(o.Headers)})
}

// millisOf rounds away from 0, which in a request means that an option is not set.
func millisOf(d time.Duration) int64 {
	return d.Milliseconds() + int64(cmp.Compare(d%time.Millisecond, 0))
}
