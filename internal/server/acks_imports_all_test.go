package server_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// importers is the number of accounts in TestAckReachesItsConsumerOrNone.
const importers = 4

// ackImports has a bit for each pair of accounts: whether the first imports the second's acks.
type ackImports uint

func (x ackImports) has(account, from int) bool { return x>>(account*importers+from)&1 != 0 }

// leads reports whether there is a way of at most the given number of imports.
func (x ackImports) leads(account, to, steps int) bool {
	for next := range importers {
		if steps > 0 && x.has(account, next) && (next == to || x.leads(next, to, steps-1)) {
			return true
		}
	}
	return false
}

func (x ackImports) hasCycle() bool {
	for account := range importers {
		if x.leads(account, account, importers) {
			return true
		}
	}
	return false
}

// config lets each account reach the API of the one before it, and through that all earlier ones.
func (x ackImports) config() string {
	var text strings.Builder
	for account := range importers {
		fmt.Fprintf(&text, `A%d { jetstream: enabled, users: [{user: a%[1]d, password: pw}], mappings: {"api%[1]d.>": "$JS.API.>"}
			exports: [{service: ">", response: stream}, {stream: "copy.>"}], imports: [`, account)
		if account > 0 {
			text.WriteString(`{stream: {account: A0, subject: "copy.>"}}, {service: {account: A0, subject: "$JS.FC.>"}}` + "\n")
		}
		for from := range importers {
			if from < account {
				fmt.Fprintf(&text, `{service: {account: A%d, subject: "api%d.>"}}`+"\n", account-1, from)
			}
			if x.has(account, from) {
				fmt.Fprintf(&text, `{service: {account: A%d, subject: "$JS.ACK.>"}}`+"\n", from)
			}
		}
		text.WriteString("] }\n")
	}
	return "accounts {\n" + text.String() + "}"
}

// TestAckReachesItsConsumerOrNone goes through all imports of acks that four accounts can have.
// Their streams are mirrors, so that only the way of an ack tells their consumers apart. An ack
// must count if the worker's account imports it from the consumer's.
func TestAckReachesItsConsumerOrNone(t *testing.T) {
	basetest.Long(t)
	for _, c := range []struct {
		owners     []int
		isVersion2 bool
		sixths     int // the share of the imports that is tried
	}{{[]int{0, 1, 2, 3}, false, basetest.Rounds(2)}, {[]int{0, 2}, false, basetest.Rounds(1)}, {[]int{0, 2}, true, basetest.Rounds(1)}} {
		virtualtest.Case(t, fmt.Sprint(c), func(t *testing.T) {
			head := fmt.Sprintf("jetstream { domain: hub }, feature_flags { js_ack_fc_v2: %t }\n", c.isVersion2)
			r := &importsRun{t: t, server: servertest.StartReloaded(t, head+ackImports(0).config()), owners: c.owners}
			r.createStreams()
			random := rand.New(rand.NewPCG(1, 2))
			for x := range ackImports(1 << (importers * importers)) {
				if !x.hasCycle() && random.IntN(6) < c.sixths {
					r.server.MustChange(head + x.config())
					r.acknowledgeOnce(x)
				}
			}
		})
	}
}

type importsRun struct {
	t       *testing.T
	server  *servertest.Reloaded
	clients []*nats.Conn
	owners  []int // the accounts with a stream
}

func (r *importsRun) createStreams() {
	for account := range importers {
		r.clients = append(r.clients, r.server.User(fmt.Sprint("a", account)))
	}
	origin := `"subjects":["jobs"]`
	for _, owner := range r.owners {
		mustAPI(r.t, r.clients[owner], "STREAM.CREATE.JOBS", `{"name":"JOBS",`+origin+`}`)
		addWorkers(r.t, r.clients[owner], "JOBS", explicitAcks)
		origin = `"mirror":{"name":"JOBS","external":{"api":"api0","deliver":"copy"}}`
	}
}

// acknowledgeOnce gives all consumers one message in flight. The last account works for the first,
// and the other consumers have local workers.
func (r *importsRun) acknowledgeOnce(x ackImports) {
	const worker = importers - 1
	request(r.t, r.clients[0], "jobs", "text")
	remote, local := request(r.t, r.clients[worker], "api0.CONSUMER.MSG.NEXT.JOBS.W", "1").Reply, make(map[int]string)
	for _, owner := range r.owners[1:] {
		local[owner] = request(r.t, r.clients[owner], nextJob, "1").Reply
	}
	acknowledge := func(account int, ack string) {
		published(r.t, r.clients[account], &nats.Msg{Subject: ack})
		time.Sleep(time.Millisecond)
	}
	isPending := func(owner int) bool {
		return servertest.Pick(r.t, mustAPI(r.t, r.clients[owner], "CONSUMER.INFO.JOBS.W", ""), "num_ack_pending") != "0"
	}
	acknowledge(worker, remote)
	isDropped := isPending(0)
	if isDropped && x.has(worker, 0) {
		r.t.Fatalf("%s does not count, with %s", remote, x.config())
	}
	for owner, ack := range local {
		if !isPending(owner) {
			r.t.Fatalf("another consumer's ack has finished the job of A%d; the worker had %s, with %s", owner, remote, x.config())
		}
		acknowledge(owner, ack)
	}
	if isDropped {
		if !isPending(0) {
			r.t.Fatalf("another consumer's ack has finished the job of A0, with %s", x.config())
		}
		plain, _ := api.CutStamp(remote)
		acknowledge(0, plain)
	}
}
