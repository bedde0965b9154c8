package api

import (
	"encoding/json"
	"time"

	"weir/internal/protocol/apierr"
)

// The documents of the requests $JS.API.JOB.ROLE.VERB.STREAM.CONSUMER, which only Weir has.
// docs/developers/job-requests.md describes each field. Durations are in milliseconds.

// JobState says where a job is.
type JobState string

// These are the states of a job.
const (
	JobWaiting   JobState = "waiting"
	JobDelayed   JobState = "delayed"
	JobRunning   JobState = "running"
	JobRetrying  JobState = "retrying"
	JobGivenUp   JobState = "given_up"
	JobDead      JobState = "dead"
	JobDone      JobState = "done"
	JobCancelled JobState = "cancelled"
	// JobWaitingForChildren is a parent in a flow.
	JobWaitingForChildren JobState = "waiting_for_children"
	// JobGone is a child that has left its queue without an outcome, and JobUnknown one whose queue
	// does not answer.
	JobGone    JobState = "gone"
	JobUnknown JobState = "unknown"
	// JobEnded selects the jobs that are done or cancelled, and JobRepeats the repeats.
	JobEnded   JobState = "ended"
	JobRepeats JobState = "repeats"
	// JobUnfinished selects a job that is still in its queue.
	JobUnfinished JobState = "unfinished"
)

// JobRequest is the body of all requests but those to add, repeat and declare.
type JobRequest struct {
	// ID makes a request that changes something safe to repeat.
	ID string `json:"id,omitempty"`

	// Ref, Seq or both name a job.
	Ref string `json:"ref,omitempty"`
	Seq uint64 `json:"seq,omitempty"`
	// Part asks GET for one of the fields in Job.Omitted.
	Part string `json:"part,omitempty"`

	// These select jobs. Repeat is the name of a tenant's repeat.
	State      JobState `json:"state,omitempty"`
	Tenant     string   `json:"tenant,omitempty"`
	AllTenants bool     `json:"all_tenants,omitempty"`
	Kind       string   `json:"kind,omitempty"`
	Subject    string   `json:"subject,omitempty"`
	Repeat     string   `json:"repeat,omitempty"`
	Repeats    bool     `json:"repeats,omitempty"`
	From       string   `json:"from,omitempty"`
	Limit      int      `json:"limit,omitempty"`
	// NewestFirst is the order of a list of dead jobs.
	NewestFirst bool `json:"newest_first,omitempty"`
	// WithoutAbandoned spares COUNT the search for abandoned jobs, which may take a second.
	WithoutAbandoned bool `json:"without_abandoned,omitempty"`

	// These are for workers.
	Output   json.RawMessage `json:"output,omitempty"`
	Progress json.RawMessage `json:"progress,omitempty"`
	Result   json.RawMessage `json:"result,omitempty"`
	Seqs     []uint64        `json:"seqs,omitempty"`
	// FollowUp has the options of the job that JobFollowUpHeader names. Result is its data.
	FollowUp *JobOptions `json:"follow_up,omitempty"`
	// Start and Lease are for the handlers of dead jobs.
	Start bool   `json:"start,omitempty"`
	Lease string `json:"lease,omitempty"`

	Paused bool      `json:"paused,omitempty"`
	Until  time.Time `json:"until,omitzero"`
	// OnlyFailed makes RETRY spare a job that is delayed.
	OnlyFailed bool `json:"only_failed,omitempty"`
}

// JobResponse is the answer to all requests about jobs. It has no type, so that it has room for
// whatever a request had room for.
type JobResponse struct {
	Error *apierr.Error `json:"error,omitempty"`

	Queue  *QueueInfo   `json:"queue,omitempty"`
	Added  []AddedJob   `json:"added,omitempty"`
	Job    *Job         `json:"job,omitempty"`
	Jobs   []*Job       `json:"jobs,omitempty"`
	Counts *QueueCounts `json:"counts,omitempty"`
	Gone   []uint64     `json:"gone,omitempty"`
	// Children has a page of a parent's children, with their outputs.
	Children []*JobChild `json:"children,omitempty"`
	// Lease names the call of a handler for the dead job in Job.
	Lease string `json:"lease,omitempty"`
	// Changed counts the jobs or repeats that the request has changed.
	Changed int `json:"changed,omitempty"`
	// Next is JobRequest.From for the rest.
	Next string `json:"next,omitempty"`
	// Lost says why the record of a job that has ended is not kept.
	Lost string `json:"lost,omitempty"`
}

