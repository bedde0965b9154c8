package meta

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"reflect"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// Command is one entry of the meta group's log. Proposer and Seq let the
// proposer find its result; Time is in Unix nanoseconds.
type Command struct {
	Proposer base.ReplicaID
	Seq      uint64
	Time     int64
	Body     Body
}

// Body is what a command does: a pointer to one of the types below.
type Body interface {
	apply(t *transition) *apierr.Error
}

// MetaInit is the first command of a meta group. Of a later one, only Upgraded counts.
type MetaInit struct {
	ClusterID string     `json:"cluster_id"`
	Nodes     []NodeSpec `json:"nodes"`
	// Format is the highest base.Format that all founders know, or 0 in an entry before format 7.
	Format int `json:"format,omitempty"`
	// Upgraded lists the nodes that have healingProtocol. Only the logs of old stores have it.
	Upgraded []base.NodeID `json:"upgraded,omitempty"`
}

// NodeSpec describes a founding node and its replica of the meta group.
type NodeSpec struct {
	NodeJoin
	Replica base.ReplicaID `json:"replica"`
}

// NodeJoin adds a node, or updates its cluster and tags. A known name with a different NodeID means
// that the node was wiped: its data is lost, and each of its replicas gets a new ReplicaID on the
// new node.
type NodeJoin struct {
	Name    string      `json:"name"`
	Node    base.NodeID `json:"node"`
	Cluster string      `json:"cluster,omitempty"`
	Tags    []string    `json:"tags,omitempty"`
	Room
	// Member means that the node is already a member, and is only updating its entry or has its
	// former store back. Such a command does not readmit a node that was removed in the meantime.
	Member bool `json:"member,omitempty"`
	// Protocol is the node's base.Protocol, or 0 in an entry of an older leader.
	Protocol int `json:"protocol,omitempty"`
}

// NodeRename renames a node. That is needed when a standalone server, which may have had any name,
// becomes the first node of a cluster. The name must be free.
type NodeRename struct {
	Node base.NodeID `json:"node"`
	Name string      `json:"name"`
}

// NodeRemove removes a node. Each of its replicas is replaced by a replica on the node that Remaps
// names for the group. Without a remap, a group of several continues with fewer replicas, and a
// group of one stays as it is. Gone means that the node is down, so data that only this node had is
// lost. Otherwise the node hands over its data. If it fails before that is done, a second
// NodeRemove sets Gone.
type NodeRemove struct {
	Node   base.NodeID `json:"node"`
	Gone   bool        `json:"gone,omitempty"`
	Remaps []Remap     `json:"remaps,omitempty"`
}

// Remap names the node that a group's replacement goes to.
type Remap struct {
	Group base.GroupID `json:"group"`
	Node  base.NodeID  `json:"node"`
}

// Limits are an account's limits for a stream; -1 is unlimited. With Tiered
// they are those of the tier of streams with the same replica count.
type Limits struct {
	MaxStreams   int   `json:"max_streams"`
	MaxConsumers int   `json:"max_consumers"`
	MaxMemory    int64 `json:"max_memory"`
	MaxStore     int64 `json:"max_store"`
	Tiered       bool  `json:"tiered,omitempty"`
	// Least is the room in bytes that a new stream needs, even if it reserves none. It is 0 in
	// older entries.
	Least int64 `json:"least,omitempty"`
}

// StreamCreate assigns a new stream. The proposer has validated the
// configuration and set its defaults.
type StreamCreate struct {
	Account  string          `json:"account"`
	Config   json.RawMessage `json:"config"`
	RaftName string          `json:"raft_name"`
	Cluster  string          `json:"cluster,omitempty"`
	// Nodes are the chosen nodes, and Preferred is the node that should lead first.
	Nodes     []base.NodeID `json:"nodes"`
	Preferred base.NodeID   `json:"preferred,omitempty"`
	Request   *Origin       `json:"request,omitempty"`
	Limits    *Limits       `json:"limits,omitempty"` // nil if there are no limits
	// Restore means that a backup will be loaded into the stream, until RestoreEnded. An existing
	// stream of that name is an error, even if it is identical.
	Restore bool `json:"restore,omitempty"`
	// Found is set when a standalone server has a stored replica that its list of streams has lost.
	// The stream then gets that replica's IDs.
	Found *FoundReplica `json:"found,omitempty"`
	// Created (Unix nanoseconds) and Source are set for a stream that is taken over: see Takeover.
	Created int64       `json:"created,omitempty"`
	Source  base.NodeID `json:"source,omitempty"`
}

