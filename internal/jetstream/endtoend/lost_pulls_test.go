package endtoend

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// TestFarWorkersLoseTheirPulls kills the consumer's server. Each of farWorkers learns once how many
// messages and bytes it will not get.
func TestFarWorkersLoseTheirPulls(t *testing.T) {
	for _, far := range farWorkers {
		virtualtest.Case(t, far.name, func(t *testing.T) {
			q, connect := far.start(t)
			q.create(jetstream.ConsumerConfig{}, "")
			q.moveTo(2)
			q.add("a")
			w := connect()
			sub, err := w.SubscribeSync(w.NewInbox())
			q.must(err)
			prefix := strings.TrimSuffix(cmp.Or(w.js.Options().APIPrefix, jetstream.DefaultAPIPrefix), ".")
			for range 2 {
				q.must(w.PublishRequest(prefix+".CONSUMER.MSG.NEXT.JOBS.pool", sub.Subject, []byte(`{"batch":5,"max_bytes":1000,"expires":30000000000}`)))
			}
			job, err := sub.NextMsg(time.Second)
			q.must(err)
			time.Sleep(moment)
			q.Kill(2)
			status, err := sub.NextMsg(time.Second)
			q.must(err)
			h := status.Header
			if h.Get("Status") != "408" || h.Get("Nats-Pending-Messages") != "9" || h.Get("Nats-Pending-Bytes") != fmt.Sprint(2000-job.Size()) {
				t.Errorf("after a message of %d bytes: %v", job.Size(), h)
			}
			if m, err := sub.NextMsg(time.Second); err == nil {
				t.Errorf("a second status: %v", m.Header)
			}
		})
	}
}

// The older API of the Go client would ignore the status, and wait for its own time limit.
func TestOlderFetchOutlivesItsConsumersServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "")
		q.moveTo(2)
		js, err := q.worker("w", 0).JetStream()
		q.must(err)
		sub, err := js.PullSubscribe("", "pool", nats.Bind("JOBS", "pool"))
		q.must(err)
		fetched := make(chan error, 1)
		go func() {
			_, err := sub.Fetch(1, nats.MaxWait(time.Minute))
			fetched <- err
		}()
		time.Sleep(moment)
		q.Kill(2)
		q.recovered()
		q.add("a")
		q.must(<-fetched)
	})
}

// max_ack_pending keeps the fetch open until the consumer's server is lost.
func TestLostFetchNoWaitFails(t *testing.T) {
	for _, far := range farWorkers {
		virtualtest.Case(t, far.name, func(t *testing.T) {
			q, connect := far.start(t)
			q.create(jetstream.ConsumerConfig{MaxAckPending: 1}, "")
			q.moveTo(2)
			q.add("a b c")
			batch, err := connect().pulls.FetchNoWait(3)
			q.must(err)
			<-batch.Messages()
			q.Kill(2)
			<-batch.Messages()
			if !errors.Is(batch.Error(), jetstream.ErrConsumerLeadershipChanged) {
				t.Errorf("after one of three jobs, the fetch ends with the error %v", batch.Error())
			}
		})
	}
}

// The client and its consumer are on the last server of three, and jobs wait.
func TestPullWithNoWaitFailsWithoutAMajority(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "")
		q.moveTo(0)
		q.add("a b")
		q.Kill(1)
		q.Kill(2)
		time.Sleep(5 * time.Second)
		for lang, want := range map[string]string{"rust": "409", "": "409", "python3": "408"} {
			w := q.connectLibrary(lang, 0, 0)
			const pull = `{"batch":1,"no_wait":true,"expires":2000000000}`
			_, err := fmt.Fprintf(w, "PUB $JS.API.CONSUMER.MSG.NEXT.JOBS.pool _INBOX.0 %d\r\n%s\r\n", len(pull), pull)
			q.must(err)
			w.expectWithin(3*time.Second, want)
			q.must(w.Close())
		}
	})
}

// The Elixir client names no language, does not ask for "no responders", and takes any status for
// the end of a bucket. It gets none for the lost pull, nor for one that finds no server.
func TestLostPageOfAnUnknownClientGetsNoStatus(t *testing.T) {
	for name, end := range serverEnds {
		virtualtest.Case(t, name, func(t *testing.T) {
			q := startJobs(t, func(c *api.StreamConfig) { c.Replicas = 1 })
			q.create(jetstream.ConsumerConfig{MaxAckPending: 1}, "")
			q.add("a b")
			host := q.runner()
			w := q.connectLibrary("", 0, (host+1)%3)
			defer w.Close()
			page := func() {
				const pull = `{"batch":10,"no_wait":true}`
				_, err := fmt.Fprintf(w, "PUB $JS.API.CONSUMER.MSG.NEXT.JOBS.pool _INBOX.0 %d\r\n%s\r\n", len(pull), pull)
				q.must(err)
			}
			page()
			w.expectWithin(time.Second, "JOBS.a")
			end(q.Cluster, host)
			w.expectWithin(time.Second, "")
			page()
			w.expectWithin(10*time.Second, "")
		})
	}
}

