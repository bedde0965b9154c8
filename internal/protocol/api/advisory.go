package api

import "time"

// Advisory holds the fields that every advisory and metric begins with. ID is unique, and Time is
// in UTC.
type Advisory struct {
	Type string    `json:"type"`
	ID   string    `json:"id"`
	Time time.Time `json:"timestamp"`
}

// JSAdvisory holds the fields that every JetStream advisory begins with. Account is set in the copy
// that goes to the system account.
type JSAdvisory struct {
	Advisory
	Account  string `json:"account,omitempty"`
	Stream   string `json:"stream,omitempty"`
	Consumer string `json:"consumer,omitempty"`
	Domain   string `json:"domain,omitempty"`
}

// Base returns the common fields of any document that embeds JSAdvisory.
func (a *JSAdvisory) Base() *JSAdvisory { return a }

// Actions of stream and consumer advisories.
const (
	CreateAction = "create"
	ModifyAction = "modify"
	DeleteAction = "delete"
)

// APIAudit tells of an answered API request.
type APIAudit struct {
	JSAdvisory
	Server   string      `json:"server"`
	Client   *ClientInfo `json:"client"`
	Subject  string      `json:"subject"`
	Request  string      `json:"request,omitempty"`
	Response string      `json:"response"`
}

// APILimitReached reports that requests were dropped.
type APILimitReached struct {
	JSAdvisory
	Server  string `json:"server"`
	Dropped int64  `json:"dropped"`
}

// Action tells of a stream or consumer created, changed or deleted.
type Action struct {
	JSAdvisory
	Action string `json:"action"`
}

// ConsumerPauseAdvisory tells of a consumer paused or resumed.
type ConsumerPauseAdvisory struct {
	JSAdvisory
	Paused     bool      `json:"paused"`
	PauseUntil time.Time `json:"pause_until"`
}

// ConsumerGroupPinned tells of a client pinned.
type ConsumerGroupPinned struct {
	JSAdvisory
	Group    string `json:"group"`
	PinnedID string `json:"pinned_id"`
}

// ConsumerGroupUnpinned tells of a pin lost. Reason is admin or timeout.
type ConsumerGroupUnpinned struct {
	JSAdvisory
	Group  string `json:"group"`
	Reason string `json:"reason"`
}

// LeaderElected tells of the new leader of a stream or consumer, by server name.
type LeaderElected struct {
	JSAdvisory
	Leader   string      `json:"leader"`
	Replicas []*PeerInfo `json:"replicas"`
}

// QuorumLost reports that a stream or consumer has no quorum.
type QuorumLost struct {
	JSAdvisory
	Replicas []*PeerInfo `json:"replicas"`
}

// DomainLeaderElected tells of a new meta leader; Leader is a peer id, not a name.
type DomainLeaderElected struct {
	JSAdvisory
	Leader   string      `json:"leader"`
	Replicas []*PeerInfo `json:"replicas"`
	Cluster  string      `json:"cluster"`
}

// StreamBatchAbandoned reports that an atomic batch was dropped. Reason is
// timeout, large, incomplete or unsupported.
type StreamBatchAbandoned struct {
	JSAdvisory
	BatchID string `json:"batch"`
	Reason  string `json:"reason"`
}

// SnapshotCreate reports that a backup started.
type SnapshotCreate struct {
	JSAdvisory
	State  StreamState `json:"state"`
	Client *ClientInfo `json:"client"`
}

// SnapshotComplete reports that a backup ended.
type SnapshotComplete struct {
	JSAdvisory
	Start  time.Time   `json:"start"`
	End    time.Time   `json:"end"`
	Client *ClientInfo `json:"client"`
	Error  string      `json:"error,omitempty"`
}

// RestoreCreate reports that a restore started.
type RestoreCreate struct {
	JSAdvisory
	Client *ClientInfo `json:"client"`
}

// RestoreComplete reports that a restore ended.
type RestoreComplete struct {
	JSAdvisory
	Start  time.Time   `json:"start"`
	End    time.Time   `json:"end"`
	Bytes  int64       `json:"bytes"`
	Client *ClientInfo `json:"client"`
}

// ServerOutOfSpace reports that a server's disk is full.
type ServerOutOfSpace struct {
	JSAdvisory
	Server   string `json:"server"`
	ServerID string `json:"server_id"`
	Cluster  string `json:"cluster,omitempty"`
}

// ServerRemoved reports that a server was removed from the meta group.
type ServerRemoved struct {
	JSAdvisory
	Server   string `json:"server"`
	ServerID string `json:"server_id"`
	Cluster  string `json:"cluster"`
}

// ReplicaMove is the advisory about a replica that the cluster moves by itself. State is "begun",
// "done" or "given_up".
type ReplicaMove struct {
	JSAdvisory
	From   string `json:"from"`
	To     string `json:"to"`
	Reason string `json:"reason"`
	State  string `json:"state"`
}
