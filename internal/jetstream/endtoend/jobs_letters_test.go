package endtoend

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// startWithLetters starts a queue whose consumer stores its dead letters in the stream DEAD.
func startWithLetters(t *testing.T, retention api.Retention, cfg jetstream.ConsumerConfig, options string) *jobQueue {
	q := startJobs(t, retaining(retention))
	q.Stream("DEAD", 3)
	q.create(cfg, "dead_letter=DEAD.box "+options)
	return q
}

// stored checks how many messages a stream has after a moment.
func (q *jobQueue) stored(stream string, want uint64) {
	q.t.Helper()
	time.Sleep(4 * moment)
	if n := q.Info(stream).State.Msgs; n != want {
		q.t.Fatalf("%s has %d messages, want %d", stream, n, want)
	}
}

// attempts checks the attempts in the only dead letter, and returns their times.
func (q *jobQueue) attempts(want ...string) (times []time.Time) {
	q.t.Helper()
	q.stored("DEAD", 1)
	var got []string
	for _, text := range getMsg(q.Ctx, q.t, q.JS, "DEAD", int(q.Info("DEAD").State.LastSeq)).Header.Values("Weir-Dead-Attempt") {
		var a struct {
			Delivery      int
			Time          time.Time
			Client, Ended string
		}
		q.must(json.Unmarshal([]byte(text), &a))
		got, times = append(got, fmt.Sprint(a.Delivery, " ", a.Client, " ", a.Ended)), append(times, a.Time)
	}
	if !slices.Equal(got, want) {
		q.t.Fatalf("attempts %q, want %q", got, want)
	}
	return times
}

// sendBack returns all letters, and expects that so many are returned.
func (q *jobQueue) sendBack(toConsumer bool, want int) *api.StreamMsgReturnResponse {
	q.t.Helper()
	doc := new(api.StreamMsgReturnResponse)
	a := q.Must(q.App, "STREAM.MSG.RETURN.DEAD", api.StreamMsgReturnRequest{ToConsumer: toConsumer})
	a.Into(q.t, doc)
	if doc.Returned != want {
		q.t.Fatalf("answer %s, want %d letters returned", a.Raw, want)
	}
	return doc
}

// bystander creates another consumer of the stream, and a worker for it.
func (q *jobQueue) bystander(name, options string) *jobWorker {
	q.t.Helper()
	c, err := q.JS.CreateConsumer(q.Ctx, "JOBS", withOptions(jetstream.ConsumerConfig{Durable: name}, options))
	q.must(err)
	return &jobWorker{Conn: q.App, q: q, pulls: c}
}

// TestLetterListsAttempts lets a message fail six times, in every way, with a new runner in
// between. Its letter has the last five attempts.
func TestLetterListsAttempts(t *testing.T) {
	for _, u := range upheavals {
		virtualtest.Case(t, u.name, func(t *testing.T) {
			q := startWithLetters(t, api.WorkQueueRetention, jetstream.ConsumerConfig{AckWait: time.Second}, "ack_wait_after_disconnect=0s")
			q.add("a")
			var ended []time.Time
			q.nak(q.worker("first", 0).take("a1")...)
			ended = append(ended, q.nak(q.worker("", 1).take("a1#2")...))
			ended = append(ended, q.worker("slow", 2).take("a1#3")[0].at.Add(time.Second))
			time.Sleep(time.Second)
			dying := q.worker("dying", 1)
			dying.take("a1#4")
			dying.Close()
			ended = append(ended, time.Now())
			u.happen(q)
			const odd = "a \"b\"\r\nWeir-Dead-Reason: \\ \x1b[1m <é>"
			q.must(q.worker(odd, 2).take("a1#5")[0].NakWithDelay(time.Millisecond))
			ended = append(ended, time.Now())
			q.must(q.worker("last", 0).take("a1#6")[0].TermWithReason(`no "such" customer`))
			ended = append(ended, time.Now())
			times := q.attempts("2  nak", "3 slow ack_wait", "4 dying disconnect", "5 "+odd+" nak", `6 last terminated: no "such" customer`)
			for i, at := range times {
				if at.Sub(ended[i]).Abs() > moment {
					t.Errorf("attempt %d ended at %v, want %v", i+2, at, ended[i])
				}
			}
			q.stored("JOBS", 0)
		})
	}
}

// TestJobThatKillsWorkers checks that disconnects count for max_deliver, and that the last failure
// waits for no retry.
func TestJobThatKillsWorkers(t *testing.T) {
	for _, kind := range clientKinds {
		virtualtest.Case(t, string(kind), func(t *testing.T) {
			q := startWithLetters(t, api.WorkQueueRetention, kind.config(jetstream.ConsumerConfig{MaxDeliver: 3}),
				"ack_wait_after_disconnect=0s retry_after=0s,500ms,1h order_by=subject:2")
			q.add("a a")
			receive := func(w *jobWorker) []delivery {
				if kind == "fetch" {
					return w.fetch(1, time.Second)
				}
				return w.consume().await(1, time.Second)
			}
			for i, want := range []string{"a1", "a1#2", "a1#3"} {
				w := q.worker(fmt.Sprint("w", i), i)
				q.expect(receive(w), want)
				time.Sleep(moment) // until the consumer knows the name
				w.Close()
				time.Sleep(moment)
			}
			q.attempts("1 w0 disconnect", "2 w1 disconnect", "3 w2 disconnect")
			q.stored("JOBS", 1)
			q.expect(receive(q.worker("w", 0)), "a2")
		})
	}
}