// Elixir's pager has no timeout. It gets the rest of its page when the consumer continues.
func TestLostPageOfAnUnknownClientIsRepeated(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{MaxAckPending: 1, AckWait: 5 * time.Second}, "")
		q.moveTo(2)
		q.add("a b")
		w := q.connectLibrary("", 0, 0)
		defer w.Close()
		const pull = `{"batch":2,"no_wait":true}`
		_, err := fmt.Fprintf(w, "PUB $JS.API.CONSUMER.MSG.NEXT.JOBS.pool _INBOX.0 %d\r\n%s\r\n", len(pull), pull)
		q.must(err)
		w.expectWithin(time.Second, "JOBS.a")
		q.Kill(2)
		w.expectWithin(15*time.Second, "JOBS.a")
	})
}

// A worker polls by ordinary requests while its stream has no majority. A job that was under way
// is stored after the outage, and no poll from the outage may take it.
func TestPollsDoNotOutlastAnOutage(t *testing.T) {
	for _, lang := range []string{"go", ""} {
		virtualtest.Case(t, "language "+lang, func(t *testing.T) {
			q := startJobs(t)
			q.create(jetstream.ConsumerConfig{}, "")
			q.moveTo(0)
			w := q.connectLibrary(lang, 0, 0)
			defer w.Close()
			_, err := fmt.Fprint(w, "SUB _INBOX.requests.* 2\r\n")
			q.must(err)
			q.Kill(1)
			q.Kill(2)
			q.must(q.App.Publish("JOBS.a", nil))
			time.Sleep(10 * time.Second)
			for i := range 3 {
				const poll = `{"batch":1,"no_wait":true}`
				_, err := fmt.Fprintf(w, "PUB $JS.API.CONSUMER.MSG.NEXT.JOBS.pool _INBOX.requests.%d %d\r\n%s\r\n", i, len(poll), poll)
				q.must(err)
				w.expectWithin(5*time.Second, map[string]string{"go": "409"}[lang])
			}
			q.Start(1)
			q.Start(2)
			q.recovered()
			q.add("b")
			w.expectWithin(5*time.Second, "")
			if delivered := q.info().Delivered.Consumer; delivered != 0 {
				t.Errorf("%d jobs went to polls that were given up", delivered)
			}
		})
	}
}

// Elixir's pager has a subscription of its own, and no timeout. The client's server may be one that
// repeats no pull, so the pull itself has to outlast the outage.
func TestPageOutlastsAnOutage(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(jetstream.ConsumerConfig{}, "")
		q.moveTo(0)
		q.add("a")
		w := q.connectLibrary("rust", 0, 0) // the server would pass a 409 on to this library
		defer w.Close()
		q.Kill(1)
		q.Kill(2)
		time.Sleep(5 * time.Second)
		const pull = `{"batch":1,"no_wait":true}`
		_, err := fmt.Fprintf(w, "PUB $JS.API.CONSUMER.MSG.NEXT.JOBS.pool _INBOX.0 %d\r\n%s\r\n", len(pull), pull)
		q.must(err)
		w.expectWithin(5*time.Second, "")
		q.Start(1)
		q.Start(2)
		w.expectWithin(15*time.Second, "JOBS.a")
	})
}

// TestEndlessPullsEnd kills the consumer's server, long after a worker without any timer has asked
// for a job.
func TestEndlessPullsEnd(t *testing.T) {
	const pull = "$JS.API.CONSUMER.MSG.NEXT.JOBS.pool"
	for body, idle := range map[string]time.Duration{"+NXT": time.Second, `{"batch":1}`: 6 * time.Minute} {
		virtualtest.Case(t, body, func(t *testing.T) {
			q := startJobs(t)
			q.create(jetstream.ConsumerConfig{}, "")
			q.moveTo(2)
			q.add("a")
			sub := servertest.Subscribe(t, q.App, q.App.NewInbox(), "")
			q.must(q.App.PublishRequest(pull, sub.Subject, nil))
			job, err := sub.NextMsg(time.Second)
			q.must(err)
			next := pull
			if body == "+NXT" {
				next = job.Reply
			}
			q.must(q.App.PublishRequest(next, sub.Subject, []byte(body)))
			time.Sleep(idle)
			q.worker("other", 0).fetch(1, time.Second) // makes the server look through its pulls
			q.Kill(2)
			q.expectEnd(sub)
		})
	}
}

