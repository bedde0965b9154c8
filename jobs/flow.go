package jobs

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"
)

// Child is a job that its parent waits for. Kind.Child creates it for [AddOptions].
type Child struct {
	queue   *Queue
	kind    string
	data    any
	options ChildOptions
}

// ChildOptions are the options of a child. Those without a comment are as in [AddOptions].
type ChildOptions struct {
	Optional bool   // its parent runs even if this job is dead or gone
	Tenant   string // that of its parent by default
	Children []Child
	Delay    time.Duration
	At       time.Time
	Group    string
	Priority string
	Attempts int
	Headers  HeaderSource
}

// Child describes a job of a named queue, and sends nothing. Add stores it with its parent.
func (k Kind[T]) Child(q *Queue, data T, o ChildOptions) Child {
	return Child{queue: q, kind: string(k), data: data, options: o}
}

// flowJob is a job in the request that adds a flow.
type flowJob struct {
	Queue    string `json:"queue,omitempty"`
	Tenant   string `json:"tenant,omitempty"`
	Kind     string `json:"kind"`
	Data     any    `json:"data"`
	Optional bool   `json:"optional,omitempty"`
	sentOptions
	Children []flowJob `json:"children,omitempty"`
}

// addFlow stores a job with its children, which also get the shared headers.
func (q *Queue) addFlow(ctx context.Context, kind string, data json.RawMessage, o AddOptions, shared Headers) (Added, error) {
	children, err := q.flowJobs(o.Children, shared)
	if err = cmp.Or(err, checkText(kind), checkText(o.Tenant)); err != nil {
		return Added{}, err
	}
	a, err := q.change(ctx, "USE.FLOW", fields{"job": flowJob{Tenant: o.Tenant, Kind: kind, Data: data, sentOptions: o.sent(), Children: children}})
	if err != nil {
		return Added{}, err
	}
	if len(a.Added) != 1 {
		return Added{}, fmt.Errorf("the answer has %d outcomes for one flow", len(a.Added))
	}
	return a.Added[0].Added, nil
}

func (q *Queue) flowJobs(children []Child, shared Headers) ([]flowJob, error) {
	list := make([]flowJob, len(children))
	for i, c := range children {
		o := c.options
		if err := q.checkReaches(c.queue); err != nil {
			return nil, err
		}
		below, err := q.flowJobs(o.Children, shared)
		if err = cmp.Or(err, checkText(c.queue.name), checkText(c.kind), checkText(o.Tenant)); err != nil {
			return nil, err
		}
		headers := copyHeaders(shared)
		maps.Copy(headers, copyHeaders(o.Headers))
		options := AddOptions{Delay: o.Delay, At: o.At, Group: o.Group, Priority: o.Priority, Attempts: o.Attempts, Headers: headers}
		list[i] = flowJob{
			Queue: c.queue.name, Tenant: o.Tenant, Kind: c.kind, Data: c.data, Optional: o.Optional, sentOptions: options.sent(), Children: below,
		}
	}
	return list, nil
}

// checkReaches refuses a queue that a request to q cannot name.
func (q *Queue) checkReaches(other *Queue) error {
	if other == nil || !other.isNamed() || other.config.API != q.config.API {
		return errors.New("a child or a follow-up needs a declared queue in the same JetStream")
	}
	return nil
}

// ChildInfo describes a child to its parent.
type ChildInfo struct {
	Queue  string          `json:"queue"` // its name
	Ref    string          `json:"ref"`
	Tenant string          `json:"tenant"`
	Kind   string          `json:"kind"`
	State  State           `json:"state"`
	Reason string          `json:"reason,omitempty"` // why it is dead
	Output json.RawMessage `json:"output,omitempty"` // only from Job.Children
}

// Parent names the job that waits for a child.
type Parent struct {
	Queue string `json:"queue"` // its name
	Ref   string `json:"ref"`
}

// Children returns the job's children with their outputs, in the order in which they were given to
// Add. A child that was cancelled has ended, too, so look at each State.
func (j *Job[T]) Children(ctx context.Context) ([]ChildInfo, error) {
	a := j.attempt
	if a == nil {
		return nil, nil
	}
	if a.worker == nil || a.Header.Get(headerChildren) == "" {
		return a.triedChildren, nil
	}
	var children []ChildInfo
	for from := ""; ; {
		page, err := a.worker.read(ctx, "USE.CHILDREN", fields{"ref": j.Ref, "seq": a.seq, "from": from}, pageBytes)
		if err != nil {
			return nil, err
		}
		children = append(children, page.Children...)
		if from = page.Next; from == "" {
			return children, nil
		}
	}
}