// TestAttemptsWithoutJobOptions checks the attempts of a consumer that only has dead letters.
func TestAttemptsWithoutJobOptions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWithLetters(t, api.LimitsRetention, jetstream.ConsumerConfig{MaxDeliver: 3, AckWait: time.Second}, "")
		q.add("a", `Weir-Dead-Attempt={"delivery":9,"ended":"forged"}`)
		w := q.worker("w", 1).consume()
		q.nak(q.expect(w.await(2, 2*time.Second), "a1 a1#2")[1])
		q.expect(w.await(2, 1100*time.Millisecond), "a1#3")
		q.attempts("1 w ack_wait", "2 w nak", "3 w ack_wait")
		q.sendBack(true, 1)
		q.must(q.expect(w.await(1, moment), "a2")[0].Term())
		q.attempts("1 w terminated")
	})
}

// TestLetterReturnsToOneConsumer checks that no other consumer, mirror or source gets a letter that
// is returned to its consumer, and that a header counts the returns.
func TestLetterReturnsToOneConsumer(t *testing.T) {
	for _, retention := range []api.Retention{api.LimitsRetention, api.InterestRetention} {
		virtualtest.Case(t, string(retention), func(t *testing.T) {
			q := startWithLetters(t, retention, jetstream.ConsumerConfig{}, "")
			others := []*jobWorker{q.bystander("plain", ""), q.bystander("ordered", "order_by=subject:2"), q.bystander("fair", "fair_by=subject:2")}
			q.Stream("MIRROR", 1, func(c *api.StreamConfig) { c.Subjects, c.Mirror = nil, &api.StreamSource{Name: "JOBS"} })
			q.Stream("SOURCE", 1, func(c *api.StreamConfig) { c.Subjects, c.Sources = nil, []*api.StreamSource{{Name: "JOBS"}} })
			q.stored("SOURCE", 0)
			q.add("a", "Kind=x")
			w := q.worker("w", 1)
			held := w.take("a1")[0]
			for i, toConsumer := range []bool{true, true, false} {
				q.must(held.Term())
				q.stored("DEAD", 1)
				q.sendBack(toConsumer, 1)
				held = w.takeAll(fmt.Sprint("a", i+2))[0]
				want := nats.Header{"Kind": {"x"}, "Weir-Returns": {fmt.Sprint(i + 1)}}
				if toConsumer {
					want.Set("Weir-Returned-To", "pool")
				}
				if fmt.Sprint(held.Headers()) != fmt.Sprint(want) {
					t.Errorf("headers %v, want %v", held.Headers(), want)
				}
			}
			for _, other := range others {
				q.ack(other.take("a1")...)
				q.ack(other.takeAll("a4")...)
			}
			q.stored("MIRROR", 2)
			q.stored("SOURCE", 2)
			if retention == api.InterestRetention {
				q.stored("JOBS", 1)
				q.ack(held)
				q.stored("JOBS", 0)
			}
		})
	}
}

// TestReturnedLetterLeavesInterestStream checks that consumers without clients neither count a
// letter that is returned to another consumer, nor keep it in the stream.
func TestReturnedLetterLeavesInterestStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWithLetters(t, api.InterestRetention, jetstream.ConsumerConfig{}, "fair_by=subject:2")
		others := []*jobWorker{q.bystander("plain", ""), q.bystander("ordered", "order_by=subject:2"), q.bystander("fair", "fair_by=subject:2")}
		q.add("a")
		for _, other := range others {
			q.ack(other.take("a1")...)
		}
		w := q.worker("w", 1)
		q.must(w.take("a1")[0].Term())
		q.stored("JOBS", 0)
		q.sendBack(true, 1)
		q.stored("JOBS", 1)
		for _, name := range []string{"plain", "ordered", "fair"} {
			if i := q.ConsumerInfo("JOBS", name); i.NumPending != 0 || i.NumAckPending != 0 {
				t.Errorf("%s has %d unprocessed and %d ack pending", name, i.NumPending, i.NumAckPending)
			}
		}
		q.ack(w.take("a2")...)
		q.stored("JOBS", 0)
	})
}

// TestLetterReturnsToWorkQueue returns a small and a large letter. Both are still there after a
// restart, and leave the queue with their acks.
func TestLetterReturnsToWorkQueue(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWithLetters(t, api.WorkQueueRetention, jetstream.ConsumerConfig{}, "retry_after=1s")
		bodies := []string{"small", strings.Repeat("0123456789", 20_000)}
		for _, body := range bodies {
			_, err := q.JS.Publish(q.Ctx, "JOBS.a", []byte(body))
			q.must(err)
			q.must(q.worker("w", 1).fetch(1, time.Second)[0].Term())
		}
		q.stored("DEAD", 2)
		q.sendBack(true, 2)
		restartOfAll.happen(q)
		q.stored("DEAD", 0)
		for i, d := range q.worker("w", 2).takeAll("a3 a4") {
			if string(d.Data()) != bodies[i] || fmt.Sprint(d.Headers()) != "map[Weir-Returns:[1]]" {
				t.Errorf("%v has %d bytes and the headers %v", d, len(d.Data()), d.Headers())
			}
			q.ack(d)
			q.stored("JOBS", uint64(1-i))
		}
	})
}

