package sim

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"strconv"
	"strings"
	"sync"
	"time"

	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/msg"
)

// bank moves money between accounts. Clerks take payments from one stream to the next, tellers book
// each in the ledger, as an atomic batch with the new balances of both accounts. Each step
// acknowledges the message that it took (Weir-Ack). In the ledger, the balances must add up to zero
// after each batch, and each payment must be booked once.
type bank struct {
	world *world

	mu     sync.Mutex
	stored []bool             // by payment number: its publisher has received an ack
	todo   map[string][]order // by stream name: the payments that were taken from it
}

// order is a payment as it was delivered to a clerk or teller.
type order struct {
	text  string // number, payer, payee and amount
	reply string
}

const bankAccounts = 4

func newBank(w *world) side { return &bank{world: w, todo: map[string][]order{}} }

func (b *bank) streams() []api.StreamConfig {
	replicas := min(b.world.options.Nodes, 3)
	payments, approved := plainStream("PAYMENTS", "payments.>", replicas), plainStream("APPROVED", "approved.>", replicas)
	ledger := plainStream("LEDGER", "ledger.>", replicas)
	payments.Retention, approved.Retention, ledger.AllowAtomic = api.WorkQueueRetention, api.WorkQueueRetention, true
	return []api.StreamConfig{payments, approved, ledger}
}

func (b *bank) consumers() (list []api.ConsumerCreateRequest) {
	for _, stream := range []string{"PAYMENTS", "APPROVED"} {
		list = append(list, api.ConsumerCreateRequest{Stream: stream, Config: api.ConsumerConfig{
			Name: "staff", Durable: "staff", AckPolicy: api.AckExplicit, AckWait: 2 * time.Second,
			DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant,
		}})
	}
	return list
}

func (b *bank) step(n *node) {
	switch p := b.world.rand.IntN(100); {
	case p < 20:
		b.mu.Lock()
		b.stored = append(b.stored, false)
		number := len(b.stored) - 1
		b.mu.Unlock()
		b.pay(n, number)
	case p < 50:
		b.take(n, 1+b.world.rand.IntN(4))
	default:
		b.work(n)
	}
}

// pay publishes a payment. Its payer, payee and amount are derived from its number.
func (b *bank) pay(n *node, number int) {
	payer := number % bankAccounts
	text := fmt.Sprint(number, payer, (payer+1+number/bankAccounts%(bankAccounts-1))%bankAccounts, 1+number%7)
	n.say("payments.x", fmt.Sprintf("_INBOX.%s.bank.paid.%d", n.name, number), wire.HeaderBlock("Nats-Msg-Id", strconv.Itoa(number)), []byte(text))
}

func (b *bank) take(n *node, batch int) {
	for _, stream := range []string{"PAYMENTS", "APPROVED"} {
		n.say(apiPrefix+"CONSUMER.MSG.NEXT."+stream+".staff", fmt.Sprintf("_INBOX.%s.bank.%s", n.name, stream), nil,
			fmt.Appendf(nil, `{"batch":%d,"expires":%d}`, batch, 500*time.Millisecond))
	}
}

// work processes one payment of each stream. A payment that the worker forgets is redelivered.
func (b *bank) work(n *node) {
	next := func(stream string) (o order, ok bool) {
		b.mu.Lock()
		defer b.mu.Unlock()
		if len(b.todo[stream]) == 0 {
			return o, false
		}
		o, b.todo[stream] = b.todo[stream][0], b.todo[stream][1:]
		return o, !b.world.chance(10)
	}
	if o, ok := next("PAYMENTS"); ok {
		n.say("approved.x", "", wire.HeaderBlock("Weir-Ack", o.reply), []byte(o.text))
	}
	if o, ok := next("APPROVED"); ok {
		b.book(n, o)
	}
}

