package api

import (
	"errors"
	"time"
)

// Consumer create actions: both, only new, only existing.
const (
	ActionCreateOrUpdate = ""
	ActionCreate         = "create"
	ActionUpdate         = "update"
)

// ConsumerCreateRequest creates or updates a consumer.
type ConsumerCreateRequest struct {
	Stream   string         `json:"stream_name"`
	Config   ConsumerConfig `json:"config"`
	Action   string         `json:"action,omitempty"`
	Pedantic bool           `json:"pedantic,omitempty"`
	// SetAlarms is as in StreamCreateRequest.
	SetAlarms map[string]string `json:"set_alarms,omitempty"`
}

// ConsumerInfo describes a consumer.
type ConsumerInfo struct {
	Stream         string          `json:"stream_name"`
	Name           string          `json:"name"`
	Created        time.Time       `json:"created"`
	Config         *ConsumerConfig `json:"config,omitempty"`
	Delivered      SequenceInfo    `json:"delivered"`
	AckFloor       SequenceInfo    `json:"ack_floor"`
	NumAckPending  int             `json:"num_ack_pending"`
	NumRedelivered int             `json:"num_redelivered"`
	NumWaiting     int             `json:"num_waiting"`
	NumPending     uint64          `json:"num_pending"`
	Cluster        *ClusterInfo    `json:"cluster,omitempty"`
	PushBound      bool            `json:"push_bound,omitempty"`
	Paused         bool            `json:"paused,omitempty"`
	PauseRemaining time.Duration   `json:"pause_remaining,omitempty"`
	// Timestamp is when the description was made.
	Timestamp      time.Time            `json:"ts"`
	PriorityGroups []PriorityGroupState `json:"priority_groups,omitempty"`
	// NumHeld counts the deliveries that wait for the outcome of a publish with Weir-Ack.
	NumHeld int `json:"num_held,omitempty"`
	// NumLost counts the lost messages of a consumer that has an option of Weir.
	NumLost uint64 `json:"num_lost,omitempty"`
	// Order is set for a consumer that delivers in order by key.
	Order *ConsumerOrder `json:"order,omitempty"`
	// DeadLetters is set for a consumer that stores the messages which it gives up.
	DeadLetters *ConsumerDeadLetters `json:"dead_letters,omitempty"`
	// Jobs is set for a consumer with options for jobs.
	Jobs *ConsumerJobs `json:"jobs,omitempty"`
	// Alarms is the result of Alarms.Beside.
	Alarms map[string]string `json:"alarms,omitempty"`
}

// ConsumerDeadLetters says how many given-up messages are not yet stored as dead letters, and why
// not.
type ConsumerDeadLetters struct {
	Waiting int    `json:"waiting"`
	Error   string `json:"error,omitempty"`
	// Cause is the error itself. Only the server that runs the consumer has it.
	Cause error `json:"-"`
}

// These errors are causes in ConsumerDeadLetters, beside those of the stream that refuses a letter.
var (
	ErrNoLetterStream = errors.New("no stream takes the subject")
	ErrLetterUnread   = errors.New("cannot read message")
)

// ConsumerOrder describes the progress of a consumer that delivers in order by key.
type ConsumerOrder struct {
	KeysInFlight int `json:"keys_in_flight"` // keys with messages that wait for their ack
	KeysWaiting  int `json:"keys_waiting"`   // keys with messages that wait for earlier ones
	// Longest is the key that has waited for the same message for the longest time.
	Longest *WaitingKey `json:"longest_waiting,omitempty"`
}

// WaitingKey is a key with messages that wait for an earlier one.
type WaitingKey struct {
	Key        string `json:"key,omitempty"` // empty when its messages were deleted
	WaitsFor   uint64 `json:"waits_for_seq,omitempty"`
	Deliveries uint64 `json:"deliveries,omitempty"` // how often the message WaitsFor was delivered
	NextSeq    uint64 `json:"next_seq"`
	Messages   uint64 `json:"messages"`
}

// PriorityGroupState names the client that is pinned in a group. PinnedTS is the zero time if none
// is.
type PriorityGroupState struct {
	Group          string    `json:"group"`
	PinnedClientID string    `json:"pinned_client_id,omitempty"`
	PinnedTS       time.Time `json:"pinned_ts"`
}

// ConsumerCreateResponse answers a create or an update, and describes a consumer.
type ConsumerCreateResponse struct {
	Response
	*ConsumerInfo
}

// ConsumerNamesRequest asks for a page of names.
type ConsumerNamesRequest struct {
	PagedRequest
	Subject string `json:"subject,omitempty"`
}

// ConsumerNamesResponse lists names in order.
type ConsumerNamesResponse struct {
	Response
	Paged
	Consumers []string `json:"consumers"`
}

// ConsumerListRequest asks for a page of descriptions.
type ConsumerListRequest = PagedRequest

// ConsumerListResponse lists descriptions by name; see StreamListResponse.
type ConsumerListResponse struct {
	Response
	Paged
	Consumers []*ConsumerInfo   `json:"consumers"`
	Missing   []string          `json:"missing,omitempty"`
	Offline   map[string]string `json:"offline,omitempty"`
}

// ConsumerPauseRequest pauses a consumer until a time. A zero or past time resumes the consumer.
type ConsumerPauseRequest struct {
	PauseUntil time.Time `json:"pause_until,omitzero"`
}

// ConsumerPauseResponse describes the consumer's pause after the request.
type ConsumerPauseResponse struct {
	Response
	Paused         bool          `json:"paused"`
	PauseUntil     time.Time     `json:"pause_until"`
	PauseRemaining time.Duration `json:"pause_remaining,omitempty"`
}

// ConsumerUnpinRequest drops the pinned client of a group.
type ConsumerUnpinRequest struct {
	Group string `json:"group"`
}

// ConsumerResetRequest resets delivery to the ack floor, or to a sequence.
type ConsumerResetRequest struct {
	Seq uint64 `json:"seq,omitempty"`
}

// ConsumerResetResponse holds the sequence that delivery continues from.
type ConsumerResetResponse struct {
	Response
	*ConsumerInfo
	ResetSeq uint64 `json:"reset_seq"`
}

// ConsumerNextRequest asks for messages.
type ConsumerNextRequest struct {
	Expires   time.Duration `json:"expires,omitempty"`
	Batch     int           `json:"batch,omitempty"`
	MaxBytes  int           `json:"max_bytes,omitempty"`
	NoWait    bool          `json:"no_wait,omitempty"`
	Heartbeat time.Duration `json:"idle_heartbeat,omitempty"`

	// The rest is for priority groups. ID is the pin of a pinned client;
	// Priority is 0 (first) to 9.
	Group         string `json:"group,omitempty"`
	MinPending    int64  `json:"min_pending,omitempty"`
	MinAckPending int64  `json:"min_ack_pending,omitempty"`
	ID            string `json:"id,omitempty"`
	Priority      int    `json:"priority,omitempty"`
}

// UnlessBoundHeader makes a request to delete a push consumer fail if its deliver subject has a
// subscriber. The MQTT service sends it. Releases before 0.10.0 and nats-server ignore it.
const UnlessBoundHeader = "Weir-Unless-Bound"
