package meta

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
)

// Assignment is the desired state of one stream. It is immutable.
type Assignment struct {
	Account string       `json:"account"`
	Name    string       `json:"name"`
	Group   base.GroupID `json:"group"`
	// RaftName is the group's name as the API shows it.
	RaftName string `json:"raft_name"`
	// Cluster is the cluster that the replicas are in.
	Cluster string `json:"cluster,omitempty"`

	// RawConfig is the configuration as it was proposed, including fields that this version does
	// not know. Config holds the fields that this version does know.
	RawConfig json.RawMessage   `json:"config"`
	Config    *api.StreamConfig `json:"-"`
	// ConfigVersion starts at 1 and grows with every update. When it has grown, the stream's leader
	// copies the configuration into the stream's own log.
	ConfigVersion uint64 `json:"config_version"`
	// Revision is the meta index of the last change of any kind.
	Revision uint64 `json:"revision"`

	// Created is in Unix nanoseconds.
	Created int64 `json:"created"`
	// Request is the origin of the create request, which the stream's first leader answers.
	Request *Origin `json:"request,omitempty"`
	// Preferred is the node that should lead when the group starts, or 0 for any.
	Preferred base.NodeID `json:"preferred,omitempty"`

	// Initial, Replicas, Leaving and Members: see the package comment.
	Initial  []base.Replica `json:"initial"`
	Replicas []base.Replica `json:"replicas"`
	Leaving  []Leaving      `json:"leaving,omitempty"`
	Members  []base.Replica `json:"members"`
	// MembersIndex is the index in the group's own log at which Members was valid.
	MembersIndex uint64 `json:"members_index,omitempty"`
	// Lost lists the Members that have lost their state.
	Lost []base.ReplicaID `json:"lost,omitempty"`

	// Mislaid lists the Lost members of a file group whose node came back with a different store.
	// Their data is intact if that node gets its old store back.
	Mislaid []base.Replica `json:"mislaid,omitempty"`

	// Avoid lists the nodes that an operator removed the stream from when there was no replacement.
	// The stream does not return to them automatically.
	Avoid []base.NodeID `json:"avoid,omitempty"`

	// GivenUp means that an operator has confirmed that the data of most members of a file group
	// will not return, so the group continues with the data of the others.
	GivenUp bool `json:"given_up,omitempty"`
	// Survey is set while a group that has lost its majority determines what data it has left.
	Survey *Survey `json:"survey,omitempty"`
	// Seed is the data that the first replica in Initial starts with, or nil if it starts empty.
	Seed *Seed `json:"seed,omitempty"`

	// Restoring means that a backup is being loaded into the stream. The stream occupies its name
	// and subjects, but is hidden from clients.
	Restoring bool `json:"restoring,omitempty"`
	// Source is the node that had the stream in a store of nats-server. While Restoring is set,
	// that node fills the stream from the old store. If Source is 0, a client sends a backup
	// instead.
	Source base.NodeID `json:"source,omitempty"`

	// Reconfig is the move or scale in progress, or nil.
	Reconfig *Reconfig `json:"reconfig,omitempty"`
	// Auto is the automatic move in progress, or nil.
	Auto *AutoMove `json:"auto,omitempty"`

	// unknown is the error from parsing the configuration strictly, or "".
	unknown string
}

// Leaving is a replica that has not been wanted since the meta index Since.
type Leaving struct {
	base.Replica
	Since uint64 `json:"since"`
}

// Origin is where a request came from and where its answer goes.
type Origin struct {
	Node    base.NodeID     `json:"node"`
	Subject string          `json:"subject,omitempty"`
	Reply   string          `json:"reply,omitempty"`
	Client  json.RawMessage `json:"client,omitempty"`
}

// ReconfigKind is the kind of a reconfiguration.
type ReconfigKind string

// A move changes a stream's nodes, and a scale changes their number.
const (
	Move  ReconfigKind = "move"
	Scale ReconfigKind = "scale"
)

