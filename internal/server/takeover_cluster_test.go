package server_test

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/takeover"
)

// succeedCluster starts servers with the stores KIND-n1 and so on, under the given names.
func succeedCluster(t *testing.T, kind, cluster string, names ...string) []*successor {
	t.Helper()
	all := prepareCluster(t, kind, cluster, names...)
	for _, s := range all {
		s.startWith(s.config)
	}
	return all
}

// prepareCluster unpacks and configures the servers like succeedCluster, but does not start them.
func prepareCluster(t *testing.T, kind, cluster string, names ...string) (all []*successor) {
	t.Helper()
	routes := virtualtest.FreeAddresses(t, len(names))
	for i, name := range names {
		s := &successor{t: t, dir: t.TempDir()}
		s.unpack(fmt.Sprint(kind, "-n", i+1))
		s.config = fmt.Sprintf(`server_name: %s, jetstream { store_dir: %q }, cluster { name: %s, listen: %q, routes: [ "nats://%s" ] }`,
			name, s.dir, cluster, routes[i], strings.Join(routes, `", "nats://`))
		all = append(all, s)
	}
	return all
}

// untilAny waits until one of the servers, the leader, logs a line.
func untilAny(t *testing.T, all []*successor, line string) {
	t.Helper()
	basetest.Until(t, line, func() bool {
		return slices.ContainsFunc(all, func(s *successor) bool { return s.log.Has(line) })
	})
}

func goOnWithoutN3(t *testing.T, all []*successor) {
	t.Helper()
	untilAny(t, all, "1 of the 3 servers of the old cluster are missing (ids "+base.ShortName("n3")+")")
	if err := takeover.Without(vfs.Default, filepath.Join(all[0].dir, "weir"), "n3"); err != nil {
		t.Fatal(err)
	}
	for _, s := range all {
		s.until("INF JetStream has taken over all streams of nats-server")
	}
}

// TestTakeoverOfCluster first starts the server that stopped first. That server lacks messages, and
// has a stream and a consumer that were deleted later.
func TestTakeoverOfCluster(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		all := succeedCluster(t, "cluster", "trial", "n1", "n2", "n3")
		for _, s := range all {
			s.until("INF JetStream has taken over all streams of nats-server")
		}
		s := all[0]
		if got := s.names(); got != "MEMORY ONE THREE" {
			t.Errorf("streams %s", got)
		}
		st, err := s.js.Stream(t.Context(), "THREE")
		if err != nil {
			t.Fatal(err)
		}
		info := st.CachedInfo()
		if info.State.Msgs != 60 || info.State.LastSeq != 60 || info.Config.Description != "changed" || len(info.Cluster.Replicas) != 2 || info.State.Consumers != 1 {
			t.Errorf("%+v", info)
		}
		c, err := st.Consumer(t.Context(), "worker")
		if err != nil {
			t.Fatal(err)
		}
		if at := c.CachedInfo(); at.Delivered.Stream != 26 {
			t.Errorf("the consumer is at %+v", at.Delivered)
		}
	})
}

// TestTakeoverWithoutServer checks that two of three servers wait until an operator tells them to
// continue without the third server.
func TestTakeoverWithoutServer(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		all := succeedCluster(t, "cluster", "trial", "n1", "n2")
		goOnWithoutN3(t, all)
		st, err := all[0].js.Stream(t.Context(), "THREE")
		if err != nil {
			t.Fatal(err)
		}
		if info := st.CachedInfo(); info.State.Msgs != 60 {
			t.Errorf("%+v", info.State)
		}
	})
}

// TestTakeoverOfRenamedServer renames one server and the cluster. The renamed server's data is used
// once the operator tells the cluster to continue without the old server name.
func TestTakeoverOfRenamedServer(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		all := succeedCluster(t, "cluster", "other", "n1", "n2", "renamed")
		goOnWithoutN3(t, all)
		if got := all[0].names(); got != "MEMORY ONE THREE" {
			t.Errorf("streams %s", got)
		}
		st, err := all[0].js.Stream(t.Context(), "THREE")
		if err != nil {
			t.Fatal(err)
		}
		if info := st.CachedInfo(); info.State.Msgs != 60 || len(info.Cluster.Replicas) != 2 {
			t.Errorf("%+v", info)
		}
	})
}

// TestTakeoverOfKilledCluster uses stores whose servers were all killed right after they
// acknowledged a message, which is therefore only in their Raft logs.
func TestTakeoverOfKilledCluster(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		all := succeedCluster(t, "cluster-killed", "trial", "n1", "n2", "n3")
		untilAny(t, all, "the last messages of stream $G > THREE are only in its logs. Start nats-server once more on all servers, and stop it with SIGTERM when the stream has a leader")
	})
}
