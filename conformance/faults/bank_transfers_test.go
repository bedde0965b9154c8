package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/nemesis"
	"weir/conformance/internal/trial"
)

const (
	bankPayments = 1000
	bankAccounts = 6
)

// TestBankUnderFaults moves money between accounts while nodes are killed, stopped and paused, and
// workers forget their messages. Clerks take payments from one stream to the next. Tellers book
// each in a ledger, as an atomic batch of a debit and a credit. Each step acknowledges the message
// that it took (Weir-Ack), and both consumers deliver in order by payer. A reader of the ledger
// must meanwhile find a sum of zero after each batch, each payment once, and the payments of each
// payer in order.
func TestBankUnderFaults(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), nemesis.SettleTime+3*time.Minute)
	defer cancel()
	c := trial.StartCluster(ctx, t, 3, "")
	nc, js := trial.Connect(t, c.URLs())
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "PAYMENTS", Retention: jetstream.WorkQueuePolicy}, {Name: "APPROVED", Retention: jetstream.WorkQueuePolicy}, {Name: "LEDGER", AllowAtomicPublish: true},
	} {
		cfg.Subjects, cfg.Replicas = []string{cfg.Name + ".*"}, 3
		if _, err := js.CreateStream(ctx, cfg); err != nil {
			t.Fatal(err)
		}
	}
	for i := range bankPayments {
		payment := fmt.Append(nil, i, i%bankAccounts, (i+1+i/bankAccounts%(bankAccounts-1))%bankAccounts, 1+i%7)
		if _, err := js.PublishAsync(fmt.Sprint("PAYMENTS.", i%bankAccounts), payment); err != nil {
			t.Fatal(err)
		}
	}
	<-js.PublishAsyncComplete()
	var staff sync.WaitGroup
	working, goHome := context.WithCancel(ctx)
	defer staff.Wait()
	defer goHome()
	for stream, step := range map[string]func(context.Context, *nats.Conn, jetstream.Msg){"PAYMENTS": approve, "APPROVED": book} {
		byPayer := jetstream.ConsumerConfig{Durable: "staff", AckWait: 2 * time.Second, Metadata: map[string]string{"weir.order_by": "subject:2"}}
		if _, err := js.CreateConsumer(ctx, stream, byPayer); err != nil {
			t.Fatal(err)
		}
		for i := range 4 {
			own, js := trial.ConnectQuick(t, c.URLs())
			staff.Go(func() { workInBank(working, js, stream, i, func(m jetstream.Msg) { step(working, own, m) }) })
		}
	}
	entries, audited := readLedger(ctx, t, js), make(chan error, 1)
	staff.Go(func() { audited <- audit(working, entries) })

	faults := nemesis.New(t, c, streamStepDowns(nc, "PAYMENTS", "APPROVED", "LEDGER"))
	faults.Run(ctx, 15*time.Second)
	faults.Heal(ctx)
	if err := <-audited; err != nil {
		t.Error(err)
	}
	for _, stream := range []string{"PAYMENTS", "APPROVED"} {
		trial.Eventually(ctx, t, stream+" is empty", func(ctx context.Context) error {
			s, err := js.Stream(ctx, stream)
			if err == nil && s.CachedInfo().State.Msgs > 0 {
				err = fmt.Errorf("%d messages are left", s.CachedInfo().State.Msgs)
			}
			return err
		})
	}
}

// workInBank does a step with each message of a consumer. Now and then it forgets one.
func workInBank(ctx context.Context, js jetstream.JetStream, stream string, worker int, step func(jetstream.Msg)) {
	rnd := rand.New(rand.NewPCG(uint64(worker), 2))
	for ; ctx.Err() == nil; trial.Pause(ctx) {
		c, err := js.Consumer(ctx, stream, "staff")
		for err == nil && ctx.Err() == nil {
			var m jetstream.Msg
			if m, err = c.Next(jetstream.FetchMaxWait(time.Second)); err == nil && rnd.IntN(100) > 0 {
				step(m)
			}
		}
	}
}

// shortly publishes a message and waits briefly for the answer, which it ignores. If the publish
// fails, the payment is redelivered.
func shortly(ctx context.Context, nc *nats.Conn, m *nats.Msg) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	_, _ = nc.RequestMsgWithContext(ctx, m)
}

func approve(ctx context.Context, nc *nats.Conn, payment jetstream.Msg) {
	approved := nats.NewMsg("APPROVED" + payment.Subject()[len("PAYMENTS"):])
	approved.Data = payment.Data()
	approved.Header.Set("Weir-Ack", payment.Reply())
	shortly(ctx, nc, approved)
}

func book(ctx context.Context, nc *nats.Conn, payment jetstream.Msg) {
	var number, payer, payee, amount int
	if _, err := fmt.Sscan(string(payment.Data()), &number, &payer, &payee, &amount); err != nil {
		return // it is never booked, which the audit finds
	}
	batch := nats.NewInbox()[len("_INBOX."):]
	entry := func(sequence, account, amount int) *nats.Msg {
		m := nats.NewMsg(fmt.Sprint("LEDGER.", account))
		m.Data = fmt.Append(nil, number, payer, amount)
		m.Header.Set("Nats-Batch-Id", batch)
		m.Header.Set("Nats-Batch-Sequence", strconv.Itoa(sequence))
		return m
	}
	debit, credit := entry(1, payer, -amount), entry(2, payee, amount)
	credit.Header.Set("Nats-Batch-Commit", "1")
	credit.Header.Set("Weir-Ack", payment.Reply())
	if nc.PublishMsg(debit) == nil {
		shortly(ctx, nc, credit)
	}
}

// readLedger begins to read the ledger. The client does not repeat this step, so it must come
// before the faults.
func readLedger(ctx context.Context, t *testing.T, js jetstream.JetStream) jetstream.MessagesContext {
	t.Helper()
	ledger, err := js.OrderedConsumer(ctx, "LEDGER", jetstream.OrderedConsumerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	entries, err := ledger.Messages()
	if err != nil {
		t.Fatal(err)
	}
	return entries
}

// audit reads the ledger while it is written, until all payments are in it.
func audit(ctx context.Context, entries jetstream.MessagesContext) error {
	defer entries.Stop()
	sum, next := 0, [bankAccounts]int{}
	for i := range next {
		next[i] = i
	}
	for n := 0; n < 2*bankPayments; {
		m, err := entries.Next(jetstream.NextContext(ctx))
		if ctx.Err() != nil {
			return fmt.Errorf("after %d entries: %w", n, ctx.Err())
		}
		if err != nil {
			continue // the consumer is created again
		}
		var number, payer, amount int
		if _, err := fmt.Sscan(string(m.Data()), &number, &payer, &amount); err != nil {
			return err
		}
		sum += amount
		n++
		if n%2 == 1 {
			if number != next[payer] {
				return fmt.Errorf("entry %d is of payment %d, and %d is the next of payer %d", n, number, next[payer], payer)
			}
			next[payer] += bankAccounts
		} else if sum != 0 {
			return fmt.Errorf("the sum behind entry %d is %d", n, sum)
		}
	}
	return nil
}
