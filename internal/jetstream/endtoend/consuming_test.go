package endtoend

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// An idle consumer with a wildcard, an empty pull, consumer info and monitoring each search the
// stream's subjects only once, even while other messages are published.
func TestWildcardsAreSearchedOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("KEYS", 3, func(c *api.StreamConfig) { c.Subjects = []string{"key.>"} })
		keys := 0
		publish := func(n int) {
			for range n - 1 {
				keys++
				failOn(t, r.App.Publish(fmt.Sprintf("key.%d.%d", keys, keys%100), nil))
			}
			r.Publish("key.last", 1)
		}
		publish(3000)
		_, err := r.App.SubscribeSync("pushed")
		failOn(t, err)
		r.Consumer("KEYS", "idle", durable("idle", `"filter_subject":"key.*.none","deliver_subject":"pushed","idle_heartbeat":100000000`))
		r.Consumer("KEYS", "empty", durable("empty", `"filter_subject":"key.*.nothing"`))
		r.Consumer("KEYS", "behind", durable("behind", `"filter_subject":"key.*.7"`))
		useAll := func() (searched uint64) {
			status, err := r.App.Request("$JS.API.CONSUMER.MSG.NEXT.KEYS.empty", []byte(`{"expires":300000000}`), time.Second)
			if err != nil || status.Header.Get("Status") != "408" {
				t.Fatalf("the empty pull gets %v: %v", status, err)
			}
			if got := r.ConsumerInfo("KEYS", "behind").NumPending; got != uint64(keys+93)/100 {
				t.Errorf("%d of %d keys are pending", got, keys)
			}
			r.Must(r.App, "CONSUMER.LIST.KEYS", nil)
			for _, s := range r.Servers {
				_, err := s.Monitor().Jsz(monitor.JszOptions{Accounts: true, Streams: true, Consumer: true})
				failOn(t, err)
				servertest.Scrape(t, s, "")
				searched += s.Node().Stream("APP", "KEYS").Store().Reader().Searched()
			}
			return searched
		}
		useAll()
		publish(1) // until now, consumers that have skipped to the end needed no search for their count
		first := useAll()
		publish(500)
		if again := useAll(); first == 0 || again != first {
			t.Errorf("the first searches cost %d, and later ones %d", first, again-first)
		}
	})
}

// ackSingly fetches n messages at a server that does not run their consumer, and acknowledges them
// in quick succession. The runner briefly delays replicating the last acks.
func ackSingly(t *testing.T, r *servertest.APICluster, stream string, n int) (runner int, nc *nats.Conn) {
	r.Publish(stream+".x", n)
	runner = r.Server(r.Consumer(stream, "c", durable("c", `"ack_wait":3600000000000`)).Cluster.Leader)
	nc = r.At(t, (runner+1)%len(r.Servers))
	sub, err := nc.SubscribeSync(nats.NewInbox())
	failOn(t, err)
	failOn(t, nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+stream+".c", sub.Subject, fmt.Append(nil, n)))
	for range n {
		m, err := sub.NextMsg(servertest.RequestTime)
		failOn(t, err)
		failOn(t, m.Ack())
		failOn(t, nc.Flush())
	}
	return runner, nc
}

func TestPlainAcksCountForDeleteAndReset(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("QUEUE", 3, func(c *api.StreamConfig) { c.Retention = api.WorkQueueRetention })
		_, nc := ackSingly(t, r, "QUEUE", 5)
		r.Must(nc, "CONSUMER.DELETE.QUEUE.c", nil)
		if left := r.Info("QUEUE").State.Msgs; left != 0 {
			t.Errorf("%d acknowledged messages stay in the work queue", left)
		}
		r.Stream("LOG", 3)
		_, nc = ackSingly(t, r, "LOG", 5)
		r.Must(nc, "CONSUMER.RESET.LOG.c", nil)
		if again := r.ConsumerInfo("LOG", "c").NumPending; again != 0 {
			t.Errorf("%d acknowledged messages come again after a reset", again)
		}
	})
}

// The client's server resends the acks that a killed runner had not replicated yet.
func TestPlainAcksOutliveTheRunner(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("LOG", 3)
		runner, nc := ackSingly(t, r, "LOG", 5)
		r.Kill(runner)
		r.App = nc
		r.Until("the next runner has all acks", func() bool {
			var info api.ConsumerInfo
			answer := r.Ask(nc, "CONSUMER.INFO.LOG.c", nil)
			if answer.Code() == 0 {
				answer.Into(t, &info)
			}
			return info.AckFloor.Stream == 5
		})
	})
}

func failOn(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A fast consumer with max_deliver reserves deliveries ahead. The reserved deliveries are released
// if its server stops cleanly, and count as deliveries if the server is killed.
func TestReservedDeliveriesOfLostServer(t *testing.T) {
	for _, killed := range []bool{false, true} {
		virtualtest.Run(t, func(t *testing.T) {
			r := servertest.StartAPICluster(t, 3)
			r.Stream("LOG", 3)
			r.Publish("LOG.x", 300)
			runner := r.Server(r.Consumer("LOG", "c", durable("c", `"max_deliver":2,"ack_wait":3600000000000`)).Cluster.Leader)
			r.App = r.At(t, (runner+1)%3)
			const taken = 80
			for range taken {
				_, err := r.App.Request("$JS.API.CONSUMER.MSG.NEXT.LOG.c", nil, servertest.RequestTime)
				failOn(t, err)
				time.Sleep(time.Millisecond)
			}
			if killed {
				r.Kill(runner)
			} else {
				r.Stop(runner)
			}
			r.Until("the consumer has moved", func() bool {
				var info api.ConsumerInfo
				if answer := r.Ask(r.App, "CONSUMER.INFO.LOG.c", nil); answer.Code() == 0 {
					answer.Into(t, &info)
				}
				return info.Cluster != nil && info.Cluster.Leader != "" && info.Cluster.Leader != fmt.Sprint("n", runner+1)
			})
			m, err := r.App.Request("$JS.API.CONSUMER.MSG.NEXT.LOG.c", nil, servertest.RequestTime)
			failOn(t, err)
			next, err := m.Metadata()
			failOn(t, err)
			if skipped := int(next.Sequence.Stream) - taken - 1; skipped < 0 || killed != (skipped > 0) {
				t.Errorf("killed: %t; after %d messages, the next runner sends message %d", killed, taken, next.Sequence.Stream)
			}
		})
	}
}