// Reconfig is a change of replicas that has not yet been reported as done, together with the state
// that a cancel goes back to.
type Reconfig struct {
	Kind ReconfigKind `json:"kind"`
	// Started is in Unix nanoseconds.
	Started int64 `json:"started"`

	FromReplicas  int            `json:"from_replicas"` // the configured count
	FromPlacement *api.Placement `json:"from_placement,omitempty"`
	FromMembers   []base.Replica `json:"from_members"`
	FromCluster   string         `json:"from_cluster,omitempty"`
}

// Storage returns the stream's kind of storage.
func (a *Assignment) Storage() api.Storage {
	if a.Config.Storage == "" {
		return api.FileStorage
	}
	return a.Config.Storage
}

// mirrorOf returns the name of the stream in the same account that this stream mirrors, or "".
func (a *Assignment) mirrorOf() string {
	if m := a.Config.Mirror; m != nil && m.External == nil {
		return m.Name
	}
	return ""
}

// ReplicaOn returns the replica that the node should run: a wanted replica, or else a leaving one.
// ok is false if the node has neither.
func (a *Assignment) ReplicaOn(node base.NodeID) (r base.Replica, wanted, ok bool) {
	if i := onNode(a.Replicas, node); i >= 0 {
		return a.Replicas[i], true, true
	}
	for _, l := range a.Leaving {
		if l.Node == node {
			return l.Replica, false, true
		}
	}
	return base.Replica{}, false, false
}

// IsInitial reports whether the replica is one that bootstraps the group.
func (a *Assignment) IsInitial(id base.ReplicaID) bool { return withID(a.Initial, id) >= 0 }

// MayHaveRestarted reports whether earlier replicas than the initial ones may have had the stream.
// A restart of the group clears Preferred, and only an update sets it again.
func (a *Assignment) MayHaveRestarted() bool { return a.Preferred == 0 || a.ConfigVersion > 1 }

// Nodes returns the nodes of the wanted replicas, in order.
func (a *Assignment) Nodes() []base.NodeID {
	nodes := make([]base.NodeID, len(a.Replicas))
	for i, r := range a.Replicas {
		nodes[i] = r.Node
	}
	return nodes
}

// Unsupported returns why a version with the given API level cannot run the stream, or "" if it
// can. An unsupported stream keeps its name and subjects.
func (a *Assignment) Unsupported(apiLevel int) (reason string) {
	if a.unknown != "" {
		return "unsupported - config error: " + a.unknown
	}
	required, ok := a.Config.Metadata[api.MetadataRequiredLevel]
	if !ok {
		return ""
	}
	if level, err := strconv.Atoi(required); err != nil || level > apiLevel {
		return fmt.Sprintf("unsupported - required API level: %s, current API level: %d", required, apiLevel)
	}
	return ""
}

// Loss returns why the group cannot elect a leader, if so many members have lost their data that
// the others are no majority. Otherwise it returns "". Members may predate the group's latest
// membership change, so the result explains the lack of a leader but does not prove it.
func (a *Assignment) Loss() string {
	lost, of := len(a.Lost), len(a.Members)
	switch {
	case a.Survey != nil:
		return "most of its replicas lost their messages; it goes on with what the others have when all of their servers have answered"
	case of-lost > of/2:
		return ""
	case lost == of:
		return "its data is gone, as the stores of all its servers were replaced; start them with those that they had, or restore the stream from a backup"
	}
	return fmt.Sprintf("%d of %d replicas lost their data, as it was damaged or the stores of their servers were replaced, and the others are no majority; "+
		"restore it from a backup", lost, of)
}

// TakenOver reports whether the stream is being filled from a store of nats-server.
func (a *Assignment) TakenOver() bool { return a.Restoring && a.Source != 0 }

func (a *Assignment) overlaps(subj string) bool {
	if len(a.Config.Subjects) == 0 {
		return subject.Overlap(a.Name, subj)
	}
	return slices.ContainsFunc(a.Config.Subjects, func(s string) bool { return subject.Overlap(s, subj) })
}

// IsGone reports whether a replica will never take part in the group again.
func (a *Assignment) IsGone(id base.ReplicaID) bool { return !a.has(id) || slices.Contains(a.Lost, id) }