// Takeover assigns the streams that nats-server has left on the nodes' disks. It claims all their
// names at once, before any other stream exists. If a stream has ever existed, the result is Stale.
// The source node of each stream fills it like a restore, until RestoreEnded. If that fails, the
// stream is started again. Memory streams are created empty. A stream that is refused is left out.
type Takeover struct {
	Streams []*StreamCreate `json:"streams"`
}

// FoundReplica is a replica of a group that the state does not know.
type FoundReplica struct {
	Group   base.GroupID   `json:"group"`
	Replica base.ReplicaID `json:"replica"`
}

// RestoreEnded ends the restore of a stream. If Kept is true the stream becomes visible, and
// otherwise it is deleted.
type RestoreEnded struct {
	Group base.GroupID `json:"group"`
	Kept  bool         `json:"kept,omitempty"`
}

// StreamUpdate changes a stream's configuration and, if Nodes is set, its nodes. The proposer has
// validated the change against the assignment at IfRevision. If another change was applied first,
// the result is Stale and nothing happens.
type StreamUpdate struct {
	Account    string          `json:"account"`
	Name       string          `json:"name"`
	Config     json.RawMessage `json:"config"`
	IfRevision uint64          `json:"if_revision,omitempty"` // 0 matches any revision
	// Nodes are the wanted nodes, or nil to leave them unchanged. Cluster and RaftName apply only
	// together with Nodes, and RaftName only if the group changes from or to a single replica.
	Nodes     []base.NodeID `json:"nodes,omitempty"`
	Cluster   string        `json:"cluster,omitempty"`
	RaftName  string        `json:"raft_name,omitempty"`
	Preferred base.NodeID   `json:"preferred,omitempty"`
	Request   *Origin       `json:"request,omitempty"`
	Limits    *Limits       `json:"limits,omitempty"`
}

// StreamCancelMove reverts a move or scale that is in progress.
type StreamCancelMove struct {
	Account string  `json:"account"`
	Name    string  `json:"name"`
	Request *Origin `json:"request,omitempty"`
}

// StreamDelete deletes a stream. Group, unless 0, must match the stream's group, so that a newer
// stream of the same name is not deleted.
type StreamDelete struct {
	Account string       `json:"account"`
	Name    string       `json:"name"`
	Group   base.GroupID `json:"group,omitempty"`
	Request *Origin      `json:"request,omitempty"`
}

// AccountPurge deletes all streams of an account.
type AccountPurge struct {
	Account string `json:"account"`
}

// PeerRemove removes a stream's replica from a node. Replacement is the node for a new replica. If
// it is 0, the result is error 10075: a group of several continues with fewer replicas, and a group
// of one stays as it is. A file group that has no data left restarts empty. A file group with too
// few members for a majority continues with their data.
type PeerRemove struct {
	Account     string      `json:"account"`
	Name        string      `json:"name"`
	Node        base.NodeID `json:"node"`
	Replacement base.NodeID `json:"replacement,omitempty"`
	IfRevision  uint64      `json:"if_revision,omitempty"`
}

// ReplicasLost reports replicas that have lost their state: memory replicas of a process that
// restarted, or corrupt replicas. Each gets a new ReplicaID on the same node, and its leader fills
// it. If all replicas of a memory group are lost, the group restarts empty. If most are lost, it
// restarts with the data of the others (see Survey). A replica without which a file group has no
// majority is not replaced, because the others could not fill a new replica and its files may be
// the only copy. A replica of the meta group is reported with the group base.MetaGroup.
type ReplicasLost struct {
	Lost []LostReplica `json:"lost"`
	// OfPair means that the replicas were set back and hold nothing that their groups lack. A file
	// group of two members then continues with the other member, which has every committed entry.
	OfPair bool `json:"of_pair,omitempty"`
}

// ReplicasUsed reports that a node has had replica IDs up to UpTo, in a history that the meta group
// lost when its servers were set back to older disks. New replicas get higher IDs.
type ReplicasUsed struct {
	UpTo base.ReplicaID `json:"up_to"`
}

// LostReplica names one lost replica.
type LostReplica struct {
	Group   base.GroupID   `json:"group"`
	Replica base.ReplicaID `json:"replica"`
}

// MembersChanged reports the voters of a stream's group; learners do not count as members. A leader
// sends it after each change of the voters, and when the assignment has Leaving replicas that are
// not in the group. The leader must see its report applied before it changes the members again,
// because the report is used to judge what is left of a group that loses replicas.
type MembersChanged struct {
	Group   base.GroupID   `json:"group"`
	Members []base.Replica `json:"members"`
	// Index is the index of the change in the stream's own log. A report that arrives after the
	// report of a later change is stale.
	Index uint64 `json:"index"`
	// Seen is the Revision of the assignment that the leader knew.
	Seen uint64 `json:"seen"`
}