// JobOptions are the options of a job in a bundle.
type JobOptions struct {
	Key      string            `json:"key,omitempty"`
	ID       string            `json:"id,omitempty"`
	Delay    int64             `json:"delay,omitempty"`
	At       time.Time         `json:"at,omitzero"`
	Priority string            `json:"priority,omitempty"`
	Attempts int               `json:"attempts,omitempty"`
	Track    bool              `json:"track,omitempty"`
	Headers  map[string]string `json:"headers,omitempty"`
	Group    string            `json:"group,omitempty"`
	Replace  bool              `json:"replace,omitempty"`
	// Escaped means that Key, ID and Group are escaped as in URLs, because JSON cannot carry all
	// bytes.
	Escaped bool `json:"escaped,omitempty"`
}

// AddedJob is the outcome for one job of a bundle.
type AddedJob struct {
	Ref       string        `json:"ref,omitempty"`
	Seq       uint64        `json:"seq,omitempty"`
	Duplicate bool          `json:"duplicate,omitempty"`
	Error     *apierr.Error `json:"error,omitempty"`
	Children  []AddedJob    `json:"children,omitempty"` // in a flow
}

// RepeatTimes says when a repeat runs.
type RepeatTimes struct {
	Name           string    `json:"name"`
	Every          int64     `json:"every,omitempty"`
	Cron           string    `json:"cron,omitempty"`
	Zone           string    `json:"zone,omitempty"`
	SkipUnfinished bool      `json:"skip_unfinished,omitempty"`
	Start          time.Time `json:"start,omitzero"`
	End            time.Time `json:"end,omitzero"`
}

// RepeatRequest declares a repeat.
type RepeatRequest struct {
	ID string `json:"id"`
	RepeatTimes
	// AtOnce gives a repeat that is new a run now.
	AtOnce   bool              `json:"at_once,omitempty"`
	Group    string            `json:"group,omitempty"`
	Data     json.RawMessage   `json:"data"`
	Priority string            `json:"priority,omitempty"`
	Attempts int               `json:"attempts,omitempty"`
	Headers  map[string]string `json:"headers,omitempty"`
}

// Job describes a job or a repeat.
type Job struct {
	Ref      string            `json:"ref,omitempty"`
	State    JobState          `json:"state,omitempty"`
	Tenant   string            `json:"tenant,omitempty"`
	Kind     string            `json:"kind,omitempty"`
	Key      string            `json:"key,omitempty"`
	ID       string            `json:"id,omitempty"`
	Seq      uint64            `json:"seq,omitempty"`
	Subject  string            `json:"subject,omitempty"`
	Priority string            `json:"priority,omitempty"`
	Headers  map[string]string `json:"headers,omitempty"`
	Attempts int               `json:"attempts,omitempty"`
	Reason   string            `json:"reason,omitempty"`
	Stack    string            `json:"stack,omitempty"`
	Failures []Attempt         `json:"failures,omitempty"`
	Worker   *PendingClient    `json:"worker,omitempty"`
	Time     time.Time         `json:"time,omitzero"`
	Due      time.Time         `json:"due,omitzero"`
	Tracked  bool              `json:"tracked,omitempty"`
	Repeat   *RepeatTimes      `json:"repeat,omitempty"`
	Group    string            `json:"group,omitempty"`
	Added    time.Time         `json:"added,omitzero"`
	// Replaceable means that the job was added with JobOptions.Replace.
	Replaceable bool       `json:"replaceable,omitempty"`
	Parent      *JobParent `json:"parent,omitempty"`
	// NumChildren counts those of a parent that has not ended. Only GET lists them.
	NumChildren int         `json:"num_children,omitempty"`
	Children    []*JobChild `json:"children,omitempty"`
	// Family is how the server finds them.
	Family string `json:"family,omitempty"`
	// Schedule is the Nats-Schedule of a delayed job or a repeat, which is stored on
	// ScheduleSubject.
	Schedule        string `json:"schedule,omitempty"`
	ScheduleSubject string `json:"schedule_subject,omitempty"`
	// Stream and StreamSeq say where a dead letter or a record is stored.
	Stream    string `json:"stream,omitempty"`
	StreamSeq uint64 `json:"stream_seq,omitempty"`

	Data     json.RawMessage `json:"data,omitempty"` // nil if it is not JSON
	Progress json.RawMessage `json:"progress,omitempty"`
	Output   json.RawMessage `json:"output,omitempty"`
	// Omitted names the fields that have not fitted into the answer.
	Omitted []string `json:"omitted,omitempty"`
}