// book publishes the new balances of both accounts, if n has a replica of the ledger. If that
// replica is behind, the ledger refuses the batch.
func (b *bank) book(n *node, o order) {
	s := n.life.streamNamed("LEDGER")
	var number, payer, payee, amount int
	if _, err := fmt.Sscan(o.text, &number, &payer, &payee, &amount); err != nil {
		b.world.fail("payment %q: %v", o.text, err)
	}
	if s == nil {
		return
	}
	for i, account := range []int{payer, payee} {
		change := []int{-amount, amount}[i]
		seq, balance, ok := b.balance(s, account)
		if !ok {
			return
		}
		header := []string{
			"Nats-Batch-Id", fmt.Sprintf("%d-%d", number, now().UnixNano()), "Nats-Batch-Sequence", strconv.Itoa(i + 1),
			"Nats-Expected-Last-Subject-Sequence", strconv.FormatUint(seq, 10),
		}
		if i == 1 {
			header = append(header, "Nats-Batch-Commit", "1", "Weir-Ack", o.reply)
		}
		n.say(fmt.Sprint("ledger.", account), "", wire.HeaderBlock(header...), fmt.Append(nil, number, " ", balance+change))
	}
}

// balance reads the last balance of an account, and its sequence.
func (b *bank) balance(s *replica.Stream, account int) (seq uint64, balance int, ok bool) {
	r := s.Store().Reader()
	seq, found, err := r.LastMatching(subject.NewFilter(fmt.Sprint("ledger.", account)), math.MaxUint64)
	if err != nil || !found {
		return 0, 0, err == nil
	}
	var m msg.Message
	if ok, err := r.Load(seq, &m, nil); err != nil || !ok {
		return 0, 0, false
	}
	_, balance = b.read(&m)
	return seq, balance, true
}

// read reads a message of the ledger.
func (b *bank) read(m *msg.Message) (payment, balance int) {
	if _, err := fmt.Sscan(string(m.Data), &payment, &balance); err != nil {
		b.world.fail("ledger: message %d is %q", m.Seq, m.Data)
	}
	return payment, balance
}

func (b *bank) heard(_ *life, rest string, m *message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	number, paid := strings.CutPrefix(rest, "paid.")
	if !paid {
		if _, _, status := wire.Status(m.Header); !status {
			b.todo[rest] = append(b.todo[rest], order{string(m.Payload), string(m.Reply)})
		}
		return
	}
	var ack api.PubAck
	i, err := strconv.Atoi(number)
	if err2 := json.Unmarshal(m.Payload, &ack); err != nil || err2 != nil {
		b.world.fail("answer to payment %s: %q", number, m.Payload)
		return
	}
	b.stored[i] = b.stored[i] || ack.Error == nil
}

// unsettled works until all payments are booked.
func (b *bank) unsettled(n *node) (left string) {
	b.take(n, 20)
	b.mu.Lock()
	var unpaid []int
	for i, stored := range b.stored {
		if !stored {
			unpaid = append(unpaid, i)
		}
	}
	todo := max(len(b.todo["PAYMENTS"]), len(b.todo["APPROVED"]))
	b.mu.Unlock()
	for _, i := range unpaid {
		left = "a payment is not stored"
		b.pay(n, i)
	}
	for range min(todo, 20) {
		b.work(b.world.someNode())
		sleep(20 * time.Millisecond) // so that the next teller reads the new balances
	}
	for _, name := range []string{"PAYMENTS", "APPROVED"} {
		b.world.eachReplica(name, func(n *node, s *replica.Stream) {
			if msgs := s.Store().Reader().State().Msgs; msgs > 0 {
				left = cmp.Or(left, fmt.Sprintf("%d messages of %s on %s", msgs, name, n.name))
			}
		})
	}
	return left
}

func (b *bank) check() {
	b.world.eachContent("LEDGER", func(n *node, _ *replica.Stream, list []msg.Message) {
		balances, booked, sum := map[string]int{}, make([]int, len(b.stored)), 0
		for i := range list {
			payment, balance := b.read(&list[i])
			sum += balance - balances[list[i].Subject]
			balances[list[i].Subject] = balance
			booked[payment]++
			if i%2 == 1 && sum != 0 {
				b.world.fail("%s: the sum is %d behind message %d", n.name, sum, list[i].Seq)
			}
		}
		for payment, entries := range booked {
			if entries != 2 {
				b.world.fail("%s: payment %d has %d entries", n.name, payment, entries)
			}
		}
	})
}
