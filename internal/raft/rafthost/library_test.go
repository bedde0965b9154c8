package rafthost

import (
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"weir/internal/base"
)

// These tests cover behaviour of the Raft library that the host relies on and that the library does
// not document. A release of the library that behaves differently fails here, and not in a cluster.

// libraryNode returns replica 1 of three in term 2. It is the leader if leads is true.
func libraryNode(t *testing.T, leads bool) *raft.RawNode {
	t.Helper()
	storage := raft.NewMemoryStorage()
	if err := storage.SetHardState(&pb.HardState{Term: new(uint64(1)), Vote: new(uint64(0)), Commit: new(uint64(1))}); err != nil {
		t.Fatal(err)
	}
	if err := storage.ApplySnapshot((&snapshotMeta{1, 1, &members{state: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}).snapshot()); err != nil {
		t.Fatal(err)
	}
	rn, err := raft.NewRawNode(&raft.Config{
		ID: 1, ElectionTick: 10, HeartbeatTick: 1, Storage: storage, AsyncStorageWrites: true, MaxSizePerMsg: 1 << 20, MaxInflightMsgs: 256,
		CheckQuorum: true, PreVote: true, Logger: raftLogger{base.NopLogger{}, "test"},
	})
	if err != nil {
		t.Fatal(err)
	}
	if !leads {
		libraryStep(t, rn, &pb.Message{Type: pb.MsgHeartbeat.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2))})
		return rn
	}
	if err := rn.Campaign(); err != nil {
		t.Fatal(err)
	}
	for _, answer := range []pb.MessageType{pb.MsgPreVoteResp, pb.MsgVoteResp} {
		libraryReady(t, rn)
		libraryStep(t, rn, &pb.Message{Type: answer.Enum(), From: new(uint64(2)), To: new(uint64(1)), Term: new(uint64(2))})
	}
	libraryReady(t, rn)
	if rn.BasicStatus().RaftState != raft.StateLeader {
		t.Fatal("not elected")
	}
	return rn
}

func libraryStep(t *testing.T, rn *raft.RawNode, m *pb.Message) {
	t.Helper()
	if err := rn.Step(m); err != nil {
		t.Fatal(err)
	}
}

// libraryReady returns the messages that Raft sends to other replicas, and delivers the responses
// that Raft addresses to itself through the log, such as its own vote.
func libraryReady(t *testing.T, rn *raft.RawNode) (sent []*pb.Message) {
	t.Helper()
	for rn.HasReady() {
		for _, m := range rn.Ready().Messages {
			if !raft.IsLocalMsgTarget(m.GetTo()) {
				sent = append(sent, m)
			}
			for _, r := range m.GetResponses() {
				if r.GetTo() == 1 && r.GetType() != pb.MsgStorageAppendResp && r.GetType() != pb.MsgStorageApplyResp {
					libraryStep(t, rn, r)
				} else if r.GetTo() != 1 {
					sent = append(sent, r)
				}
			}
		}
	}
	return sent
}

// checkQuorum relies on two quorum checks in a row deposing a leader, unless a follower answers
// between them.
func TestLibraryTwoQuorumChecksDepose(t *testing.T) {
	for _, heard := range []bool{true, false} {
		rn := libraryNode(t, true)
		answer := &pb.Message{Type: pb.MsgHeartbeatResp.Enum(), From: new(uint64(3)), To: new(uint64(1)), Term: new(uint64(2))}
		libraryStep(t, rn, answer)
		libraryStep(t, rn, localMessage(pb.MsgCheckQuorum, raft.LocalAppendThread))
		if rn.BasicStatus().RaftState != raft.StateLeader {
			t.Fatal("deposed by the first round, although a follower has answered")
		}
		if heard {
			libraryStep(t, rn, answer)
		}
		libraryStep(t, rn, localMessage(pb.MsgCheckQuorum, raft.LocalAppendThread))
		if leads := rn.BasicStatus().RaftState == raft.StateLeader; leads != heard {
			t.Errorf("a follower was heard from: %v, leads: %v", heard, leads)
		}
	}
}

// beat relies on MsgBeat making a leader send heartbeats at once, without a tick.
func TestLibraryBeatSendsHeartbeats(t *testing.T) {
	rn := libraryNode(t, true)
	libraryStep(t, rn, localMessage(pb.MsgBeat, raft.LocalAppendThread))
	asked := map[uint64]bool{}
	for _, m := range libraryReady(t, rn) {
		if m.GetType() == pb.MsgHeartbeat {
			asked[m.GetTo()] = true
		}
	}
	if len(asked) != 2 {
		t.Errorf("heartbeats went to %v", asked)
	}
}

// findLeader sends pre-vote requests without wanting the votes. The requests must not disturb
// replicas that have a leader, and the responses must not turn the sender into a candidate.
func TestLibraryKnockChangesNothing(t *testing.T) {
	for _, leads := range []bool{true, false} {
		rn := libraryNode(t, leads)
		before := rn.BasicStatus()
		libraryStep(t, rn, &pb.Message{
			Type: pb.MsgPreVote.Enum(), From: new(uint64(3)), To: new(uint64(1)), Term: new(uint64(3)), Index: new(uint64(9)), LogTerm: new(uint64(2)),
		})
		for _, id := range []uint64{2, 3} {
			libraryStep(t, rn, &pb.Message{Type: pb.MsgPreVoteResp.Enum(), From: &id, To: new(uint64(1)), Term: new(uint64(3))})
		}
		libraryReady(t, rn)
		after := rn.BasicStatus()
		if after.RaftState != before.RaftState || after.GetTerm() != before.GetTerm() || after.Lead != before.Lead {
			t.Errorf("leads: %v: %v became %v", leads, before, after)
		}
	}
}

// commitNamedChange relies on an empty append without a sender committing an entry, and leaving the
// term, the vote and later entries as they are.
func TestLibraryCommitsWithoutLeader(t *testing.T) {
	rn := libraryNode(t, true)
	libraryStep(t, rn, &pb.Message{Type: pb.MsgProp.Enum(), From: new(uint64(1)), Entries: []*pb.Entry{{}}})
	for range 2 {
		libraryStep(t, rn, localMessage(pb.MsgCheckQuorum, raft.LocalAppendThread))
	}
	if err := rn.Campaign(); err != nil {
		t.Fatal(err)
	}
	for _, index := range []uint64{2, 3} {
		libraryStep(t, rn, commitMessage(2, position{index, 2}))
		st := rn.BasicStatus()
		if st.GetCommit() != index || st.RaftState != raft.StateFollower || st.Lead != raft.None || st.GetTerm() != 2 || st.GetVote() != 1 {
			t.Errorf("after the commit of entry %d: %v", index, st)
		}
	}
}

// TestLibraryCopiesProposals checks that Raft copies a proposal, so that the proposer may reuse its
// buffer.
func TestLibraryCopiesProposals(t *testing.T) {
	rn, data := libraryNode(t, true), []byte("command")
	libraryStep(t, rn, &pb.Message{Type: pb.MsgProp.Enum(), From: new(uint64(1)), Entries: []*pb.Entry{{Data: data}}})
	clear(data)
	for rn.HasReady() {
		for _, m := range rn.Ready().Messages {
			if es := m.GetEntries(); len(es) > 0 && string(es[0].Data) == "command" {
				return
			}
		}
	}
	t.Error("Raft keeps what was proposed")
}
