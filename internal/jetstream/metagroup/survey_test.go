package metagroup

import (
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"weir/internal/base"
	"weir/internal/jetstream/stores"
	"weir/internal/raft/rafthost"
	"weir/internal/raft/raftlog"
	"weir/internal/state/meta"
	"weir/internal/store/storedir"
)

// twoVoters is a group that needs its replicas 1 and 2.
type twoVoters struct{}

func (twoVoters) Status() rafthost.Status {
	return rafthost.Status{Voters: []base.Replica{{ID: 1}, {ID: 2}}}
}
func (twoVoters) CanDecide(alive func(base.ReplicaID) bool) bool { return alive(1) && alive(2) }

func TestIsStuck(t *testing.T) {
	self := standing{ClusterID: "C", Replica: 1, Waits: true, MemoryOnly: true}
	for _, c := range []struct {
		what           string
		other          standing
		complete, want bool
	}{
		{"came back empty", standing{Waits: true, MemoryOnly: true}, true, true},
		{"came back empty, and a third is silent", standing{Waits: true, MemoryOnly: true}, false, false},
		{"allows files", standing{Waits: true}, true, false},
		{"has a leader", standing{ClusterID: "C", Replica: 3, MemoryOnly: true}, true, false},
		{"is in another group", standing{ClusterID: "D", Replica: 3, Waits: true, MemoryOnly: true}, true, false},
		{"completes a majority", standing{ClusterID: "C", Replica: 2, Waits: true, MemoryOnly: true}, true, false},
	} {
		if got := isStuck(twoVoters{}, "C", []standing{self, c.other}, c.complete); got != c.want {
			t.Errorf("the other node %s: %t", c.what, got)
		}
	}
}

// pod is the only member of group C, with the name n.
type pod struct {
	Server
	member   *Member
	log      *member
	room     meta.Room
	hasFiles bool
}

func (p *pod) Self() JoinRequest { return JoinRequest{Node: node, Name: "n", Room: p.room} }
func (p *pod) HasStreams() bool  { return p.hasFiles }

func creation(storage string) *meta.StreamCreate {
	return &meta.StreamCreate{Account: "A", Config: base.JSON(map[string]any{"name": storage, "storage": storage, "num_replicas": 1}), Nodes: []base.NodeID{node}}
}

func newPod(t *testing.T) *pod {
	p := &pod{log: newMember(t)}
	p.log.create(0)
	p.member = &Member{
		Viewer: new(Viewer), cfg: Config{Identity: storedir.Identity{Node: node}, Server: p, Stores: &stores.Stores{Checkpoints: base.NewLongMutex()}},
		boot: &bootstrap{mu: base.NewLongMutex(), stands: &storedir.Membership{ClusterID: "C", Replica: replica, Decided: true}},
	}
	p.member.SetReplica(p.log.Replica)
	return p
}

func TestWhenAnotherGroupOutdates(t *testing.T) {
	for what, change := range map[string]func(*pod, *standing){
		"it has a later era, and lacks this name": func(_ *pod, o *standing) { o.Era, o.Asker = 1, nil },
		"it has removed this name":                func(_ *pod, o *standing) { o.Asker.Removed = true },
		"it has this name in another cluster":     func(_ *pod, o *standing) { o.Asker.Cluster = "other" },
		"its node was replaced, too":              func(_ *pod, o *standing) { o.Self.Name = "n" },
		"its node allows files":                   func(_ *pod, o *standing) { o.MemoryOnly = false },
		"this node allows files":                  func(p *pod, _ *standing) { p.room.MaxStore = 1 },
		"this node has files":                     func(p *pod, _ *standing) { p.hasFiles = true },
		"this group has a stream":                 func(p *pod, _ *standing) { p.log.apply(creation("memory")) },
		"this group has begun an era":             func(p *pod, _ *standing) { p.member.boot.stands.Replica = 1 << 40 },
	} {
		p, other := newPod(t), standing{Self: JoinRequest{Name: "survivor"}, ClusterID: "D", MemoryOnly: true, Asker: &meta.Node{ID: node + 1}}
		if !p.member.outdates(other) {
			t.Fatal("a new group does not give way to a survivor")
		}
		change(p, &other)
		if p.member.outdates(other) {
			t.Errorf("the other group wins although %s", what)
		}
	}
}

// The lost members may have committed a file stream that this node has only in its log.
func TestFileStreamInTheLogPreventsAnEra(t *testing.T) {
	p, done := newPod(t), make(chan error, 1)
	batch := raftlog.Batch{Group: base.MetaGroup, Replica: replica, MustSync: true}
	for i := range p.log.index + 1 {
		batch.Entries = append(batch.Entries, &pb.Entry{Index: new(i + 1), Term: new(uint64(1))})
	}
	batch.Entries[p.log.index].Data = meta.Command{Body: creation("file")}.Encode()
	p.log.cfg.Log.Append(batch, func(err error) { done <- err })
	if err := <-done; err != nil {
		t.Fatal(err)
	}
	if state, err := p.member.lastState(p.log.Replica); err != nil || !state.HasFileStreams() || p.member.knowsFiles() {
		t.Fatalf("the stream must be in the copy of the state, and only there: %v", err)
	}
	if err := p.member.continueAlone(p.log.Replica, []standing{{Self: p.Self()}}); err != nil || p.member.MetaReplica() != p.log.Replica {
		t.Fatalf("an era has begun: %v", err)
	}
}
