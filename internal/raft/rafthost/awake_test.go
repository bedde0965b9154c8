package rafthost

import (
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"

	pb "go.etcd.io/raft/v3/raftpb"
)

// When a node has very many awake groups, they get fewer ticks but still keep their leaders.
func TestManyAwake(t *testing.T) {
	basetest.Long(t)
	simulate(t, 3, func(c *cluster) {
		const groups = 2*groupsPerTick + 10
		c.tune = func(o *Options) { o.QuiesceTicks = -1 }
		for _, n := range c.nodes {
			c.crash(n.id)
			c.boot(n)
		}
		for g := base.GroupID(1); g <= groups; g++ {
			c.openAll(g, 1, 2, 3)
		}
		terms := map[base.GroupID]uint64{}
		for g := base.GroupID(1); g <= groups; g++ {
			terms[g] = c.group(c.leader(g), g).Leader().Term
		}
		time.Sleep(3 * time.Second)
		for g, term := range terms {
			if now := c.group(c.leader(g), g).Leader().Term; now != term {
				t.Errorf("group %v: term %d, %d three seconds later", g, term, now)
			}
		}
	})
}

// A new heartbeat replaces a heartbeat of the same sender and term that still waits in the inbox.
func TestRepeatedHeartbeats(t *testing.T) {
	message := func(kind pb.MessageType, from, term, commit uint64, context string) *pb.Message {
		return &pb.Message{Type: &kind, From: &from, Term: &term, Commit: &commit, Context: []byte(context)}
	}
	beat := func(commit uint64) *pb.Message { return message(pb.MsgHeartbeat, 1, 5, commit, "") }
	for _, test := range []struct {
		name          string
		before, after []*pb.Message // after is the inbox once beat(9) has replaced a message
	}{
		{"nothing", nil, nil},
		{"another one", []*pb.Message{beat(3)}, []*pb.Message{beat(9)}},
		{"one behind another sender's", []*pb.Message{beat(3), message(pb.MsgPreVote, 2, 5, 0, "")}, []*pb.Message{beat(9), message(pb.MsgPreVote, 2, 5, 0, "")}},
		{"an append since", []*pb.Message{beat(3), message(pb.MsgApp, 1, 5, 3, "")}, nil},
		{"one of another term", []*pb.Message{message(pb.MsgHeartbeat, 1, 4, 3, "")}, nil},
		{"one that asks for a read", []*pb.Message{message(pb.MsgHeartbeat, 1, 5, 3, "read")}, nil},
	} {
		in := inbox{messages: test.before}
		if got := in.repeats(beat(9)); got != (test.after != nil) {
			t.Errorf("%s: repeats is %v", test.name, got)
		}
		for i := range test.after {
			if got, want := in.messages[i], test.after[i]; got.GetFrom() != want.GetFrom() || got.GetCommit() != want.GetCommit() {
				t.Errorf("%s: message %d is %v, not %v", test.name, i, got, want)
			}
		}
	}
	in := inbox{messages: []*pb.Message{message(pb.MsgHeartbeat, 1, 5, 3, "")}}
	if in.repeats(message(pb.MsgHeartbeat, 1, 5, 3, "read")) || in.repeats(message(pb.MsgAppResp, 1, 5, 3, "")) {
		t.Error("only a plain heartbeat may take the place of another one")
	}
}
