package api

import "time"

// ConsumerJobs describes what a consumer with options for jobs has to do, and why it does not do it
// now.
type ConsumerJobs struct {
	// HeldBack is known only on the server that runs the consumer.
	HeldBack HeldBack `json:"held_back,omitempty"`
	// UncountedNaks says in consumer info that a nak with "count": false uses no attempt.
	UncountedNaks bool `json:"uncounted_naks,omitempty"`
	// Retries is set with weir.retry_after.
	Retries *ConsumerRetries `json:"retries,omitempty"`
	// Priorities has the backlog of each of weir.priorities. The last entry has no name, and counts
	// all other messages.
	Priorities []Backlog `json:"priorities,omitempty"`
	// TenantsWaiting is how many tenants have a backlog. Tenants has the ten largest backlogs.
	TenantsWaiting int       `json:"tenants_waiting,omitempty"`
	Tenants        []Backlog `json:"tenants,omitempty"`
}

// NumRetries returns how many messages wait for their retries and do not count as ack pending. j
// may be nil.
func (j *ConsumerJobs) NumRetries() int {
	if j == nil || j.Retries == nil {
		return 0
	}
	return j.Retries.Waiting - j.Retries.OverLimit - j.NumDueRetries()
}

// NumDueRetries returns how many messages count as ack pending only because their retries are due,
// so that autoscalers see them. They do not count for max_ack_pending. j may be nil.
func (j *ConsumerJobs) NumDueRetries() int {
	if j == nil || j.Retries == nil {
		return 0
	}
	return max(j.Retries.Due-j.Retries.OverLimit, 0)
}

// ConsumerRetries describes the messages that wait for their retries.
type ConsumerRetries struct {
	Waiting int        `json:"waiting"`
	Next    *time.Time `json:"next,omitempty"` // in the past if a retry is due and no client takes it
	// Due is how many of them only wait for a client.
	Due int `json:"due,omitempty"`
	// OverLimit is how many of them count for max_ack_pending, because too many wait.
	OverLimit int `json:"over_limit,omitempty"`
}

// Backlog counts the undelivered messages of a priority or a tenant. A tenant has no name if its
// messages lack the token or header, or if its next messages were deleted.
type Backlog struct {
	Name     string `json:"name"`
	Messages uint64 `json:"messages"`
}

// HeldBack names what keeps a consumer from delivering its next message.
type HeldBack string

// The values of HeldBack. Most are named after the setting whose limit is reached.
const (
	HeldByRate           HeldBack = "rate"
	HeldByTenantRate     HeldBack = "tenant_rate"
	HeldByTenantInFlight HeldBack = "tenant_in_flight"
	HeldByWorkerInFlight HeldBack = "worker_in_flight"
	HeldByMaxAckPending  HeldBack = "max_ack_pending"
	HeldByRetries        HeldBack = "retries"          // all messages that are left wait for their retries
	HeldByTooManyRetries HeldBack = "too_many_retries" // so many wait that they count for max_ack_pending
	HeldByTooManyTenants HeldBack = "too_many_tenants" // further tenants wait in the order of the stream
	HeldByReading        HeldBack = "reading"          // the consumer has not seen its whole backlog yet
)

// ConsumerPendingRequest asks for a page of a consumer's pending messages, from a stream sequence
// on.
type ConsumerPendingRequest struct {
	From  uint64 `json:"from_seq,omitempty"`
	Limit int    `json:"limit,omitempty"`
	// Trace asks what has become of the message From.
	Trace bool `json:"trace,omitempty"`
	// Count asks for the JobCounts.
	Count bool `json:"count,omitempty"`
	// Abandoned asks for the messages that the consumer will not deliver, in place of the pending
	// ones.
	Abandoned bool `json:"abandoned,omitempty"`
}

// ConsumerPendingResponse lists pending messages by stream sequence. If Next is set, there are
// more, and the next request passes it as From.
type ConsumerPendingResponse struct {
	Response
	Total    int              `json:"total"`
	Messages []PendingMessage `json:"messages"`
	// With Trace, Undelivered means that the message waits for its first delivery.
	Undelivered bool       `json:"undelivered,omitempty"`
	Next        uint64     `json:"next_seq,omitempty"`
	Counts      *JobCounts `json:"counts,omitempty"`
	// Abandoned repeats the request's field. compat(0.10.0): the commands of that release need it.
	Abandoned bool `json:"abandoned,omitempty"`
}

// JobCounts counts the unfinished jobs of a consumer by their states.
type JobCounts struct {
	Waiting uint64 `json:"waiting"`
	Delayed int    `json:"delayed"`
	// MoreDelayed means that the stream has more schedules than were looked at.
	MoreDelayed bool `json:"more_delayed,omitempty"`
	Running     int  `json:"running"`
	Retrying    int  `json:"retrying"`
	AbandonedCount
}

// AbandonedCount counts messages of a work queue that no consumer will deliver.
type AbandonedCount struct {
	Abandoned uint64 `json:"abandoned,omitempty"`
	// MoreAbandoned means that there may be more: too many to count, or not searched for yet.
	MoreAbandoned bool `json:"more_abandoned,omitempty"`
}

// PendingMessage is a message that was delivered and is not finished.
type PendingMessage struct {
	Seq        uint64         `json:"seq"`
	Subject    string         `json:"subject,omitempty"` // empty if the message was deleted
	Deliveries uint64         `json:"deliveries"`
	State      PendingState   `json:"state"`
	Client     *PendingClient `json:"client,omitempty"`    // nil unless a known client has the message
	Delivered  *time.Time     `json:"delivered,omitempty"` // the time of its last delivery
	Due        *time.Time     `json:"due,omitempty"`       // when it is delivered again, unless it is acknowledged
	Attempts   []Attempt      `json:"attempts,omitempty"`  // the last ones that have failed, oldest first
}

// Attempt is a delivery that has failed.
type Attempt struct {
	Delivery uint32    `json:"delivery"`
	Time     time.Time `json:"time"`
	Client   string    `json:"client,omitempty"`
	Ended    string    `json:"ended"`
}

// ConsumerRetryRequest asks to end the wait for the retry of a message, or of all if Seq is 0.
type ConsumerRetryRequest struct {
	Seq uint64 `json:"seq,omitempty"`
}

// ConsumerRetryResponse says how many messages have become due.
type ConsumerRetryResponse struct {
	Response
	Retried int `json:"retried"`
}

// PendingClient is the connection that has a message.
type PendingClient struct {
	Name   string `json:"name,omitempty"`
	Server string `json:"server"`
	ID     uint64 `json:"id"`
}

// PendingState says where a pending message is.
type PendingState string

// The values of PendingState.
const (
	PendingInFlight PendingState = "in_flight" // a client has it
	PendingRetry    PendingState = "retry"     // it waits for its retry
	PendingDue      PendingState = "due"       // it waits for a client or for room
	PendingGivenUp  PendingState = "given_up"  // it waits until its dead letter is stored
	// PendingAbandoned is listed only on request, because such a message is no longer pending.
	PendingAbandoned PendingState = "abandoned"
)
