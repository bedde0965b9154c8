package browser

import (
	"context"
	"fmt"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// TestSendADeadLetterBack finds the messages that a worker gave up, with their reasons. It discards
// the letters that have one of the reasons, and sends the others back.
func TestSendADeadLetterBack(t *testing.T) {
	c := startExample(t)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "LETTERS"}, 0)
	worker := makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{
		Durable: "invoices", AckPolicy: jetstream.AckExplicitPolicy, Metadata: map[string]string{"weir.dead_letter": "LETTERS.orders"},
	})
	for _, reason := range []string{"no customer Müller", "no customer Müller", "spam from 1", "spam from 2", "spam from 3"} {
		order, err := worker.Next(jetstream.FetchMaxWait(waitLimit))
		if err != nil {
			t.Fatal(err)
		}
		if err := order.TermWithReason(reason); err != nil {
			t.Fatal(err)
		}
	}
	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/letters", "Dead letters")
	p.wait("td", "invoices")
	p.wait("td[data-title=Letters]", "5")
	p.visit("#/", "Overview")
	p.wait(".letters", "5 dead letters of consumer invoices on ORDERS")
	p.wait(".menu a[href='#/letters'] b", "5")
	p.visit("#/letters", "Dead letters")
	p.wait("td", "invoices")
	p.do("open its letters", click("tbody a"))
	p.wait("td", "no customer Müller")
	p.shoot("letters")
	p.do("choose the commonest reason", click(".reasons button:nth-child(2)"))
	p.wait(".selection", "Select all 3")
	p.do("select its letters", click(".selection input"))
	p.wait(".selection", "3 of 3 selected")
	p.press("Discard")
	p.do("allow changes", click(".confirm button.main"))
	p.wait(".confirm", ": job 3, ")
	p.do("discard", click(".confirm button.danger"))
	p.wait("main", "Nothing matches the filters")
	p.do("show the others", click(".reasons button"))
	p.wait(".reasons button", "All reasons\n2")
	p.do("select one of them", click("tbody input"))
	p.wait(".selection", "1 of 2 selected")
	p.press("Send back")
	p.wait(".confirm", "go back to their stream")
	p.do("send back", click(".confirm button.main"))
	p.until("one letter is left", `document.querySelectorAll("tbody tr").length === 1`)
	p.press("Send all back")
	p.do("send all back", click(".confirm button.main"))
	p.wait(".outcome", "Sent back 1 dead letter.")
	orders, err := js.Stream(t.Context(), "ORDERS")
	if err != nil {
		t.Fatal(err)
	}
	if n := orders.CachedInfo().State.LastSeq; n != 22 {
		t.Errorf("the newest order is %d", n)
	}
}

// TestLetterArrivesOnAnEmptyPage gives a message up while the page says that there are no letters.
func TestLetterArrivesOnAnEmptyPage(t *testing.T) {
	c := startCluster(t, 1, accounts)
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "ORDERS"}, 1)
	makeStream(t, js, jetstream.StreamConfig{Name: "LETTERS"}, 0)
	worker := makeConsumer(t, js, "ORDERS", jetstream.ConsumerConfig{
		Durable: "invoices", Metadata: map[string]string{"weir.dead_letter": "LETTERS.orders"},
	})
	p := open(t, c.Nodes[0], 1200)
	p.login("app")
	p.visit("#/letters/APP/ORDERS/invoices", "invoices")
	p.wait("main", "There are none")
	p.until("wait for the end of the search", `!/Searching|Read newer/.test(document.body.innerText)`)
	take(t, worker, 1, func(m jetstream.Msg) error { return m.TermWithReason("spam") })
	p.wait("td", "spam")
}

