package endtoend

import (
	"slices"
	"strings"
	"testing"

	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// TestRemovedNodeHadTheOnlyReplica removes an offline server that had the only replica of a stream.
// The stream continues on another server, without its messages.
func TestRemovedNodeHadTheOnlyReplica(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("ONLY", 1, onlyOn("!n1"))
		r.Publish("ONLY.x", 3)
		gone := r.Info("ONLY").Cluster.Leader
		stopServer(r, gone)
		r.Until("the server is removed", func() bool {
			a := r.Ask(r.Sys, "SERVER.REMOVE", `{"peer":"`+gone+`"}`)
			return a.Success || a.Code() == 10044
		})
		var info api.StreamInfo
		r.Until("the stream has a leader", func() bool {
			// Repeat the removal, because the other servers may not have noticed yet that the
			// server is offline.
			r.Ask(r.Sys, "SERVER.REMOVE", `{"peer":"`+gone+`"}`)
			a := r.Ask(r.App, "STREAM.INFO.ONLY", nil)
			if a.Code() != 0 {
				return false
			}
			a.Into(t, &info)
			return info.Cluster.Leader != "" && info.Cluster.Leader != gone
		})
		if info.State.LastSeq != 0 {
			t.Errorf("state %+v of a stream that lost all", info.State)
		}
		r.Publish("ONLY.x", 1)
		for _, s := range r.Servers {
			if s != nil {
				r.Until("a healthy server", func() bool { return s.Node().Healthy() == nil })
			}
		}
	})
}

// TestRemovedServerComesBack restarts removed servers with their old stores, as Kubernetes does
// when a cluster shrinks and grows. They join with empty stores. Data that exists only in the old
// store is kept.
func TestRemovedServerComesBack(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("ALL", 3)
		r.Stream("ONLY", 1, onlyOn("!n1"))
		r.Publish("ALL.x", 3)
		r.Publish("ONLY.x", 3)
		gone := r.Info("ONLY").Cluster.Leader
		i := r.Server(gone)
		remove := func() {
			r.Until("the server is removed", func() bool {
				a := r.Ask(r.Sys, "SERVER.REMOVE", `{"peer":"`+gone+`"}`)
				return a.Success || a.Code() == 10044
			})
		}
		comesBack := func(kept int) {
			t.Helper()
			r.Start(i)
			r.Until("the server is a member and has all messages", func() bool {
				node, stream := r.Servers[i].Node(), r.Info("ALL")
				return node != nil && node.Healthy() == nil && len(stream.Cluster.Replicas) == 2 && node.Stream("APP", "ALL") != nil &&
					node.Stream("APP", "ALL").Store().Reader().State().Msgs == 3
			})
			files, err := r.Disk(i).List(storePath(r, i))
			old := slices.DeleteFunc(files, func(name string) bool { return !strings.HasPrefix(name, "weir.removed-") })
			if err != nil || len(old) != kept {
				t.Errorf("old stores: %v %v, want %d", old, err, kept)
			}
		}
		stopServer(r, gone)
		remove()
		comesBack(1)

		remove() // this time the server is running, and hands over its streams
		r.Until("it has nothing left", func() bool {
			return r.Servers[i].Node().Healthy() != nil && !r.Servers[i].Node().HasStreams()
		})
		stopServer(r, gone)
		comesBack(1)
	})
}

// storePath is the directory in which a server has its store.
func storePath(r *servertest.APICluster, server int) string {
	cfg, err := config.Parse(r.Configs[server], "test")
	if err != nil {
		r.T.Fatal(err)
	}
	return cfg.JetStream.StoreDir
}
