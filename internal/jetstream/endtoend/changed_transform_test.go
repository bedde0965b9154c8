package endtoend

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// Messages are on their way while an update takes away their subject and its transform.
func TestUpdateStoresNothingUntransformed(t *testing.T) {
	for name, next := range map[string]*api.SubjectTransform{"replaced": {Source: "new.>", Destination: "stored.>"}, "removed": nil} {
		virtualtest.Case(t, name, func(t *testing.T) {
			r := servertest.StartAPICluster(t, 3)
			r.Stream("S", 3, func(c *api.StreamConfig) {
				c.Subjects, c.AllowAtomic = []string{"old.>", "both"}, true
				c.SubjectTransform = &api.SubjectTransform{Source: "old.>", Destination: "stored.>"}
			})
			inBatch := func(subject string, header nats.Header) []byte {
				header.Set("Nats-Batch-Id", "b")
				answer, err := r.App.RequestMsg(&nats.Msg{Subject: subject, Header: header}, servertest.RequestTime)
				if err != nil {
					t.Fatal(err)
				}
				return answer.Data
			}
			inBatch("old.batch", nats.Header{"Nats-Batch-Sequence": {"1"}})
			publisher, updated, stopped := r.At(t, 1), make(chan struct{}), make(chan struct{})
			go func() {
				defer close(stopped)
				for range 2000 {
					select {
					case <-updated:
						return
					case <-time.After(100 * time.Microsecond):
						_ = publisher.Publish("old.single", nil) // the stream's subjects are checked below
					}
				}
			}()
			r.Update("S", func(c *api.StreamConfig) { c.Subjects, c.SubjectTransform = []string{"new.>", "both"}, next })
			close(updated)
			<-stopped
			answer := inBatch("both", nats.Header{"Nats-Batch-Sequence": {"2"}, "Nats-Batch-Commit": {"1"}})
			r.Publish("new.x", 1)
			r.Publish("both", 1)

			st, err := r.JS.Stream(r.Ctx, "S")
			if err != nil {
				t.Fatal(err)
			}
			info, err := st.Info(r.Ctx, jetstream.WithSubjectFilter("old.>"))
			if err != nil {
				t.Fatal(err)
			}
			if len(info.State.Subjects) > 0 {
				t.Errorf("the stream has %v, and the batch got %s", info.State.Subjects, answer)
			}
		})
	}
}