// TestLetterWithoutItsConsumer checks that a letter stays while its consumer would not get it.
func TestLetterWithoutItsConsumer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWithLetters(t, api.LimitsRetention, jetstream.ConsumerConfig{}, "")
		q.add("a")
		q.must(q.worker("w", 1).take("a1")[0].Term())
		q.stored("DEAD", 1)
		refused := func(code int) {
			t.Helper()
			q.Refused(q.App, "STREAM.MSG.RETURN.DEAD", api.StreamMsgReturnRequest{Seq: 1, ToConsumer: true}, code)
			if failed := q.sendBack(true, 0).Failed; len(failed) != 1 || int(failed[0].Error.ErrCode) != code {
				t.Errorf("failed %+v, want code %d", failed, code)
			}
			q.stored("DEAD", 1)
			q.stored("JOBS", 1)
		}
		q.cfg.FilterSubject = "JOBS.b"
		q.change("")
		refused(60010)
		q.Must(q.App, "CONSUMER.DELETE.JOBS.pool", nil)
		refused(10014)
		q.sendBack(false, 1)
	})
}

// TestPublishersCannotHideMessages publishes messages with the header Weir-Returned-To in each way.
// Every consumer gets them, without the header.
func TestPublishersCannotHideMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const forged = "Weir-Returned-To=another"
		q := startJobs(t, allowBatches)
		q.create(jetstream.ConsumerConfig{}, "")
		q.add("plain", forged)
		q.add("twice", forged, forged)
		w := q.worker("w", 1)
		got := w.take("plain1 twice2")
		q.add("similar", "X-"+forged, "Note=Weir-Returned-To: another", "weir-returned-to=another")
		q.add("acking", forged, "Weir-Ack="+got[0].Reply())
		if ack := batchAck(q.APICluster, batchMsg("JOBS.atomic", "one", 1, "1", forged)); ack.Error != nil {
			t.Fatal(ack.Error)
		}
		fastBatchOf(q.APICluster, "two", 100, "ok").pub("JOBS.fast", 1, 2, forged)
		got = append(got, w.takeAll("similar3 acking4 atomic5 fast6")...)
		for _, d := range got {
			if d.Headers().Get("Weir-Returned-To") != "" {
				t.Errorf("%v has the headers %v", d, d.Headers())
			}
		}
	})
}

// TestOthersPassLetterBy puts a letter that is returned to one consumer between two messages.
// Consumers of every kind get only these two, and still wait for the ack of the first.
func TestOthersPassLetterBy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWithLetters(t, api.LimitsRetention, jetstream.ConsumerConfig{}, "")
		q.Update("JOBS", func(c *api.StreamConfig) { c.RePublish = &api.RePublish{Source: "JOBS.>", Destination: "copy.>"} })
		copies := servertest.Subscribe(t, q.App, "copy.>", "")
		q.Settle(q.App)
		q.add("a", "Nats-Msg-Id=1")
		q.must(q.worker("w", 1).take("a1")[0].Term())
		q.stored("DEAD", 1)
		q.sendBack(true, 1)
		q.add("b")
		q.stored("JOBS", 3)
		if n, _, _ := copies.Pending(); n != 2 {
			t.Errorf("%d messages were republished, want 2", n)
		}
		restoredBackup.happen(q)
		q.worker("w", 2).takeAll("a2 b3")
		for name, cfg := range map[string]jetstream.ConsumerConfig{
			"explicit": {}, "all": {AckPolicy: jetstream.AckAllPolicy}, "none": {AckPolicy: jetstream.AckNonePolicy},
			"limited": {MaxDeliver: 2}, "headers": {HeadersOnly: true},
		} {
			cfg.Durable = name
			c, err := q.JS.CreateConsumer(q.Ctx, "JOBS", cfg)
			q.must(err)
			(&jobWorker{q: q, pulls: c}).takeAll("a1 b3")
			i, want := q.ConsumerInfo("JOBS", name), 2
			if cfg.AckPolicy == jetstream.AckNonePolicy {
				want = 0
			}
			if i.NumAckPending != want || i.NumPending != 0 || i.Delivered.Consumer != 2 {
				t.Errorf("%s: %d ack pending, %d unprocessed, delivered %+v", name, i.NumAckPending, i.NumPending, i.Delivered)
			}
		}
		ordered, err := q.JS.OrderedConsumer(q.Ctx, "JOBS", jetstream.OrderedConsumerConfig{})
		q.must(err)
		(&jobWorker{q: q, pulls: ordered}).takeAll("a1 b3")
	})
}
