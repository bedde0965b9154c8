package endtoend

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

func TestEachOriginHasItsOwnIDs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		sell := func(subject string) {
			if _, err := r.JS.Publish(r.Ctx, subject, nil, jetstream.WithMsgID("1")); err != nil {
				t.Fatal(err)
			}
		}
		for _, shop := range []string{"BERLIN", "PARIS"} {
			r.Stream(shop, 1)
			sell(shop + ".sales")
			sell(shop + ".sales")
		}
		shops := []*jetstream.StreamSource{{Name: "BERLIN"}, {Name: "PARIS"}}
		for _, cfg := range []jetstream.StreamConfig{
			{Name: "EUROPE", Sources: shops},
			{Name: "WORLD", Sources: []*jetstream.StreamSource{{Name: "EUROPE"}}},
			{Name: "WITH_OWN", Sources: shops, Subjects: []string{"own"}},
			{Name: "SHARED", Sources: shops, Metadata: map[string]string{"weir.shared_ids": "true"}},
		} {
			cfg.Duplicates = 2 * time.Minute // as the nats command line sets it
			if _, err := r.JS.CreateStream(r.Ctx, cfg); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(10 * time.Second)
		sell("own")
		sell("own")
		for name, want := range map[string]uint64{"EUROPE": 2, "WORLD": 2, "WITH_OWN": 3, "SHARED": 1} {
			if got := r.Info(name).State.Msgs; got != want {
				t.Errorf("%s has %d messages, want %d", name, got, want)
			}
		}
		r.Refused(r.App, "STREAM.CREATE.WRONG", jetstream.StreamConfig{Name: "WRONG", Metadata: map[string]string{"weir.shared_ids": "yes"}}, 10052)
	})
}

func TestRestoredStreamTellsCopiedIDsFromItsOwn(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		isDuplicate := func(subject, id string) bool {
			ack, err := r.JS.Publish(r.Ctx, subject, nil, jetstream.WithMsgID(id))
			if err != nil {
				t.Fatal(err)
			}
			return ack.Duplicate
		}
		r.Stream("SHOP", 1)
		cfg := jetstream.StreamConfig{Name: "ALL", Subjects: []string{"own"}, Sources: []*jetstream.StreamSource{{Name: "SHOP"}}, Duplicates: time.Hour}
		if _, err := r.JS.CreateStream(r.Ctx, cfg); err != nil {
			t.Fatal(err)
		}
		isDuplicate("SHOP.sales", "copied")
		isDuplicate("own", "own")
		r.Until("the sale is copied", func() bool { return r.Info("ALL").State.Msgs == 2 })
		b := backup(r, r.App, "ALL")
		r.Must(r.App, "STREAM.DELETE.ALL", nil)
		if a := restore(r, r.App, b); a.Error != nil {
			t.Fatalf("restore: %s", a.Raw)
		}
		if copied, own := isDuplicate("own", "copied"), isDuplicate("own", "own"); copied || !own {
			t.Errorf("duplicates: the copied id %t, the own id %t", copied, own)
		}
	})
}

func TestEachRepublishingStreamHasItsOwnIDs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		create := func(name, to, shared string) {
			cfg := jetstream.StreamConfig{Name: name, Subjects: []string{name + ".>"}, Metadata: map[string]string{"weir.shared_ids": shared}}
			if to != "" {
				cfg.RePublish = &jetstream.RePublish{Source: name + ".>", Destination: to + ".>"}
			}
			if _, err := r.JS.CreateStream(r.Ctx, cfg); err != nil {
				t.Fatal(err)
			}
		}
		create("SHARED", "", "true")
		create("WORLD", "SHARED", "false")
		create("EUROPE", "WORLD", "false")
		create("BERLIN", "EUROPE", "false")
		create("PARIS", "EUROPE", "false")
		time.Sleep(time.Second)
		for _, name := range []string{"BERLIN", "PARIS", "PARIS", "EUROPE", "EUROPE"} {
			if _, err := r.JS.Publish(r.Ctx, name+".sales", nil, jetstream.WithMsgID("1")); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second)
		for name, want := range map[string]uint64{"EUROPE": 3, "WORLD": 3, "SHARED": 1} {
			if got := r.Info(name).State.Msgs; got != want {
				t.Errorf("%s has %d messages, want %d", name, got, want)
			}
		}
	})
}

func TestIDEndsACircleOfRepublishes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 1)
		for name, to := range map[string]string{"A": "B", "B": "A"} {
			r.Stream(name, 1, func(c *api.StreamConfig) { c.RePublish = &api.RePublish{Source: name + ".>", Destination: to + ".>"} })
		}
		if _, err := r.JS.Publish(r.Ctx, "A.x", nil, jetstream.WithMsgID("1")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if a, b := r.Info("A").State.Msgs, r.Info("B").State.Msgs; a != 1 || b != 1 {
			t.Errorf("the streams have %d and %d messages", a, b)
		}
	})
}