// clone returns a copy that may be modified.
func (a *Assignment) clone() *Assignment {
	c := *a
	c.Initial = slices.Clone(a.Initial)
	c.Members = slices.Clone(a.Members)
	c.Replicas = slices.Clone(a.Replicas)
	c.Leaving = slices.Clone(a.Leaving)
	c.Lost = slices.Clone(a.Lost)
	c.Mislaid = slices.Clone(a.Mislaid)
	c.Avoid = slices.Clone(a.Avoid)
	if a.Survey != nil {
		c.Survey = &Survey{a.Survey.Since, a.Survey.By, slices.Clone(a.Survey.Remains)}
	}
	return &c
}

// setConfig replaces the configuration. It retains raw.
func (a *Assignment) setConfig(raw json.RawMessage) error {
	config, unknown, err := parseConfig(raw)
	if err != nil {
		return err
	}
	a.RawConfig, a.Config, a.unknown = raw, config, unknown
	return nil
}

// parseConfig parses a configuration. If only a lenient parser accepts it, unknown is the strict
// parser's error.
func parseConfig(raw []byte) (config *api.StreamConfig, unknown string, err error) {
	strict := json.NewDecoder(bytes.NewReader(raw))
	strict.DisallowUnknownFields()
	config = new(api.StreamConfig)
	if strictErr := strict.Decode(config); strictErr != nil {
		config, unknown = new(api.StreamConfig), strictErr.Error()
		if err := json.Unmarshal(raw, config); err != nil {
			return nil, "", err
		}
	}
	return config, unknown, nil
}

// serverMetadata lists the metadata keys that servers set.
var serverMetadata = []string{api.MetadataRequiredLevel, api.MetadataVersion, api.MetadataLevel}

// SameConfig reports whether two configurations in JSON are equal, apart from
// the metadata that servers set.
func SameConfig(a, b json.RawMessage) bool {
	ca, errA := canonicalConfig(a)
	cb, errB := canonicalConfig(b)
	return errA == nil && errB == nil && bytes.Equal(ca, cb)
}

// canonicalConfig returns a configuration with sorted keys and without server metadata.
func canonicalConfig(raw []byte) ([]byte, error) {
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	var fields map[string]any
	if err := decoder.Decode(&fields); err != nil {
		return nil, err
	}
	if metadata, ok := fields["metadata"].(map[string]any); ok {
		maps.DeleteFunc(metadata, func(key string, _ any) bool { return slices.Contains(serverMetadata, key) })
		if len(metadata) == 0 {
			delete(fields, "metadata")
		}
	}
	return json.Marshal(fields)
}

// editConfig sets fields of a configuration and leaves the others, known or
// not, as they are. A nil value removes the field.
func editConfig(raw json.RawMessage, set map[string]any) (json.RawMessage, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(raw, &fields); err != nil {
		return nil, err
	}
	for name, value := range set {
		if value == nil {
			delete(fields, name)
			continue
		}
		encoded, err := json.Marshal(value)
		if err != nil {
			return nil, err
		}
		fields[name] = encoded
	}
	return json.Marshal(fields)
}

func onNode(list []base.Replica, node base.NodeID) int {
	return slices.IndexFunc(list, func(r base.Replica) bool { return r.Node == node })
}

func withID(list []base.Replica, id base.ReplicaID) int {
	return slices.IndexFunc(list, func(r base.Replica) bool { return r.ID == id })
}

// sameSet reports whether two lists have the same replicas in any order.
func sameSet(a, b []base.Replica) bool {
	if len(a) != len(b) {
		return false
	}
	return !slices.ContainsFunc(a, func(r base.Replica) bool { return withID(b, r.ID) < 0 })
}

// Report returns the command with which the stream's leader reports its group's voters as of an
// index of the stream's own log. It returns nil if the assignment already has that information.
func (a *Assignment) Report(voters []base.Replica, index uint64) *MembersChanged {
	left := func(l Leaving) bool { return withID(voters, l.ID) < 0 }
	if sameSet(voters, a.Members) && !slices.ContainsFunc(a.Leaving, left) {
		return nil
	}
	return &MembersChanged{Group: a.Group, Members: slices.Clone(voters), Index: index, Seen: a.Revision}
}
