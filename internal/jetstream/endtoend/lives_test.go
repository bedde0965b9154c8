package endtoend

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

func keptInMemory(c *api.StreamConfig) { c.Storage = api.MemoryStorage }

func sourcing(origin string) func(*api.StreamConfig) {
	return func(c *api.StreamConfig) { c.Subjects, c.Sources = nil, []*api.StreamSource{{Name: origin}} }
}

func mirroring(origin string) func(*api.StreamConfig) {
	return func(c *api.StreamConfig) { c.Subjects, c.Mirror = nil, &api.StreamSource{Name: origin} }
}

// restartServers stops some servers, and starts them when all of them are down.
func restartServers(t *testing.T, r *servertest.APICluster, servers ...int) {
	for _, step := range []func(int){r.Stop, r.Start, r.Ready} {
		for _, i := range servers {
			step(i)
		}
	}
	r.ConnectAll(t)
}

// awaitStream waits until a replicated stream that has begun again takes messages.
func awaitStream(r *servertest.APICluster, name string) {
	r.Until(name+" takes messages", func() bool {
		return slices.ContainsFunc(r.Servers, func(s *server.Server) bool {
			st := s.Node().Stream(r.Account, name)
			return st != nil && st.TakesMessages() && st.Await(replica.Committed) == nil
		})
	})
	r.Settle(r.App)
}

// wantSourced waits until the stream ALL has copied the last message of O, and counts its messages.
func wantSourced(r *servertest.APICluster, want uint64) {
	r.T.Helper()
	r.Until("the source has reached the origin's end", func() bool { return r.Info("ALL").Sources[0].Sequence == r.Info("O").State.LastSeq })
	if got := r.Info("ALL").State.Msgs; got != want {
		r.T.Fatalf("the source has %d messages, want %d", got, want)
	}
}

// TestCopiesOfMemoryStream restarts the only server. The source gets every new message. The mirror
// reports that it cannot, and the origin keeps the messages.
func TestCopiesOfMemoryStream(t *testing.T) {
	basetest.Long(t)
	for _, retention := range []api.Retention{api.LimitsRetention, api.WorkQueueRetention, api.InterestRetention} {
		virtualtest.Case(t, string(retention), func(t *testing.T) {
			r := servertest.StartAPICluster(t, 1)
			for _, name := range []string{"O", "P"} {
				r.Stream(name, 1, keptInMemory, func(c *api.StreamConfig) { c.Retention = retention })
			}
			r.Stream("ALL", 1, sourcing("O"))
			r.Stream("M", 1, mirroring("P"))
			r.Until("the copies are connected", func() bool { return r.Info("ALL").Sources[0].Active >= 0 && r.Info("M").Mirror.Active >= 0 })
			r.Publish("P.old", 10)
			r.Publish("O.old", 10)
			wantSourced(r, 10)
			total := uint64(10)
			for _, count := range []int{13, 3} {
				restartServers(t, r, 0)
				r.Publish("P.new", count)
				r.Publish("O.new", count)
				total += uint64(count)
				wantSourced(r, total)
				r.Until("the mirror reports missing messages", func() bool { return strings.Contains(fmt.Sprint(r.Info("M").Mirror.Error), "lacks some") })
				if left := r.Info("P").State.Msgs; left != uint64(count) {
					t.Errorf("the mirror's origin has %d of its %d new messages", left, count)
				}
			}
		})
	}
}

// TestSourceOfMemoryMirror restarts a mirror in memory, which gets the same messages again or new
// ones, depending on its own origin. Its source copies each message once.
func TestSourceOfMemoryMirror(t *testing.T) {
	for _, storage := range []api.Storage{api.FileStorage, api.MemoryStorage} {
		virtualtest.Case(t, string(storage), func(t *testing.T) {
			r := servertest.StartAPICluster(t, 1)
			r.Stream("O", 1, func(c *api.StreamConfig) { c.Storage = storage })
			r.Stream("M", 1, keptInMemory, mirroring("O"))
			r.Stream("ALL", 1, sourcing("M"))
			r.Publish("O.old", 10)
			wantSourced(r, 10)
			restartServers(t, r, 0)
			r.Publish("O.new", 13)
			wantSourced(r, 23)
		})
	}
}

// TestRestoredSourceOfMemoryStream restores a stream whose source has begun again since the backup.
func TestRestoredSourceOfMemoryStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 1)
		r.Stream("O", 1, keptInMemory)
		r.Stream("ALL", 1, sourcing("O"))
		r.Publish("O.old", 10)
		wantSourced(r, 10)
		saved := backup(r, r.App, "ALL")
		r.Must(r.App, "STREAM.DELETE.ALL", nil)
		restartServers(t, r, 0)
		r.Publish("O.new", 13)
		if a := restore(r, r.App, saved); a.Error != nil {
			t.Fatal(a.Error)
		}
		wantSourced(r, 23)
	})
}

// TestNewLifeWithoutLoss restarts two of a memory stream's three servers. The third has all
// messages, so the copies continue as if nothing had happened.
func TestNewLifeWithoutLoss(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("O", 3, keptInMemory)
		r.Stream("ALL", 3, sourcing("O"))
		r.Stream("M", 3, mirroring("O"))
		r.Publish("O.old", 10)
		wantSourced(r, 10)
		restartServers(t, r, 1, 2)
		awaitStream(r, "O")
		r.Publish("O.new", 3)
		wantSourced(r, 13)
		servertest.UntilCopied(r.Ctx, t, r.JS, "M", 13)
		if err := r.Info("M").Mirror.Error; err != nil {
			t.Error(err)
		}
	})
}

// TestLeaderChangesInNewLife restarts both servers of a memory stream, whose Raft terms then begin
// again. The third server remembers higher terms, and its clients must still get their acks.
func TestLeaderChangesInNewLife(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		members := servertest.Members(r.Stream("O", 2, keptInMemory).Cluster)
		a, b := r.Server(members[0]), r.Server(members[1])
		js, err := jetstream.New(r.At(t, 3-a-b))
		if err != nil {
			t.Fatal(err)
		}
		changeLeader := func(times int) {
			for range times {
				r.Until("both replicas vote", func() bool { return r.Ask(r.App, "STREAM.LEADER.STEPDOWN.O", nil).Error == nil })
				awaitStream(r, "O")
				servertest.Publish(r.Ctx, t, js, "O.x")
			}
		}
		changeLeader(5)
		restartServers(t, r, a, b)
		awaitStream(r, "O")
		changeLeader(2)
	})
}

func TestConsumerWithCrossingFiltersReturnsWithItsMemoryStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 1)
		r.Stream("S", 1, func(c *api.StreamConfig) { c.Storage = api.MemoryStorage })
		r.Consumer("S", "c", durable("c", `"filter_subjects":["S.*.a","S.a.*"]`))
		r.Shutdown()
		r.StartAll()
		r.ConnectAll(t)
		awaitStream(r, "S")
		r.Must(r.App, "CONSUMER.INFO.S.c", nil)
	})
}
