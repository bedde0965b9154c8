package jetstream

import (
	"io"
	"testing"

	"weir/internal/base"
	"weir/internal/raft/raftlog"
	"weir/internal/state/meta"
)

func TestIsSupersededAfterASurvey(t *testing.T) {
	a := &meta.Assignment{Seed: &meta.Seed{Remains: meta.Remains{Replica: 2, Term: 3, Index: 50}, Fresh: 10}}
	for _, c := range []struct {
		name string
		end  meta.Remains
		want bool
	}{
		{"behind the survivor", meta.Remains{Replica: 1, Term: 2, Index: 40}, false},
		{"equal to the survivor", meta.Remains{Replica: 1, Term: 3, Index: 50}, false},
		{"longer log", meta.Remains{Replica: 1, Term: 3, Index: 51}, true},
		{"longer log and later term", meta.Remains{Replica: 1, Term: 4, Index: 60}, true},
		{"shorter log and later term", meta.Remains{Replica: 1, Term: 4, Index: 45}, true},
		{"the survivor, moved away since", meta.Remains{Replica: 2, Term: 4, Index: 60}, false},
		{"joined after the survey", meta.Remains{Replica: 10, Term: 4, Index: 60}, false},
	} {
		if got := isSuperseded(a, c.end); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}

// replicasOn returns replicas that have the ids of their nodes.
func replicasOn(nodes ...base.NodeID) (list []base.Replica) {
	for _, n := range nodes {
		list = append(list, base.Replica{ID: base.ReplicaID(n), Node: n})
	}
	return list
}

func TestFateOfAClosedReplica(t *testing.T) {
	continued, begunAgain := &meta.Assignment{Initial: replicasOn(1)}, &meta.Assignment{Initial: replicasOn(2)}
	for name, c := range map[string]struct {
		closedReplica
		a       *meta.Assignment
		setBack bool
		want    fate
	}{
		"assigned, and still empty":  {closedReplica{assigned: true}, continued, false, stays},
		"moved away":                 {closedReplica{last: 9}, continued, false, awaits},
		"empty":                      {closedReplica{}, continued, false, deleted},
		"its log is unreadable":      {closedReplica{logErr: io.EOF}, continued, false, awaits},
		"its log may be lost":        {closedReplica{logLostUnknown: true}, continued, false, awaits},
		"half deleted":               {closedReplica{logErr: raftlog.ErrRemoved}, continued, true, deleted},
		"its stream is deleted":      {closedReplica{last: 9}, nil, false, deleted},
		"its stream is forgotten":    {closedReplica{last: 9}, nil, true, diverged},
		"its stream has begun again": {closedReplica{last: 9}, begunAgain, false, superseded},
	} {
		c.mayBeLastCopy = func() bool { return c.setBack }
		c.end = func() meta.Remains { return meta.Remains{Replica: 1} }
		if got := c.fate(c.a); got != c.want {
			t.Errorf("%s: fate %d, want %d", name, got, c.want)
		}
	}
}

// firstNode is a surplusHolder with the id 1.
type firstNode struct {
	full                    bool
	offline, failed, behind base.NodeID
}

func (firstNode) ID() base.NodeID              { return 1 }
func (firstNode) NodeName(base.NodeID) string  { return "n" }
func (n firstNode) IsDiskFull() bool           { return n.full }
func (n firstNode) Linked(id base.NodeID) bool { return id != n.offline }

func (n firstNode) hasApplied(_ *meta.Assignment, r base.Replica) bool { return r.Node != n.behind }

func (n firstNode) FailureOf(_ base.GroupID, r base.Replica) error {
	if r.Node == n.failed {
		return io.EOF
	}
	return nil
}

func TestWhenASurplusReplicaMayGo(t *testing.T) {
	others, mixed := replicasOn(2, 3, 4), replicasOn(1, 2, 3)
	for name, c := range map[string]struct {
		node              firstNode
		wanted, members   []base.Replica
		confirmed, blocks bool
	}{
		"all work":                    {firstNode{}, others, others, true, false},
		"one is offline":              {firstNode{offline: 2}, others, others, false, false},
		"one has failed":              {firstNode{failed: 2}, others, others, false, false},
		"one is behind":               {firstNode{behind: 2}, others, others, false, false},
		"one is not filled":           {firstNode{}, others, others[:2], false, false},
		"no server":                   {firstNode{}, nil, others, false, false},
		"the successor is not filled": {firstNode{}, mixed, others, true, false},
		"nor is there another":        {firstNode{}, mixed[:1], others, false, false},
		"full, without a successor":   {firstNode{full: true, behind: 2}, others, others, false, false},
		"full, with a majority":       {firstNode{full: true, behind: 2}, mixed, others, false, true},
		"full, without a majority":    {firstNode{full: true, behind: 2}, mixed, mixed, false, false},
	} {
		a := &meta.Assignment{Replicas: c.wanted, Members: c.members}
		why, blocks := confirmReplicas(c.node, a), blocksSuccessor(c.node, a, awaits, false)
		if (why == nil) != c.confirmed || blocks != c.blocks {
			t.Errorf("%s: it stays because %v, and blocks its successor: %t", name, why, blocks)
		}
		if blocksSuccessor(c.node, a, awaits, true) || blocksSuccessor(c.node, a, superseded, false) {
			t.Errorf("%s: a replica makes room that is in memory, or must be saved", name)
		}
	}
}
