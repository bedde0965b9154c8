package replica

import (
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/jetstream/balance"
	"weir/internal/jetstream/durables"
	"weir/internal/jetstream/ingest"
	"weir/internal/jetstream/metagroup"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/quota"
	"weir/internal/jetstream/runner"
	"weir/internal/jetstream/stores"
	"weir/internal/links/rpc"
	"weir/internal/raft/rafthost"
	"weir/internal/router"
	"weir/internal/state/meta"
)

// Services are the parts of a node that all its replicas use. The node sets the exported fields
// before it opens a replica.
type Services struct {
	*base.Tasks
	Self    base.NodeID
	Cluster string // empty without a cluster
	Domain  string // may be empty
	// AckV2 reports whether consumers put the domain and the account into their subjects for acks
	// and flow control. It may be nil.
	AckV2    func() bool
	ReplyV2  func() bool // see mirrors.Env
	Logger   base.Logger
	Accounts *account.Registry
	Router   *router.Router

	Links  Sender
	Calls  *rpc.Endpoint
	Peers  *peers.Table
	Clocks *peers.Clocks
	Meta   *metagroup.Member
	// IsSilent may be nil; see ingest.Config.
	IsSilent func(base.NodeID) bool
	// Lapses may be nil; see confirmation.
	Lapses func() (count uint64, ok bool)

	FS     vfs.FS
	Dir    string // of the store
	Disk   *stores.Disk
	Stores *stores.Stores
	Host   *rafthost.Host
	// IsNewStore means that the store was empty when the node Started.
	IsNewStore bool
	Started    time.Time

	AckPublishes *ackpublish.Node
	Events       Events
	// Take, if set, begins to fill a stream from a store of nats-server on this node.
	Take func(*Stream)

	// NewSet makes the remaining fields.

	merges   base.Coalescers[base.GroupID] // see finishMerge
	Ingests  *ingest.Node
	Balancer *balance.Balancer
	Durables *durables.Copies
	Recheck  ChangedGroups
	Gaps     Gaps
	Usage    quota.Server
	Counters Counters

	room                atomic.Pointer[meta.Room] // how many bytes the streams on this node may use
	defaultMaxConsumers atomic.Int64
	followWorkers       atomic.Bool
	sched               *runner.Scheduler
	pauses              peers.Pauses
	// flushes queues the streams that have messages or deltas for flushLoop. Pushing never blocks,
	// because a flush worker's own answers may be messages for another stream.
	flushes    *base.Queue[*Stream]
	toCheck    streamsToCheck
	leaderless quorumWatch
}

// Sender sends frames to other nodes.
type Sender interface {
	SendRequest(to base.NodeID, kind byte, payload []byte) error
}