// QueueCounts counts the jobs of a queue by their states.
type QueueCounts struct {
	Waiting  uint64 `json:"waiting"`
	Delayed  uint64 `json:"delayed"`
	Running  uint64 `json:"running"`
	Retrying uint64 `json:"retrying"`
	GivenUp  uint64 `json:"given_up"`
	Dead     uint64 `json:"dead"`
	Ended    uint64 `json:"ended"`
	Repeats  uint64 `json:"repeats"`
	Paused   bool   `json:"paused"`
	// PausedUntil is zero for a pause without an end.
	PausedUntil        time.Time `json:"paused_until,omitzero"`
	WaitingForChildren uint64    `json:"waiting_for_children"`
	// TotalDone and TotalDead count since the queue was created. A count of a tenant lacks them.
	TotalDone uint64 `json:"total_done,omitempty"`
	TotalDead uint64 `json:"total_dead,omitempty"`
	// MoreDelayed means that the schedules were too many to read, so Delayed and Repeats may be too
	// low.
	MoreDelayed bool `json:"more_delayed,omitempty"`
	AbandonedCount
}

// QueueInfo has what a library needs to know of a queue.
type QueueInfo struct {
	Attempts int   `json:"attempts"` // 0 without a limit
	AckWait  int64 `json:"ack_wait"`
	MaxBatch int   `json:"max_batch,omitempty"`
	// PerWorker is weir.worker_in_flight.
	PerWorker int  `json:"per_worker,omitempty"`
	Track     bool `json:"track,omitempty"`
	HasRate   bool `json:"has_rate,omitempty"`
	Ordered   bool `json:"ordered,omitempty"`
	// PutsOff means that a nak can put a job off without using an attempt.
	PutsOff bool `json:"puts_off,omitempty"`
	// WaitsAside means that a job which is put off holds up no other, and lasts for two days.
	WaitsAside bool `json:"waits_aside,omitempty"`
	// TellsCancels means that the sender may subscribe to the advisory about a cancel.
	TellsCancels bool `json:"tells_cancels,omitempty"`
	// PausesRetries means that the last wait between two attempts is above 0.
	PausesRetries bool     `json:"pauses_retries,omitempty"`
	Warnings      []string `json:"warnings,omitempty"`
}

// QueueSettings is the body of a declaration. A queue keeps a setting whose value is zero, and a
// new queue gets the default.
type QueueSettings struct {
	Attempts         int      `json:"attempts,omitempty"`
	RetryAfter       []int64  `json:"retry_after,omitempty"`
	Rate             string   `json:"rate,omitempty"`
	TenantRate       string   `json:"tenant_rate,omitempty"`
	MaxRunning       int      `json:"max_running,omitempty"`
	TenantMaxRunning int      `json:"tenant_max_running,omitempty"`
	MaxJobs          int64    `json:"max_jobs,omitempty"`
	MaxBytes         int64    `json:"max_bytes,omitempty"`
	Priorities       []string `json:"priorities,omitempty"`
	Track            bool     `json:"track,omitempty"`
	KeepTracked      int64    `json:"keep_tracked,omitempty"`
	DuplicateWindow  int64    `json:"duplicate_window,omitempty"`
	Replicas         int      `json:"replicas,omitempty"`
	KeepDead         int64    `json:"keep_dead,omitempty"`
	// Ordered is fixed when the queue is created.
	Ordered bool `json:"ordered,omitempty"`
	// Reset names the settings that return to their defaults.
	Reset []string `json:"reset,omitempty"`
}
