package endtoend

import (
	"errors"
	"maps"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
	"weir/internal/state/groupstate"
)

func TestUpdateKeepsTheOptionsThatItLeavesOut(t *testing.T) {
	type labels = map[string]string
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("DEAD", 1)
		r.Stream("JOBS", 3, func(c *api.StreamConfig) {
			c.Metadata = labels{"weir.tenant_by": "subject:2", "weir.max_wait": "1h", "old": "x"}
		})
		r.Consumer("JOBS", "w", durable("w", `"metadata":{"weir.dead_letter":"DEAD.jobs","weir.order_by":"subject:2","weir.max_wait":"1h","old":"x"}`))
		for _, step := range []struct{ asked, stream, consumer labels }{{
			labels{"team": "risk"},
			labels{"team": "risk", "weir.tenant_by": "subject:2", "weir.max_wait": "1h"},
			labels{"team": "risk", "weir.dead_letter": "DEAD.jobs", "weir.order_by": "subject:2", "weir.max_wait": "1h"},
		}, {
			labels{"weir.max_wait": ""},
			labels{"weir.tenant_by": "subject:2", "weir.max_wait": ""},
			labels{"weir.dead_letter": "DEAD.jobs", "weir.order_by": "subject:2", "weir.max_wait": ""},
		}, {
			labels{"weir.tenant_by": "", "weir.dead_letter": ""}, nil, labels{"weir.order_by": "subject:2"},
		}, {
			labels{"weir.tenant_by": "", "weir.dead_letter": ""}, nil, labels{"weir.order_by": "subject:2"},
		}} {
			ofStream, ofConsumer := maps.Clone(step.asked), maps.Clone(step.asked)
			delete(ofStream, "weir.dead_letter")
			delete(ofConsumer, "weir.tenant_by")
			st, err := r.JS.UpdateStream(r.Ctx, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"JOBS.>"}, Replicas: 3, Metadata: ofStream})
			if err != nil {
				t.Fatal(err)
			}
			if got := api.ClientMetadata(st.CachedInfo().Config.Metadata); !maps.Equal(got, step.stream) {
				t.Errorf("after %v the stream has %v", ofStream, got)
			}
			c, err := st.CreateOrUpdateConsumer(r.Ctx, jetstream.ConsumerConfig{Durable: "w", Metadata: ofConsumer})
			if err != nil {
				t.Fatal(err)
			}
			got := api.ClientMetadata(c.CachedInfo().Config.Metadata)
			maps.DeleteFunc(got, func(key, _ string) bool { return strings.HasPrefix(key, "weir.status.") })
			if !maps.Equal(got, step.consumer) {
				t.Errorf("after %v the consumer has %v", ofConsumer, got)
			}
		}
	})
}

// A creation asks for exactly its options, so it does not match a consumer or stream that has more.
func TestCreationKeepsNoOptions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 1)
		r.Stream("JOBS", 1, func(c *api.StreamConfig) { c.Metadata = map[string]string{"weir.tenant_by": "subject:2"} })
		r.Consumer("JOBS", "w", durable("w", `"metadata":{"weir.rate":"5/s"}`))
		_, err := r.JS.CreateConsumer(r.Ctx, "JOBS", jetstream.ConsumerConfig{Durable: "w"})
		if !errors.Is(err, jetstream.ErrConsumerExists) {
			t.Errorf("a consumer without the option: %v", err)
		}
		_, err = r.JS.CreateStream(r.Ctx, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"JOBS.>"}})
		if !errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
			t.Errorf("a stream without the option: %v", err)
		}
	})
}

// nats-server stores any key as a label. An update that leaves it out must not put it into force.
func TestUpdateKeepsNoLabelAsAnOption(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 1)
		r.Stream("JOBS", 1)
		cfg := api.ConsumerConfig{Name: "w", Durable: "w", AckPolicy: api.AckExplicit, Metadata: map[string]string{"weir.rate": "1/h"}}
		if _, err := r.Servers[0].Node().Stream(r.Account, "JOBS").Propose(r.Ctx, &groupstate.ConsumerCreate{Config: cfg}); err != nil {
			t.Fatal(err)
		}
		c, err := r.JS.UpdateConsumer(r.Ctx, "JOBS", jetstream.ConsumerConfig{Durable: "w", Description: "new"})
		if err != nil {
			t.Fatal(err)
		}
		if rate := c.CachedInfo().Config.Metadata["weir.rate"]; rate != "" {
			t.Errorf("the consumer has the rate %s", rate)
		}
	})
}
