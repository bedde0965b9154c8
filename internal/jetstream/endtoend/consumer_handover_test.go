package endtoend

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// TestLeadershipChange hands off a consumer. Acked messages are not redelivered, and unacked
// messages are redelivered with a higher delivery count.
func TestLeadershipChange(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("HANDOVER", 3)
		r.Consumer("HANDOVER", "c", durable("c", `"ack_wait":3600000000000`))
		r.Publish("HANDOVER.x", 2)
		inbox := nats.NewInbox()
		sub, err := r.App.SubscribeSync(inbox)
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Unsubscribe()
		r.Settle(r.App)
		if err := r.App.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.HANDOVER.c", inbox, []byte(`{"batch":1000,"expires":80000000000}`)); err != nil {
			t.Fatal(err)
		}
		first, err := sub.NextMsg(basetest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		second, err := sub.NextMsg(basetest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		if err := first.AckSync(nats.AckWait(basetest.Patience)); err != nil {
			t.Fatal(err)
		}
		r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.HANDOVER.c", nil)
		if err := second.Nak(); err != nil {
			t.Fatal(err)
		}
		// The pull continues where the consumer runs next, and its client notices nothing.
		for _, seq := range []uint64{2, 3} {
			if seq == 3 {
				r.Publish("HANDOVER.x", 1)
			}
			m, err := sub.NextMsg(basetest.Patience)
			if err != nil || m.Header.Get("Status") != "" {
				t.Fatalf("message %d: %v, %v", seq, m, err)
			}
			meta, err := m.Metadata()
			if err != nil || meta.Sequence.Stream != seq || seq == 2 && meta.NumDelivered < 2 {
				t.Errorf("message %d: %+v, %v", seq, meta, err)
			}
			if err := m.AckSync(nats.AckWait(basetest.Patience)); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// TestPinIsKept hands off a consumer with a pinned client. The client keeps its pin, other clients
// wait, every server reports the pinned client, and the pin is announced only once.
func TestPinIsKept(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("STICKY", 3)
		r.Consumer("STICKY", "c", durable("c", `"priority_policy":"pinned_client","priority_groups":["g"],"priority_timeout":60000000000`))
		r.Publish("STICKY.x", 4)
		pinned, unpinned := r.Listen(r.App, "CONSUMER.PINNED.STICKY.c"), r.Listen(r.App, "CONSUMER.UNPINNED.STICKY.c")
		var ask func(request string) *nats.Msg
		ask = func(request string) *nats.Msg {
			t.Helper()
			inbox := nats.NewInbox()
			sub, err := r.App.SubscribeSync(inbox)
			if err != nil {
				t.Fatal(err)
			}
			defer sub.Unsubscribe()
			r.Settle(r.App)
			sent := time.Now()
			if err := r.App.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.STICKY.c", inbox, []byte(request)); err != nil {
				t.Fatal(err)
			}
			m, err := sub.NextMsg(time.Minute)
			if err != nil {
				t.Fatal(err)
			}
			if m.Header.Get("Status") == "408" && time.Since(sent) < 100*time.Millisecond { // it reached the previous runner
				return ask(request)
			}
			return m
		}
		id := ask(`{"group":"g","batch":1,"expires":30000000000}`).Header.Get("Nats-Pin-Id")
		doc := r.Next(pinned)
		if id == "" || doc["pinned_id"] != id {
			t.Fatalf("pin %q, advisory %v", id, doc)
		}
		for _, preferred := range []string{"n1", "n2", "n3"} {
			if r.ConsumerInfo("STICKY", "c").Cluster.Leader == preferred {
				continue
			}
			r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.STICKY.c", `{"placement":{"preferred":"`+preferred+`"}}`)
			if m := ask(`{"group":"g","batch":1,"expires":500000000}`); m.Header.Get("Status") != "408" {
				t.Fatalf("another client got %v", m.Header)
			}
			if m := ask(`{"group":"g","id":"` + id + `","batch":1,"expires":30000000000}`); m.Header.Get("Nats-Pin-Id") != id {
				t.Fatalf("the pinned client got %v", m.Header)
			}
			state := r.ConsumerInfo("STICKY", "c").PriorityGroups
			if len(state) != 1 || state[0].PinnedClientID != id || state[0].PinnedTS.IsZero() {
				t.Errorf("groups %+v", state)
			}
		}
		r.Must(r.App, "CONSUMER.UNPIN.STICKY.c", `{"group":"g"}`)
		if doc := r.Next(unpinned); doc["reason"] != "admin" {
			t.Errorf("%v", doc)
		}
		r.Silent(r.App, pinned)
		r.Silent(r.App, unpinned)
	})
}
