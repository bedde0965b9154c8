package monitor

import (
	"errors"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/base/panics"
	"weir/internal/config"
	"weir/internal/protocol/api"
)

// JszOptions say how much of JetStream is shown. Consumer implies Streams, and Streams implies
// Accounts. Account shows only that account. DirectConsumer adds the consumers that mirrors and
// sources read through, which are shown and counted nowhere else.
type JszOptions struct {
	Account        string `json:"account,omitempty" query:"acc"`
	Accounts       bool   `json:"accounts,omitempty" query:"accounts"`
	Streams        bool   `json:"streams,omitempty" query:"streams"`
	Consumer       bool   `json:"consumer,omitempty" query:"consumers"`
	DirectConsumer bool   `json:"direct_consumer,omitempty" query:"direct-consumers"`
	Config         bool   `json:"config,omitempty" query:"config"`
	LeaderOnly     bool   `json:"leader_only,omitempty" query:"leader-only"`
	Offset         int    `json:"offset,omitempty" query:"offset"`
	Limit          int    `json:"limit,omitempty" query:"limit"`
	RaftGroups     bool   `json:"raft,omitempty" query:"raft"`
	// StateHash asks for the hash of every stream's state. Computing it reads the whole stream.
	StateHash        bool `json:"state_hash,omitempty" query:"state-hash"`
	StreamLeaderOnly bool `json:"stream_leader_only,omitempty" query:"stream-leader-only"`
	// Stream and Led exist only in Weir. With Stream, only streams of that name are listed. Led
	// asks for a summary of the streams that this server leads.
	Stream string `json:"stream,omitempty" query:"stream"`
	Led    bool   `json:"led,omitempty" query:"led"`
}

// Jsz is JetStream on this server.
type Jsz struct {
	JetStreamStats
	ServerID string                  `json:"server_id"`
	Now      time.Time               `json:"now"`
	Disabled bool                    `json:"disabled,omitempty"`
	Config   JetStreamConfig         `json:"config"`
	Limits   *config.JetStreamLimits `json:"limits,omitempty"`
	Streams  int                     `json:"streams"`
	// OfflineStreams exists only in Weir. It counts the streams that have all their replicas on
	// offline servers. While there is a meta leader, only the meta leader counts them.
	OfflineStreams  int              `json:"offline_streams,omitempty"`
	StreamsLeader   int              `json:"streams_leader,omitempty"`
	Consumers       int              `json:"consumers"`
	ConsumersLeader int              `json:"consumers_leader,omitempty"`
	Messages        uint64           `json:"messages"`
	Bytes           uint64           `json:"bytes"`
	Meta            *MetaCluster     `json:"meta_cluster,omitempty"`
	AccountDetails  []*AccountDetail `json:"account_details,omitempty"`
	Total           int              `json:"total"`
	Led             *LedStreams      `json:"led,omitempty"`
}

// LedStreams sums up the streams that a server leads, so that each stream counts once in a sum over
// all servers. A standalone server leads all its streams.
type LedStreams struct {
	Streams  int    `json:"streams"`
	Messages uint64 `json:"messages"`
	Bytes    uint64 `json:"bytes"`
	// Leaderless counts the streams whose replica on this server knows no leader, and the offline
	// streams (Jsz.OfflineStreams). Other servers may know a leader.
	Leaderless int `json:"leaderless"`
}

// AccountDetail is one account's use of this server.
type AccountDetail struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	JetStreamStats
	Streams []*StreamDetail `json:"stream_detail,omitempty"`
}

