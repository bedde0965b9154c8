package jobs

import (
	"encoding/json"
	"time"
)

// State says where a job is.
type State string

// These are the states of a job.
const (
	Waiting   State = "waiting"   // was not delivered yet
	Delayed   State = "delayed"   // is not due yet
	Running   State = "running"   // is with a worker
	Retrying  State = "retrying"  // has failed or was put off, and will be delivered again
	GivenUp   State = "given_up"  // will not run again, and has no dead letter, or none yet
	Dead      State = "dead"      // has failed for good, and can be retried
	Done      State = "done"      // is tracked, and has succeeded
	Cancelled State = "cancelled" // is tracked, and was cancelled or removed
	// WaitingForChildren is the state of a parent until its children have ended.
	WaitingForChildren State = "waiting_for_children"
	// Gone is the state of a child that has left its queue without an outcome, as by Clear.
	Gone State = "gone"
	// Unknown is the state of a child whose queue does not answer.
	Unknown State = "unknown"
	// Ended is no state of its own. With it, List returns the jobs that are Done or Cancelled.
	Ended State = "ended"
)

// JobInfo describes a job.
type JobInfo struct {
	Ref      string          `json:"ref"`
	State    State           `json:"state"`
	Tenant   string          `json:"tenant"`
	Kind     string          `json:"kind"`
	Key      string          `json:"key"`
	ID       string          `json:"id"`
	Seq      uint64          `json:"seq"`                // its last number in the queue
	Data     json.RawMessage `json:"data,omitempty"`     // nil if it is not JSON, or has ended with over 64 KiB
	Priority string          `json:"priority,omitempty"` // empty once it is done or cancelled
	Headers  Headers         `json:"headers"`            // empty once it is done or cancelled
	Attempts int             `json:"attempts"`           // how many have begun
	Reason   string          `json:"reason,omitempty"`   // of its last failure
	Stack    string          `json:"stack,omitempty"`    // the top of the stack of that failure
	Time     time.Time       `json:"time"`               // when it was stored in the queue, or has left it
	Due      time.Time       `json:"due,omitzero"`       // when a delayed or retrying job is due
	Tracked  bool            `json:"tracked"`            // it has progress and output
	Progress json.RawMessage `json:"progress,omitempty"` // the last value of SetProgress
	Output   json.RawMessage `json:"output,omitempty"`   // the value of SetOutput
	Group    string          `json:"group,omitempty"`
	AddedAt  time.Time       `json:"addedAt"`
	Parent   *Parent         `json:"parent,omitempty"`   // of a child in a flow
	Children []ChildInfo     `json:"children,omitempty"` // of a parent that has not ended; only from Get
}

// described is a job or a repeat in the server's answer.
type described struct {
	JobInfo
	Omitted []string // the fields that have not fitted
	Added   time.Time
	Repeat  struct {
		Name, Cron, Zone string
		Every            int64
		SkipUnfinished   bool `json:"skip_unfinished"`
		Start, End       time.Time
	}
}

func (d *described) info() JobInfo {
	d.AddedAt = d.Added
	return d.JobInfo
}
