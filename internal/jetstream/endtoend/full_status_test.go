package endtoend

import (
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/server/servertest"
)

// problemsOfKind returns the problems of one kind in the status of the cluster.
func problemsOfKind(r *servertest.APICluster, server int, kind problems.Kind) []problems.Problem {
	groups := r.Servers[server].Monitor().Statusz(monitor.ProblemzOptions{}).Groups
	if i := slices.IndexFunc(groups, func(g problems.Group) bool { return g.Kind == kind }); i >= 0 {
		return groups[i].Problems
	}
	return nil
}

// TestStatusWithFullDisks fills the disk of a stream's first replica. That replica stops and knows
// no leader, but the stream has one. When a second replica stops, the status names the cause.
func TestStatusWithFullDisks(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("S", 3)
		r.Publish("S.x", 1)
		var order []int
		for _, replica := range r.Servers[0].Node().AssignmentOf("APP", "S").Replicas {
			order = append(order, r.Server(r.Servers[0].Node().NodeName(replica.Node)))
		}
		listed := func() map[monitor.StreamHealth]int {
			all := map[monitor.StreamHealth]int{}
			for _, s := range r.Servers {
				z, err := s.Monitor().Streamz(monitor.StreamzOptions{})
				if err != nil {
					t.Fatal(err)
				}
				for _, st := range z.Streams {
					all[st.Health]++
				}
			}
			return all
		}
		r.Disk(order[0]).TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 1 << 10, TotalBytes: 1 << 40})
		r.Until("the replica stops", func() bool { return problemsOfKind(r, 0, problems.ReplicaFailed) != nil })
		for range 20 {
			time.Sleep(time.Second)
			if got := problemsOfKind(r, 0, problems.StreamLeaderless); got != nil {
				t.Fatalf("the status says %+v", got)
			}
		}
		r.Publish("S.x", 1)
		if got := listed(); !maps.Equal(got, map[monitor.StreamHealth]int{monitor.StreamDegraded: 1}) {
			t.Errorf("the stream is listed as %v", got)
		}

		for _, i := range order[1:] {
			r.Disk(i).TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 1 << 10, TotalBytes: 1 << 40})
			r.Until("the disk is full", r.Servers[i].Node().IsDiskFull)
			r.Servers[i].Node().Stream("APP", "S").Group().Fail(syscall.ENOSPC)
			var got []problems.Problem
			r.Until("the stream has no leader", func() bool {
				got = problemsOfKind(r, 0, problems.StreamLeaderless)
				return got != nil && maps.Equal(listed(), map[monitor.StreamHealth]int{monitor.StreamLeaderless: 1})
			})
			if strings.Contains(got[0].Action, "Start") || !strings.Contains(got[0].Detail, "the disk is nearly full") {
				t.Errorf("all servers run, and the status says %+v", got)
			}
		}
	})
}