// SurveyAsked requests a survey of a memory group. The replica By has found that, according to the
// membership that it knows, the group can never have a leader again. The assignment's Members
// predate a membership change and do not show that. Nothing happens unless the assignment still has
// the given Revision.
type SurveyAsked struct {
	Group    base.GroupID   `json:"group"`
	By       base.ReplicaID `json:"by"`
	Revision uint64         `json:"revision"`
}

// RemainsTold carries the answers of stopped replicas to surveys.
type RemainsTold struct {
	Told []ReplicaRemains `json:"told"`
}

// ReplicaRemains is a replica's answer to the Survey that began at Since.
type ReplicaRemains struct {
	Group base.GroupID `json:"group"`
	Since uint64       `json:"since"`
	Remains
}

// bodies maps each kind of command to its type. Kinds are stored in logs, so never reuse one.
var bodies = [...]Body{
	1:  (*MetaInit)(nil),
	2:  (*NodeJoin)(nil),
	3:  (*NodeRemove)(nil),
	4:  (*StreamCreate)(nil),
	5:  (*StreamUpdate)(nil),
	6:  (*StreamCancelMove)(nil),
	7:  (*StreamDelete)(nil),
	8:  (*AccountPurge)(nil),
	9:  (*PeerRemove)(nil),
	10: (*ReplicasLost)(nil),
	11: (*MembersChanged)(nil),
	12: nil, // was never proposed
	13: (*RestoreEnded)(nil),
	14: (*RemainsTold)(nil),
	15: (*SurveyAsked)(nil),
	16: (*NodeRename)(nil),
	17: (*Takeover)(nil),
	18: (*ReplicasUsed)(nil),
	19: (*Heal)(nil),
	20: (*HoldSet)(nil),
	21: (*FormatRaise)(nil),
}

func kindOf(b Body) byte {
	kind := slices.IndexFunc(bodies[:], func(x Body) bool { return reflect.TypeOf(x) == reflect.TypeOf(b) })
	base.Assert(kind > 0, "meta command %T has no kind", b)
	return byte(kind)
}

// newBody returns an empty command of the given kind, or nil if this version does not know the
// kind.
func newBody(kind byte) Body {
	if int(kind) >= len(bodies) || bodies[kind] == nil {
		return nil
	}
	return reflect.New(reflect.TypeOf(bodies[kind]).Elem()).Interface().(Body)
}

// reserved returns how many bytes a configuration reserves on each node.
func reserved(config *api.StreamConfig) int64 { return max(config.MaxBytes, 0) }

// commandVersion is the first byte of an encoded command. It is followed by the kind, by the
// proposer, sequence and time as varints, and by the body in JSON. JSON is good enough because meta
// commands are rare, and it lets an older reader skip fields that were added later.
const commandVersion = 1

// Encode returns the command as the data of a log entry.
func (c Command) Encode() []byte {
	body := base.JSON(c.Body)
	buf := make([]byte, 0, len(body)+32)
	buf = append(buf, commandVersion, kindOf(c.Body))
	buf = binary.AppendUvarint(buf, uint64(c.Proposer))
	buf = binary.AppendUvarint(buf, c.Seq)
	buf = binary.AppendVarint(buf, c.Time)
	return append(buf, body...)
}

// Decode decodes a log entry. An unknown kind or version is an error, because a replica must not
// continue past an entry that it cannot apply.
func Decode(data []byte) (Command, error) {
	if len(data) < 2 {
		return Command{}, base.Corruptf("meta command of %d bytes", len(data))
	}
	if data[0] != commandVersion {
		return Command{}, fmt.Errorf("meta command of version %d: this is a newer log", data[0])
	}
	body := newBody(data[1])
	if body == nil {
		return Command{}, fmt.Errorf("meta command of unknown kind %d: this is a newer log", data[1])
	}
	r := base.Decoder{Rest: data[2:]}
	c := Command{Proposer: base.ReplicaID(r.Uvarint()), Seq: r.Uvarint(), Time: r.Varint(), Body: body}
	if r.Bad {
		return Command{}, base.Corruptf("meta command header")
	}
	if err := json.Unmarshal(r.Rest, body); err != nil {
		return Command{}, base.Corruptf("meta command of kind %d: %w", data[1], err)
	}
	return c, nil
}