// expectEnd expects exactly one status that ends a pull.
func (q *jobQueue) expectEnd(sub *nats.Subscription) {
	q.t.Helper()
	if m, err := sub.NextMsg(time.Second); err != nil || m.Header.Get("Status") != "408" {
		q.t.Fatalf("the pull gets %v, %v", m, err)
	}
	if m, err := sub.NextMsg(time.Second); err == nil {
		q.t.Errorf("a second status: %v", m.Header)
	}
}

// TestHubsPullOnAnEdgeClusterEnds has a link from each server of the edge to the worker's hub.
func TestHubsPullOnAnEdgeClusterEnds(t *testing.T) {
	for end, replicas := range map[string]int{"kill": 3, "stop": 1} {
		virtualtest.Case(t, end, func(t *testing.T) {
			address := virtualtest.FreeAddresses(t, 1)[0]
			hub := servertest.Start(t, fmt.Sprintf("server_name: hub, leafnodes { listen: %q }", address))
			q := startJobs(t, func(c *api.StreamConfig) { c.Replicas = replicas })
			q.create(jetstream.ConsumerConfig{}, "")
			for i := range 3 {
				q.Stop(i)
				q.Configs[i] = strings.Replace(q.Configs[i], "store_dir", "domain: far, store_dir", 1) +
					fmt.Sprintf("\nleafnodes { remotes: [{url: 'nats-leaf://%s', account: %s}] }", address, q.Account)
			}
			q.StartAll()
			time.Sleep(time.Minute)
			worker := servertest.Connect(t, hub, "")
			sub := servertest.Subscribe(t, worker, worker.NewInbox(), "")
			q.must(worker.PublishRequest("$JS.far.API.CONSUMER.MSG.NEXT.JOBS.pool", sub.Subject, []byte(`{"batch":1,"expires":100000000000}`)))
			time.Sleep(time.Second)
			serverEnds[end](q.Cluster, q.runner())
			q.expectEnd(sub)
		})
	}
}

// TestPlainConsumerRepeatsNoDelivery has the settings of an ordered consumer but mem_storage. Its
// client would not drop a repetition.
func TestPlainConsumerRepeatsNoDelivery(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.add("a")
		q.Consumer("JOBS", "pool", `"deliver_subject":"_INBOX.x","ack_policy":"none","max_deliver":1,"flow_control":true,
			"idle_heartbeat":30000000000,"inactive_threshold":60000000000`)
		for _, want := range []int{1, 0} {
			reader := q.At(t, 1)
			sub := servertest.Subscribe(t, reader, "_INBOX.x", "")
			time.Sleep(time.Second)
			if n, _, _ := sub.Pending(); n != want {
				t.Fatalf("%d deliveries, want %d", n, want)
			}
			reader.Close()
		}
	})
}

// TestOrderedConsumerRepeatsItsLastDelivery loses the last chunks of an object with the reader's
// connection. The reader notices that only at a message.
func TestOrderedConsumerRepeatsItsLastDelivery(t *testing.T) {
	for name, end := range serverEnds {
		for _, server := range []int{1, 2} {
			virtualtest.Case(t, fmt.Sprint(name, " ", server), func(t *testing.T) {
				q := startJobs(t)
				q.add("a*3")
				q.Consumer("JOBS", "pool", `"deliver_subject":"_INBOX.0","ack_policy":"none","max_deliver":1,"flow_control":true,
					"mem_storage":true,"idle_heartbeat":30000000000,"inactive_threshold":60000000000`)
				q.moveTo(2)
				reader := q.At(t, server)
				first := servertest.Subscribe(t, reader, "_INBOX.0", "")
				time.Sleep(time.Second)
				if n, _, _ := first.Pending(); n != 3 {
					t.Fatalf("%d deliveries of 3 messages", n)
				}
				end(q.Cluster, server)
				reader.Close()
				java := q.connectLibrary("java", 0, 0)
				q.must(java.SetReadDeadline(time.Now().Add(10 * time.Second)))
				got, _ := io.ReadAll(java) // until the deadline
				if _, m, _ := strings.Cut(string(got), "MSG "); !strings.HasPrefix(m, "JOBS.a 1 $JS.ACK.JOBS.pool.1.3.3.") {
					t.Errorf("the reader gets %q", got)
				}
			})
		}
	}
}
