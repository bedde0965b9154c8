package endtoend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

var ackingAll = jetstream.ConsumerConfig{AckPolicy: jetstream.AckAllPolicy, AckWait: 30 * time.Second}

func ackingAllPushed() jetstream.ConsumerConfig {
	cfg := ackingAll
	cfg.DeliverSubject = "pushed"
	return cfg
}

// TestAckAllAfterRestartOfWorker checks that the next worker first gets the messages that a worker
// had in its buffer when it ended, on any server and also after a move of the consumer.
func TestAckAllAfterRestartOfWorker(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t, retaining(api.InterestRetention))
		for _, cfg := range []jetstream.ConsumerConfig{ackingAll, ackingAllPushed()} {
			for i := range 4 {
				server, moves := i%2, i >= 2
				virtualtest.Step(t, fmt.Sprint(cfg.DeliverSubject, " server ", server, " moves ", moves), func() {
					q.recreate(cfg, "")
					q.moveTo(0)
					q.add("a*4")
					first := q.worker("first", server).consume()
					q.ack(first.await(4, moment)[1])
					if moves {
						q.moveTo(2)
					}
					time.Sleep(moment)
					first.Close()
					time.Sleep(moment)
					q.add("a")
					second := q.worker("second", server).consume()
					q.ack(q.expect(second.await(4, time.Second), "a3#2 a4#2 a5")[2])
					q.counts(0, 0, 0)
					second.Close()
				})
			}
		}
	})
}

// TestAckAllBeforeEndIsKnown checks that an ack covers no message of another worker. That worker
// may have lost its machine, which no server knows yet. Each Fetch has a new inbox.
func TestAckAllBeforeEndIsKnown(t *testing.T) {
	for _, u := range []upheaval{{"none", func(*jobQueue) {}}, plannedMove, killedRunner} {
		virtualtest.Case(t, u.name, func(t *testing.T) {
			q := startJobs(t, retaining(api.InterestRetention))
			q.create(ackingAll, "")
			q.add("a*8")
			q.ack(q.worker("silent", 0).take("a1 a2 a3 a4")[1])
			time.Sleep(time.Second)
			u.happen(q)
			second := q.worker("second", 2)
			q.expect(second.fetch(2, time.Second), "a5 a6")
			q.ack(second.take("a7 a8")[1])
			q.counts(0, 2, 0)
			q.ack(q.expect(bySequence(second.fetch(2, time.Minute)), "a3#2 a4#2")[1])
			q.counts(0, 0, 0)
		})
	}
}

// TestAckAllAcrossMove checks that an ack covers what its worker got from the previous runner.
func TestAckAllAcrossMove(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		for _, cfg := range []jetstream.ConsumerConfig{ackingAll, ackingAllPushed()} {
			q.recreate(cfg, "")
			w := q.worker("w", 0).consume()
			for range 3 {
				q.add("a")
				time.Sleep(moment)
				plannedMove.happen(q)
			}
			q.add("a")
			q.ack(q.expect(w.await(5, time.Second), "a1 a2 a3 a4")[3])
			q.counts(0, 0, 0)
			w.Close()
		}
	})
}

// TestAckAllAfterQuickRestartOfSubscriber checks that no message is lost if the deliver subject
// never is without a subscriber.
func TestAckAllAfterQuickRestartOfSubscriber(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		for server := range 2 {
			q.recreate(ackingAllPushed(), "")
			q.moveTo(0)
			q.add("a*2")
			first := q.worker("first", server).consume()
			q.expect(first.await(2, moment), "a1 a2")
			second := q.worker("second", 2)
			sub, err := second.SubscribeSync("pushed")
			q.must(err)
			q.must(second.Flush())
			first.Close()
			time.Sleep(moment)
			q.add("a")
			m, err := sub.NextMsg(time.Second)
			q.must(err)
			q.must(m.AckSync())
			for _, want := range []uint64{1, 2} {
				m, err = sub.NextMsg(time.Second)
				q.must(err)
				if meta, _ := m.Metadata(); meta.Sequence.Stream != want {
					t.Fatalf("received message %d, want %d", meta.Sequence.Stream, want)
				}
			}
			second.Close()
		}
	})
}

