package endtoend

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

func TestRequestWithoutANumberKeepsTheReplicas(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		has := func(want int) func(jetstream.Stream, error) {
			return func(s jetstream.Stream, err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
				if got := s.CachedInfo().Config.Replicas; got != want {
					t.Errorf("the stream has %d replicas, want %d", got, want)
				}
			}
		}
		type config = jetstream.StreamConfig
		has(3)(r.JS.CreateStream(r.Ctx, config{Name: "S", Replicas: 3}))
		has(3)(r.JS.CreateStream(r.Ctx, config{Name: "S"}))
		has(3)(r.JS.CreateOrUpdateStream(r.Ctx, config{Name: "S", Description: "updated"}))
		has(1)(r.JS.UpdateStream(r.Ctx, config{Name: "S", Replicas: 1}))
	})
}
