package meta

import (
	"maps"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
)

// Effects describes what a command did.
type Effects struct {
	Index    uint64
	Proposer base.ReplicaID
	Seq      uint64
	// Result is for the proposer.
	Result Result
	// Changed lists the assignments that changed, in the order of their changes.
	Changed []Change
	// Nodes lists the nodes that changed. A change of ID, Replica or Removed changes the members of
	// the meta group.
	Nodes []*Node
	// FormatRaised means that the command has finished an upgrade.
	FormatRaised bool
}

// Result is the answer to a command's proposer.
type Result struct {
	// Err says why the command had no effect. The exception is error 10075 of PeerRemove, which may
	// come with a change.
	Err *apierr.Error
	// Assignment is the stream created, changed, found equal, or deleted.
	Assignment *Assignment
	// Existing means that an identical stream already existed, or that the group was already
	// initialised.
	Existing bool
	// Stale means that another change was applied first. The proposer should read the state again
	// and propose a new command.
	Stale bool
	// Node is the node that joined or was removed.
	Node *Node
	// Refused lists the replicas that were not replaced, because their file groups have no majority
	// without them.
	Refused []LostReplica
}

// ChangeKind says what happened to an assignment.
type ChangeKind int

// These are the kinds of changes. Configured means a new ConfigVersion and perhaps new replicas.
// Moved means that only the replicas, members or initial members differ.
const (
	Created ChangeKind = iota + 1
	Configured
	Moved
	Deleted
)

func (k ChangeKind) String() string {
	return [...]string{"none", "created", "configured", "moved", "deleted"}[k]
}

// Change holds one assignment before and after a command; either may be nil. Request is the request
// behind the command, if the command names one.
type Change struct {
	Kind          ChangeKind
	Before, After *Assignment
	Request       *Origin
}

// Groups returns the groups whose assignments changed.
func (e *Effects) Groups() []base.GroupID {
	ids := make([]base.GroupID, 0, len(e.Changed))
	for _, c := range e.Changed {
		if c.After != nil {
			ids = append(ids, c.After.Group)
		} else {
			ids = append(ids, c.Before.Group)
		}
	}
	return ids
}

// Apply applies the command at an index of the log. An index at or below
// Applied is a bug of the caller.
func (s *State) Apply(index uint64, c Command) Effects {
	base.Assert(index > s.applied, "meta: applying %d after %d", index, s.applied)
	s.applied = index
	t := &transition{State: s, index: index, time: c.Time, fresh: s.nextReplica}
	if _, first := c.Body.(*MetaInit); s.clusterID == "" && !first {
		t.result.Err = apierr.JSClusterNotAvailErr
	} else {
		t.result.Err = c.Body.apply(t)
	}
	return Effects{Index: index, Proposer: c.Proposer, Seq: c.Seq,
		Result: t.result, Changed: t.changed, Nodes: t.nodes, FormatRaised: t.formatRaised}
}

// Skip advances Applied over a log index that holds no command.
func (s *State) Skip(index uint64) {
	base.Assert(index > s.applied, "meta: skipping %d after %d", index, s.applied)
	s.applied = index
}

// transition is the application of one command: the state that it changes, and its effects so far.
type transition struct {
	*State
	index uint64
	time  int64
	// fresh is the first replica ID that this command assigns.
	fresh base.ReplicaID

	result       Result
	changed      []Change
	nodes        []*Node
	formatRaised bool
}

// newReplica returns a replica with an ID that was never used.
func (t *transition) newReplica(node base.NodeID) base.Replica {
	r := base.Replica{ID: t.nextReplica, Node: node}
	t.nextReplica++
	return r
}

// put installs an assignment and notes the change.
func (t *transition) put(kind ChangeKind, a *Assignment, request *Origin) {
	before := t.groups[a.Group]
	t.regroup(a)
	a.endAutoMove()
	a.Revision = t.index
	sameSubjects := before != nil && slices.Equal(before.Config.Subjects, a.Config.Subjects)
	if before != nil {
		t.detach(before, sameSubjects)
	}
	t.attach(a, sameSubjects)
	t.changed = append(t.changed, Change{Kind: kind, Before: before, After: a, Request: request})
	t.result.Assignment = a
}

// drop removes an assignment and notes the change.
func (t *transition) drop(a *Assignment, request *Origin) {
	t.detach(a, false)
	t.changed = append(t.changed, Change{Kind: Deleted, Before: a, Request: request})
	t.result.Assignment = a
}

// attach adds an assignment to every index, and detach removes it. With sameSubjects the subject
// index is left alone, because a stream may have a hundred thousand subjects and most changes do
// not affect them.
func (s *State) attach(a *Assignment, sameSubjects bool) {
	acc := s.accounts[a.Account]
	if acc == nil {
		acc = &accountStreams{
			streams: map[string]*Assignment{}, subjects: subject.NewIndex[string](), mirrors: map[string][]*Assignment{},
		}
		s.accounts[a.Account] = acc
	}
	base.Assert(acc.streams[a.Name] == nil, "meta: stream %s %s assigned twice", a.Account, a.Name)
	acc.streams[a.Name] = a
	if !sameSubjects {
		for _, subj := range a.Config.Subjects {
			acc.subjects.Insert(subj, "", a.Name)
		}
	}
	if origin := a.mirrorOf(); origin != "" {
		acc.mirrors[origin] = slices.SortedFunc(slices.Values(append(acc.mirrors[origin], a)), byName)
	}
	s.groups[a.Group] = a
	if a.Auto != nil {
		s.moving[a.Group] = a
	}
	s.addLoad(a, 1)
}

func (s *State) detach(a *Assignment, sameSubjects bool) {
	acc := s.accounts[a.Account]
	delete(acc.streams, a.Name)
	if !sameSubjects {
		for _, subj := range a.Config.Subjects {
			acc.subjects.Remove(subj, "", a.Name)
		}
	}
	if origin := a.mirrorOf(); origin != "" {
		acc.mirrors[origin] = slices.DeleteFunc(slices.Clone(acc.mirrors[origin]), func(x *Assignment) bool { return x == a })
		if len(acc.mirrors[origin]) == 0 {
			delete(acc.mirrors, origin)
		}
	}
	if len(acc.streams) == 0 && !sameSubjects {
		delete(s.accounts, a.Account)
	}
	delete(s.groups, a.Group)
	delete(s.moving, a.Group)
	s.addLoad(a, -1)
}

func (s *State) addLoad(a *Assignment, sign int) {
	for _, r := range a.Replicas {
		l := s.loads[r.Node]
		l.Streams += sign
		if len(a.Replicas) > 1 {
			l.HAStreams += sign
		}
		l.ReservedMemory += int64(sign) * a.reservedMemory()
		l.ReservedStore += int64(sign) * a.reservedStore()
		s.loads[r.Node] = l
		if l == (Load{}) {
			delete(s.loads, r.Node)
		}
	}
}

// groupIDs returns all groups in order, so that a change to many groups is the same on every
// replica.
func (s *State) groupIDs() []base.GroupID {
	return slices.Sorted(maps.Keys(s.groups))
}