// StreamDetail is one stream's replica here.
type StreamDetail struct {
	Name               string                 `json:"name"`
	Created            time.Time              `json:"created"`
	Cluster            *api.ClusterInfo       `json:"cluster,omitempty"`
	Config             *api.StreamConfig      `json:"config,omitempty"`
	State              api.StreamState        `json:"state"`
	Consumer           []*api.ConsumerInfo    `json:"consumer_detail,omitempty"`
	DirectConsumer     []*api.ConsumerInfo    `json:"direct_consumer_detail,omitempty"`
	Mirror             *api.StreamSourceInfo  `json:"mirror,omitempty"`
	Sources            []api.StreamSourceInfo `json:"sources,omitempty"`
	RaftGroup          string                 `json:"stream_raft_group,omitempty"`
	ConsumerRaftGroups []RaftGroupName        `json:"consumer_raft_groups,omitempty"`
	// Applied and StateHash exist only in Weir. They are the log index that this replica has
	// applied, and a hash of its whole state. Replicas at the same index have the same hash.
	Applied   uint64 `json:"applied,omitempty"`
	StateHash string `json:"state_hash,omitempty"`
	// Backup exists only in Weir, too. It is the state of the stream's backups in the bucket, as
	// the leader knows it.
	Backup *StreamBackup `json:"backup,omitempty"`
}

// StreamBackup is the state of a stream's backups.
type StreamBackup struct {
	// Time is the time of the newest backup. It is zero if the stream's leader knows of none.
	Time time.Time `json:"time,omitzero"`
	// Unsaved is the time since which the stream has changes that no backup contains. It is zero if
	// there are none.
	Unsaved time.Time `json:"unsaved_since,omitzero"`
	Error   string    `json:"error,omitempty"` // why the last attempt failed
	Unread  bool      `json:"-"`               // Error is the stream's, and not the bucket's
	// Loss says how to get messages that the stream has lost and a backup has.
	Loss string `json:"loss,omitempty"`
}

// hideBucket removes the bucket's error text from a document about one account. The account's users
// get such documents, and the text may name the operator's bucket and cloud account.
func (d *StreamDetail) hideBucket() {
	if d.Backup != nil && d.Backup.Error != "" {
		d.Backup.Error = "the server's log and its health details have the reason"
	}
}

// RaftGroupName is the Raft group of a consumer.
type RaftGroupName struct {
	Name      string `json:"name"`
	RaftGroup string `json:"raft_group,omitempty"`
}

// ErrNotLeader refuses a leader-only request on a server that is not the meta leader. On the system
// account such a request gets no reply.
var ErrNotLeader = errors.New("filtered response: not leader")

// Jsz is the document of /jsz.
func (m *Monitor) Jsz(opts JszOptions) (*Jsz, error) {
	if opts.LeaderOnly && !m.source().MetaLeader() {
		return nil, ErrNotLeader
	}
	opts.Streams = opts.Streams || opts.Consumer
	opts.Accounts = opts.Accounts || opts.Streams
	z := *m.source().JetStream(opts)
	z.ServerID, z.Now = m.source().ServerID, m.now()
	if z.Disabled {
		return &z, nil
	}
	names := m.source().JetStreamAccounts()
	z.Total = len(names)
	switch {
	case opts.Account != "":
		if !slices.Contains(names, opts.Account) {
			names = nil
		} else {
			names = []string{opts.Account}
		}
	case opts.Accounts:
		names, _, _ = page(names, opts.Offset, opts.Limit)
	default:
		names = nil
	}
	z.AccountDetails = m.accountDetails(names, opts)
	if opts.Account != "" {
		for _, a := range z.AccountDetails {
			for _, d := range a.Streams {
				d.hideBucket()
			}
		}
	}
	return &z, nil
}

// detailsAtOnce bounds how many accounts are described at a time. Each may wait for its consumers.
const detailsAtOnce = 32

func (m *Monitor) accountDetails(names []string, opts JszOptions) []*AccountDetail {
	details := make([]*AccountDetail, len(names))
	if len(names) == 0 {
		return details
	}
	describe := m.source().AccountDetails(names, opts)
	base.Parallel(detailsAtOnce, len(names), func(i int) {
		_ = panics.Contain(m.logger, func() error {
			details[i] = describe(i)
			return nil
		})
	})
	return slices.DeleteFunc(details, func(d *AccountDetail) bool { return d == nil })
}
