package problems

import (
	"time"

	"weir/internal/protocol/apierr"
)

// Facts are what one server knows about itself, about the other servers, and about the streams that
// it answers for. A string that holds the text of an error is empty if there is no error.
type Facts struct {
	Server  string
	Healing Healing

	// Voters is the size of the meta group, and Offline lists its servers without a link to this
	// one. NoLeader is set while this server knows no meta leader.
	Voters    int
	MetaIndex uint64 // see Report
	Offline   []Peer
	NoLeader  string
	Unjoined  bool     // with NoLeader: this server has found no meta group to join yet
	Routes    []Route  // the routes that fail
	Links     []string // why gateways and remotes of leaf nodes have no connection
	// TooOld has the releases of the servers that the cluster refuses, by their names.
	TooOld map[string]string
	// EmptyStores is set while the cluster waits because of them, and Continued after it has
	// continued.
	EmptyStores *EmptyStores
	Continued   string

	Rejected      []Rejected
	Certificates  []ExpiringCertificate
	Operators     []OperatorToken
	FailedReload  string // why the last reload has failed
	FailedRenewal string // why a renewed certificate cannot be used
	Draining      bool
	Removed       bool   // an operator has removed this server from the cluster
	CatchingUp    string // what this server has not caught up with

	DiskStalled, DiskSlow, DiskFull string
	// Failure is an error of the whole store. NeedsRestart means that it lasts until a restart.
	Failure      string
	NeedsRestart bool
	// The sizes are in bytes. MaxStored is 0 or less if there is no limit.
	DiskFree, DiskSize, Stored uint64
	MaxStored                  int64
	// Reserved is the sum of max_bytes of the file streams, of which RoomForReserved bytes fit.
	Reserved, RoomForReserved int64

	Clock, BackupsDiffer string
	OlderDisks           []string // the messages that were lost because servers were set back
	KeptCopies           []string // the former replicas that wait until their streams work
	KeptRoom             string   // the copies that take room on the disk beside the streams
	TemporaryStore       string   // the store's directory, if it is deleted with the container
	Takeover             *Takeover
	TakeoverSkipped      []string // the accounts whose streams of nats-server came too late

	UnusableAccounts []UnusableAccount
	// Streams lists the streams that may have a problem.
	Streams []Stream
	// Configured lists the streams and consumers that are not as the configuration says.
	Configured []Configured
	// Consumers is the result of the last survey of this server's consumers.
	Consumers Report
}

// EmptyStores describes the servers that run without the stores which a majority needs.
type EmptyStores struct {
	Servers       []string
	Cause, Advice string
}

// Peer is another server that is offline.
type Peer struct {
	Name string
	Away time.Duration
	// Replaced means that the server has neither a replica nor a vote.
	Replaced bool
}

// Route is a route that fails.
type Route struct {
	Peer      string // the other server's name, if it was ever reached
	Unreached bool   // no server answers at the address
	Error     string
}

// ExpiringCertificate is a certificate that expires soon, or is not valid.
type ExpiringCertificate struct {
	Invalid bool
	Ended   bool // it is an authority that has expired beside a valid one
	Warning string
}

// OperatorToken is the token of a trusted operator that has an expiry.
type OperatorToken struct {
	Left    time.Duration // until it expires; 0 or less afterwards
	Warning string
}

// Takeover is the progress of taking over the streams of nats-server.
type Takeover struct {
	From, Waits string
	// Choice means that it waits for the operator to choose one of two stores.
	Choice                   bool
	Streams, Completed, Lost int
}

// Stream is the condition of a stream.
type Stream struct {
	Account, Name string

	Loss       string // why it will never have a leader again, then "; " and what to do
	Offline    bool   // all its replicas are on servers that are offline
	Leaderless bool
	Broken     string // which replicas have stopped, if the rest is no majority
	Failed     string // why its replica on this server has stopped

	// Used is the share of max_msgs or max_bytes that is used, if the stream refuses messages at
	// that limit.
	Used       float64
	LastStored time.Time
	Refusals   []Refusal
	Origins    []Origin // the origins that it cannot copy from
	Backup     string   // why its last backup failed
	BackupLoss string   // how to get messages that it has lost and a backup has
	Unsaved    time.Time
	// BackupUnread means that the backup failed in the stream, and not in the bucket.
	BackupUnread bool
	// ConsumerOption is a key of its metadata that has an effect only in that of a consumer.
	ConsumerOption string
	UnknownOption  string // a key that begins like an option, and is none
	Gaps           []Gap
	// BadOption says what is wrong with a value in its metadata.
	BadOption string
	Unclaimed *Unclaimed // nil if it has no such messages
	Future    Future
	Outbox    []Outbox
	Parents   []StuckParents
}

// Future is what a clock that was ahead has left in a stream; see replica.Future.
type Future struct {
	FirstSeq  uint64
	FirstTime time.Time
	Repeats   int
	Subject   string
	Planned   time.Time
}

// Refusal counts the messages that a stream has refused with one error code.
type Refusal struct {
	Err   *apierr.Error // of the last message
	Count uint64
	Last  time.Time
}

// Origin is a stream that a mirror or source cannot copy from.
type Origin struct {
	Name string
	Err  *apierr.Error
}

// Gap is a range of sequences that an origin has deleted before they were copied; see mirrors.Gap.
type Gap struct {
	Origin      string
	First, Last uint64
	Exact       bool
	Noticed     time.Time
}
