package endtoend

import (
	"fmt"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// Messages that a client has received are counted in the next consumer list, and in the next /jsz
// of the server that runs the consumer. Autoscalers read both.
func TestListsHaveWhatClientsReceived(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("LISTED", 3)
		const n = 20
		r.Publish("LISTED.a", n)
		for i := range 3 { // on different servers
			name := fmt.Sprint("c", i)
			sub, err := r.App.SubscribeSync(name)
			if err != nil {
				t.Fatal(err)
			}
			r.Consumer("LISTED", name, fmt.Sprintf(`"durable_name":%q,"deliver_subject":%[1]q,"ack_policy":"none"`, name))
			for range n {
				if _, err := sub.NextMsg(basetest.Patience); err != nil {
					t.Fatal(err)
				}
			}
			var list api.ConsumerListResponse
			r.Must(r.App, "CONSUMER.LIST.LISTED", nil).Into(t, &list)
			if len(list.Consumers) != i+1 {
				t.Fatalf("%d consumers are listed", len(list.Consumers))
			}
			for _, c := range list.Consumers {
				if c.Delivered.Stream != n || c.NumPending != 0 {
					t.Errorf("%s has received %d messages, and %d are pending", c.Name, c.Delivered.Stream, c.NumPending)
				}
			}
		}
	})
}

// A server that returns finds in its old state that it runs a consumer, and that no work is left.
// An autoscaler that read this in /jsz or /metrics would end all workers.
func TestReturningServerShowsNoOldLag(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("WORK", 3)
		var runsOn string
		for i := 0; runsOn == "" || runsOn == r.App.ConnectedServerName(); i++ {
			if i == 50 {
				t.Fatal("all consumers run on the server of the client")
			}
			name := fmt.Sprint("c", i)
			runsOn = r.Consumer("WORK", name, fmt.Sprintf(`"durable_name":%q,"ack_policy":"explicit"`, name)).Cluster.Leader
		}
		time.Sleep(time.Minute) // for a checkpoint
		away := r.Server(runsOn)
		r.Kill(away)
		time.Sleep(time.Minute) // the outage
		const n = 20
		r.Publish("WORK.a", n)

		for i := range r.Servers {
			virtualtest.Network(t).SetDelay(r.Host(i).Name(), r.Host(away).Name(), 50*time.Millisecond)
		}
		r.Start(away)
		var behind, current bool
		for range 200 {
			time.Sleep(25 * time.Millisecond) // two looks per network delay
			for _, m := range servertest.Scrape(t, r.Servers[away], "")["jetstream_consumer_num_pending"].GetMetric() {
				if pending := m.GetGauge().GetValue(); pending != n {
					t.Fatalf("the metrics of %s have %v of %d messages pending", runsOn, pending, n)
				}
			}
			d := servertest.AccountDetail(t, r.Servers[away], monitor.JszOptions{Account: "APP", Streams: true, Consumer: true})
			for _, s := range d.Streams {
				for _, c := range s.Consumer {
					behind, current = behind || s.State.Msgs < n, s.State.Msgs == n
					if c.Cluster.Leader == runsOn && c.NumPending != n {
						t.Fatalf("%s says that it runs %s, with %d of %d messages pending", runsOn, c.Name, c.NumPending, n)
					}
				}
			}
		}
		if !behind || !current {
			t.Errorf("the server was seen behind: %v, and has caught up: %v", behind, current)
		}
	})
}
