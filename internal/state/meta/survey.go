package meta

import (
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// Survey determines what is left of a group whose members have lost their majority. That happens
// automatically for a memory group, and for a file group once an operator has given up the other
// members. During the survey, every replica that is not lost stops permanently and reports where
// its log ends. When all have reported, the group restarts with the data of the replica with the
// longest log.
//
// A survey never results in two groups. Members may be one change behind the group's real
// membership, so a majority may in fact be alive. But every replica that may vote in the group is
// wanted or leaving, and is therefore asked. Once all of them have answered, nothing more can be
// committed under the old replica IDs, which no assignment names any more. Nor is anything lost
// that a majority still has, because the longest log among a majority has every committed entry. So
// it is safe to begin a survey on a mere suspicion.
//
// In a memory group, the replica with the longest log hands its data to a new replica. In a file
// group, which may be large and has not forgotten its vote, that replica continues under its own ID
// as the only member.
type Survey struct {
	// Since is the meta index at which the survey began. Answers identify the survey by it.
	Since uint64 `json:"since"`
	// By is the replica that asked for the survey, or 0 if the survey follows from Members and
	// Lost.
	By      base.ReplicaID `json:"by,omitempty"`
	Remains []Remains      `json:"remains,omitempty"`
}

// Remains is the position at which a stopped replica's log ends. Term and Index are 0 if the
// replica holds nothing.
type Remains struct {
	Replica base.ReplicaID `json:"replica"`
	Term    uint64         `json:"term"`
	Index   uint64         `json:"index"`
}

// Seed is the replica from before a survey whose log and state the replica in Initial takes over.
// In a file group, they are the same replica.
type Seed struct {
	Remains
	// Since is the meta index at which the seed was chosen.
	Since uint64 `json:"since"`
	// Fresh is the lowest ID of the replicas that have joined the group since. It is 0 in a
	// snapshot that 0.4.0 or an earlier release has written, so no command may depend on it.
	Fresh base.ReplicaID `json:"fresh,omitempty"`
}

// Asks reports whether a survey waits for the answer of a replica.
func (a *Assignment) Asks(id base.ReplicaID) bool {
	return a.Survey != nil && !slices.ContainsFunc(a.Survey.Remains, func(r Remains) bool { return r.Replica == id })
}

// FollowsSurvey reports whether the group still consists of the replica that a survey has chosen.
func (a *Assignment) FollowsSurvey() bool { return a.Seed != nil && slices.Equal(a.Members, a.Initial) }

// isGone reports whether a member will never vote again: its data is lost, its node returned with
// another store, or an operator removed its node while that was down.
func (t *transition) isGone(a *Assignment, r base.Replica) bool {
	n := t.byNode[r.Node]
	return slices.Contains(a.Lost, r.ID) || n == nil || n.Gone
}

// countGone counts the members that will never vote again.
func (t *transition) countGone(a *Assignment) (n int) {
	for _, r := range a.Members {
		if t.isGone(a, r) {
			n++
		}
	}
	return n
}

// regroup begins, ends or drops the survey of a group as its assignment changes.
func (t *transition) regroup(a *Assignment) {
	majority := len(a.Members)-t.countGone(a) > len(a.Members)/2
	a.GivenUp = a.GivenUp && !majority
	asked := t.asked(a)
	if a.Storage() != api.MemoryStorage && !a.GivenUp || majority && (a.Survey == nil || a.Survey.By == 0) || len(asked) == 0 {
		a.Survey = nil // without a replica to ask, the survey begins once one is placed
		return
	}
	if a.Survey == nil {
		a.Survey = &Survey{Since: t.index}
	}
	known := Survey{Since: a.Survey.Since, By: a.Survey.By}
	for _, r := range a.Survey.Remains {
		if withID(asked, r.Replica) >= 0 {
			known.Remains = append(known.Remains, r)
		}
	}
	a.Survey = &known
	if len(known.Remains) == len(asked) {
		t.conclude(a)
	}
}

// asked returns the replicas that may hold data or a vote.
func (t *transition) asked(a *Assignment) []base.Replica {
	asked := slices.Clone(a.Replicas)
	for _, l := range a.Leaving {
		asked = append(asked, l.Replica)
	}
	return slices.DeleteFunc(asked, func(r base.Replica) bool { return t.isGone(a, r) })
}

// conclude restarts the group with the data of the replica with the longest log, or empty if no
// replica has any data.
func (t *transition) conclude(a *Assignment) {
	var best Remains
	for _, r := range a.Survey.Remains {
		if r.Term > best.Term || r.Term == best.Term && r.Index > best.Index {
			best = r
		}
	}
	var node base.NodeID
	for _, r := range t.asked(a) {
		if r.ID == best.Replica {
			node = r.Node
		}
	}
	reconfig, fresh := a.Reconfig, t.nextReplica
	t.restart(a)
	if best.Index == 0 {
		return
	}
	a.Reconfig, a.Seed = reconfig, &Seed{best, t.index, fresh}
	first, heir := onNode(a.Replicas, node), base.Replica{ID: best.Replica, Node: node}
	switch {
	case a.Storage() != api.MemoryStorage:
	case first >= 0:
		heir = a.Replicas[first]
	default:
		heir = t.newReplica(node)
	}
	if first >= 0 {
		a.Replicas[first] = heir
	} else { // the heir leaves once the wanted replicas have its data
		a.Leaving = []Leaving{{heir, t.index}}
	}
	a.Initial, a.Members = []base.Replica{heir}, []base.Replica{heir}
}

func (c *SurveyAsked) apply(t *transition) *apierr.Error {
	have := t.groups[c.Group]
	if have == nil || have.Storage() != api.MemoryStorage || have.Survey != nil || have.Revision != c.Revision || !have.has(c.By) {
		t.result.Stale, t.result.Assignment = true, have
		return nil
	}
	a := have.clone()
	a.Survey = &Survey{Since: t.index, By: c.By}
	t.put(Moved, a, nil)
	return nil
}

// apply records answers to surveys. It ignores answers to another survey and repeated answers.
func (c *RemainsTold) apply(t *transition) *apierr.Error {
	for _, told := range c.Told {
		have := t.groups[told.Group]
		if have == nil || !have.has(told.Replica) || !have.Asks(told.Replica) || have.Survey.Since != told.Since {
			continue
		}
		a := have.clone()
		a.Survey.Remains = append(a.Survey.Remains, told.Remains)
		t.put(Moved, a, nil)
	}
	return nil
}
