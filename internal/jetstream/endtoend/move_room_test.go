package endtoend

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
	"weir/internal/state/meta"
)

// limitRoom sets both limits of a server, and gives the others time to learn of them.
func limitRoom(r *servertest.APICluster, server string, bytes int64) {
	r.Servers[r.Server(server)].Node().Update(func(c *jetstream.Config) { c.MaxMemory, c.MaxStore = bytes, bytes })
	time.Sleep(2 * time.Second)
}

// streamBeside creates a stream that stores about so many bytes and has no replica on a server. Its
// placement allows every server afterwards.
func streamBeside(r *servertest.APICluster, server, name string, storage api.Storage, bytes int) {
	r.T.Helper()
	r.Stream(name, 3, placedOn("!"+server), func(c *api.StreamConfig) { c.Storage = storage })
	if a := r.Update(name, func(c *api.StreamConfig) { c.Placement = nil }); a.Error != nil {
		r.T.Fatal(a.Error)
	}
	if _, err := r.JS.Publish(r.Ctx, name+".x", make([]byte, bytes)); err != nil {
		r.T.Fatal(err)
	}
}

func hasReplicaOn(r *servertest.APICluster, stream, server string) bool {
	return slices.Contains(servertest.Members(r.Info(stream).Cluster), server)
}

func TestEvacuationGoesByRoom(t *testing.T) {
	for _, storage := range []api.Storage{api.FileStorage, api.MemoryStorage} {
		t.Run(string(storage), func(t *testing.T) {
			virtualtest.Run(t, func(t *testing.T) {
				r := servertest.StartAPICluster(t, 4)
				limitRoom(r, "n4", 250_000)
				names := []string{"A", "B", "C", "D"}
				for _, name := range names {
					streamBeside(r, "n4", name, storage, 100_000)
				}
				r.Refused(r.Sys, "SERVER.EVACUATE", `{"peer":"n2"}`, 10075)
				r.Refused(r.App, "STREAM.PEER.EVACUATE.D", `{"peer":"n2"}`, 10075)
				time.Sleep(5 * time.Second)
				if moved := slices.DeleteFunc(names, func(name string) bool { return !hasReplicaOn(r, name, "n4") }); len(moved) != 2 {
					t.Errorf("%v are on a server with room for two", moved)
				}
			})
		})
	}
}

func TestNewStreamsAvoidACrowdedServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 4)
		file := func(c *api.StreamConfig) { c.Storage = api.FileStorage }
		r.Stream("BIG", 1, placedOn("n4"), file)
		if _, err := r.JS.Publish(r.Ctx, "BIG.x", make([]byte, 85_000)); err != nil {
			t.Fatal(err)
		}
		limitRoom(r, "n4", 100_000)
		for i := range 8 {
			if on := servertest.Members(r.Stream(fmt.Sprint("S", i), 3, file).Cluster); slices.Contains(on, "n4") {
				t.Fatalf("a new stream is on %v", on)
			}
		}
		r.Stream("ALL", 4, file) // a crowded server is better than none
	})
}

// A stream may grow after its move was planned, so the test puts the move into the meta state.
func TestReceiverRefusesACopyBeyondItsLimit(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 4)
		limitRoom(r, "n4", 50_000)
		from, to := r.Servers[1].Node(), r.Servers[3].Node()
		for name, storage := range map[string]api.Storage{"F": api.FileStorage, "M": api.MemoryStorage} {
			streamBeside(r, "n4", name, storage, 100_000)
			if _, err := to.Meta().Propose(r.Ctx, &meta.PeerRemove{Account: "APP", Name: name, Node: from.ID(), Replacement: to.ID()}); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(5 * time.Second)
		said := fmt.Sprint(to.Problems("", "", ""))
		if !strings.Contains(said, "max_file_store") || !strings.Contains(said, "max_memory_store") || len(from.AllStreams()) != 2 {
			t.Fatalf("the old server has %d replicas; problems: %s", len(from.AllStreams()), said)
		}
		if err := to.Healthy(); err != nil {
			t.Error(err)
		}
		limitRoom(r, "n4", 500_000)
		r.Until("both have moved", func() bool { return len(from.AllStreams()) == 0 })
	})
}

func TestMissingReplicaIsAddedWhenThereIsRoom(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 4)
		limitRoom(r, "n4", 50_000)
		streamBeside(r, "n4", "S", api.FileStorage, 100_000)
		r.Must(r.Sys, "SERVER.REMOVE", `{"peer":"n2"}`)
		time.Sleep(20 * time.Second)
		if hasReplicaOn(r, "S", "n4") {
			t.Fatal("the stream is on a server without room for it")
		}
		r.Must(r.App, "STREAM.PURGE.S", nil)
		r.Until("the stream has three replicas", func() bool { return hasReplicaOn(r, "S", "n4") })
	})
}

func TestNoReplicaMovesToAnOfflineServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 4)
		streamBeside(r, "n4", "S", api.FileStorage, 1)
		stopServer(r, "n4")
		r.Refused(r.App, "STREAM.PEER.EVACUATE.S", `{"peer":"n2"}`, 10075)
		r.Refused(r.Sys, "ACCOUNT.STREAM.MOVE.APP.S", `{"server":"n2","cluster":"test"}`, 10005)
	})
}

func TestOneReplicaMovesToAServerWithTags(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 4)
		streamBeside(r, "n4", "S", api.FileStorage, 1)
		r.Refused(r.Sys, "ACCOUNT.STREAM.MOVE.APP.S", `{"server":"n2","tags":["n3"]}`, 10005)
		r.Must(r.Sys, "ACCOUNT.STREAM.MOVE.APP.S", `{"server":"n2","tags":["n4"]}`)
		r.Until("the move", func() bool { return hasReplicaOn(r, "S", "n4") && !hasReplicaOn(r, "S", "n2") })
	})
}

func TestMoveThatNamesNothingMovesOneReplica(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 4)
		streamBeside(r, "n4", "S", api.FileStorage, 1)
		r.Must(r.Sys, "ACCOUNT.STREAM.MOVE.APP.S", `{}`)
		r.Until("the move", func() bool { return hasReplicaOn(r, "S", "n4") && len(r.Info("S").Cluster.Replicas) == 2 })
	})
}

// TestReceiverStaysHealthyAndGetsWork evacuates a server long after the last link has opened.
func TestReceiverStaysHealthyAndGetsWork(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 4)
		const streams = 12
		for i := range streams {
			streamBeside(r, "n4", fmt.Sprint("S", i), api.FileStorage, 1)
			r.Consumer(fmt.Sprint("S", i), "C", `"durable_name":"C","ack_policy":"explicit"`)
		}
		time.Sleep(30 * time.Second)
		r.Must(r.Sys, "SERVER.EVACUATE", `{"peer":"n2"}`)
		for range 2000 {
			if err := r.Servers[3].Node().Healthy(); err != nil {
				t.Error(err)
				break
			}
			time.Sleep(time.Millisecond)
		}
		time.Sleep(30 * time.Second)
		leads, runs := map[string]int{}, map[string]int{}
		for i := range streams {
			leads[r.Info(fmt.Sprint("S", i)).Cluster.Leader]++
			runs[r.ConsumerInfo(fmt.Sprint("S", i), "C").Cluster.Leader]++
		}
		if leads["n4"] != streams/3 || runs["n4"] != streams/3 {
			t.Errorf("leaders: %v, consumers: %v", leads, runs)
		}
	})
}

func TestSuspendedServerLearnsOfItsRemoval(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("S", 3)
		r.Publish("S.x", 3)
		r.Host(2).Clock().Suspend()
		time.Sleep(15 * time.Second)
		r.Must(r.Sys, "SERVER.REMOVE", `{"peer":"n3"}`)
		time.Sleep(5 * time.Second)
		before := r.Servers[2].Node()
		r.Host(2).Clock().Resume()
		r.Until("the server is a member again", func() bool {
			node := r.Servers[2].Node()
			return node != nil && node != before && node.Healthy() == nil && hasReplicaOn(r, "S", "n3")
		})
	})
}

// TestLastCopyInMemory moves a memory replica off a suspended server, and kills its new servers.
func TestLastCopyInMemory(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 7)
		r.Stream("S", 3, func(c *api.StreamConfig) { c.Storage = api.MemoryStorage }, placedOn("!n1"))
		r.Publish("S.x", 3)
		time.Sleep(time.Second)
		name := r.Info("S").Cluster.Leader
		first := r.Server(name)
		r.Host(first).Clock().Suspend()
		time.Sleep(15 * time.Second)
		r.Must(r.App, "STREAM.PEER.EVACUATE.S", `{"peer":"`+name+`"}`)
		time.Sleep(5 * time.Second)
		var holders []int
		for _, holder := range servertest.Members(r.Info("S").Cluster) {
			holders = append(holders, r.Server(holder))
		}
		for _, i := range holders {
			r.Kill(i)
		}
		r.Host(first).Clock().Resume()
		warns := func(text string) func() bool {
			return func() bool { return strings.Contains(fmt.Sprint(r.Servers[first].Node().Warnings()), text) }
		}
		r.Until("the copy is reported", warns("APP > S: this server keeps its former replica"))
		for _, i := range holders {
			r.Start(i)
		}
		r.Until("the copy is saved", func() bool { return r.Logged("with 3 messages up to sequence 3, is saved in") == 1 })
		r.Until("the saved copy is reported", warns("APP.S."))
	})
}