func TestPagesOfAFailingQueue(t *testing.T) {
	c := startCluster(t, 1, accounts+"\nconsole { actions: true }")
	_, js := connect(t, c.Nodes[0], "app")
	makeStream(t, js, jetstream.StreamConfig{Name: "JOBS", AllowMsgSchedules: true}, 0)
	makeStream(t, js, jetstream.StreamConfig{Name: "LETTERS"}, 0)
	worker := makeConsumer(t, js, "JOBS", jetstream.ConsumerConfig{
		Durable: "mails", FilterSubject: "JOBS.*.mail", Metadata: map[string]string{"weir.dead_letter": "LETTERS.mails", "weir.retry_after": "1d"},
	})
	schedule := &nats.Msg{Subject: "JOBS.report", Header: nats.Header{"Nats-Schedule": {"@every 1h"}, "Nats-Schedule-Target": {"JOBS.t0.mail"}}}
	_, err := js.PublishMsg(t.Context(), schedule)
	for i := 0; i < 12 && err == nil; i++ {
		_, err = js.Publish(t.Context(), fmt.Sprintf("JOBS.t%d.mail", i%2), []byte("Dear customer"))
	}
	if err == nil {
		_, err = js.Publish(t.Context(), "JOBS.yearly", nil, jetstream.WithScheduleCron("0 0 3 29 2 *"),
			jetstream.WithScheduleTimeZone("Europe/Berlin"), jetstream.WithScheduleTarget("JOBS.t0.mail"))
	}
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), waitLimit)
	defer cancel()
	// Letters that wait together are stored in any order, and the pages below show their numbers.
	for seq := range uint64(4) {
		take(t, worker, 1, func(m jetstream.Msg) error { return m.TermWithReason("smtp is down for " + m.Subject()) })
		trial.Eventually(ctx, t, "store the dead letter", func(ctx context.Context) error {
			letters, err := js.Stream(ctx, "LETTERS")
			if err == nil {
				_, err = letters.GetMsg(ctx, seq+1)
			}
			return err
		})
	}
	take(t, worker, 4, func(m jetstream.Msg) error { return m.TermWithReason("no such font") })
	take(t, worker, 4, jetstream.Msg.Nak)
	for i, width := range []int64{1440, 390} {
		p := open(t, c.Nodes[0], width)
		p.login("app")
		p.visit("#/servers", "Servers")
		p.until("wait for the release", `/^\d+\.\d+\./.test(document.querySelector("td[data-title=Release]")?.innerText)`)
		p.shoot(fmt.Sprint("queue-servers-", width))
		p.visit("#/consumers", "Consumers")
		p.wait("td", "mails")
		p.shoot(fmt.Sprint("queue-consumers-", width))
		p.visit("#/streams/APP/JOBS?tab=schedules", "JOBS")
		p.wait("td", "@every 1h")
		p.wait("td[data-title='Next run']", " min")
		p.wait("td[data-title=Zone]", "Europe/Berlin")
		p.shoot(fmt.Sprint("queue-schedules-", width))
		p.visit("#/consumers/APP/JOBS/mails", "mails")
		p.wait("td", "retrying")
		p.shoot(fmt.Sprint("queue-consumer-", width))
		p.visit(fmt.Sprintf("#/letters/APP/JOBS/mails?reason=SMTP&hours=1&subject=JOBS.t%d.*", i), "mails")
		p.wait(".selection", "Select all 2")
		p.wait("tbody a", fmt.Sprint("Letter ", i+1))
		p.wait("td[data-title=Job]", fmt.Sprint(i+2)) // the schedule is the first message
		p.shoot(fmt.Sprint("queue-letters-", width))
		p.press("Send all back")
		p.do("allow changes", click(".confirm button.main"))
		p.wait(".confirm", "2 dead letters of the consumer mails, as chosen by the filters")
		p.do("send them back", click(".confirm button.main"))
		p.wait(".outcome", "Sent back 2 dead letters.")
	}
}

// TestLettersOfFortyQueues checks that the menu counts the letters of all queues.
func TestLettersOfFortyQueues(t *testing.T) {
	c := startCluster(t, 1, withManualsQueue)
	_, js := connect(t, c.Nodes[0], "app")
	for i := range 40 {
		workers := namedQueue(t, js, fmt.Sprint("q", i), 1)
		addJobs(t, js, fmt.Sprintf("queue.q%d.jobs.acme.send", i), 1)
		take(t, workers, 1, jetstream.Msg.Term)
	}
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	p.wait(".menu a[href='#/letters'] .tag", "40")
}