// TestAckAllInDeliverGroup checks that a member's ack does not cover the messages of another member
// on its server.
func TestAckAllInDeliverGroup(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q, cfg := startJobs(t), ackingAllPushed()
		cfg.DeliverGroup = "g"
		q.create(cfg, "")
		first, second := q.worker("first", 0).consume(), q.worker("second", 0).consume()
		time.Sleep(moment)
		q.add("a*60")
		held, own := first.await(60, moment), second.await(60, moment)
		q.ack(own[len(own)-1])
		q.counts(0, len(held), 0)
		first.Close()
		again := second.await(len(held), time.Second)
		if len(again) != len(held) {
			t.Fatalf("received %v of %v", again, held)
		}
		q.ack(again[len(again)-1])
		q.counts(0, 0, 0)
	})
}

// TestAckAllOfFarWorkers checks for each of farWorkers that an ack covers its earlier calls of
// Fetch, and not those of a program that has ended.
func TestAckAllOfFarWorkers(t *testing.T) {
	for _, far := range farWorkers {
		virtualtest.Case(t, far.name, func(t *testing.T) {
			q, connect := far.start(t)
			q.create(ackingAll, "")
			q.add("a*6")
			first := connect()
			// The clients of one process have similar inboxes, so this one is that of another
			// program.
			inbox, err := first.SubscribeSync("_INBOX.aaaaaaaaaaaabbbbbbbbbb")
			q.must(err)
			q.must(first.PublishRequest(strings.TrimSuffix(first.js.Options().APIPrefix, ".")+".CONSUMER.MSG.NEXT.JOBS.pool", inbox.Subject, []byte("2")))
			time.Sleep(moment)
			q.counts(4, 2, 0)
			second := connect()
			second.take("a3 a4")
			q.ack(second.take("a5 a6")[1])
			first.Close()
			q.counts(0, 2, 0)
			q.expect(bySequence(second.fetch(2, time.Minute)), "a1#2 a2#2")
		})
	}
}

// TestAckAllCoversEarlierBatches checks that no batch of a connection comes again, whatever its
// pull looks like, and wherever the acks fall.
func TestAckAllCoversEarlierBatches(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.create(ackingAll, "")
		q.add("a*60")
		w := q.worker("w", 0)
		n := 0
		for range 6 {
			batch, err := w.pulls.Fetch(10, jetstream.FetchMaxWait(10*time.Second))
			q.must(err)
			for m := range batch.Messages() {
				n++
				if n%15 == 0 {
					q.ack(received(m))
				}
			}
		}
		q.counts(0, 0, 0)
	})
}

// The header that asks for a receipt must not make a delivery too large for a link.
func TestLargestMessageReachesAFarDeliverGroup(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q, connect := farWorkers[1].start(t)
		cfg := ackingAllPushed()
		cfg.DeliverGroup = "g"
		q.create(cfg, "")
		w := connect().consume()
		time.Sleep(moment)
		q.add("a")
		first := w.await(1, moment)
		_, err := q.JS.Publish(q.Ctx, first[0].Subject(), make([]byte, q.App.MaxPayload()))
		q.must(err)
		if got := w.await(1, moment); len(got) != 1 {
			t.Errorf("received %v", got)
		}
	})
}

// TestAckAllInFarDeliverGroup checks that a member's ack does not cover the messages of a member
// that has ended, also where the consumer cannot tell them apart.
func TestAckAllInFarDeliverGroup(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q, connect := farWorkers[1].start(t)
		cfg := ackingAllPushed()
		cfg.DeliverGroup = "g"
		q.create(cfg, "")
		first, second := connect().consume(), connect().consume()
		time.Sleep(moment)
		q.add("a*60")
		held := first.await(60, moment)
		first.Close()
		q.ack(second.await(60, moment)...)
		again := second.await(len(held), time.Minute)
		if len(again) != len(held) {
			t.Fatalf("received %v of %v", again, held)
		}
		q.ack(again...)
		q.counts(0, 0, 0)
	})
}
