package server_test

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// neighbourAccounts has a shop, and its neighbours with the little that each may do there. The shop
// mirrors a stream of VENDOR and stores its news. PARTNER may mirror FEED and write its own keys,
// and so may the users clerk and leaf.
const neighbourAccounts = `
NARROW: { publish: ["sales", "$KV.cfg.own.>", "$JS.API.CONSUMER.CREATE.FEED", "$JS.API.STREAM.SNAPSHOT.FEED", "$JS.API.CONSUMER.MSG.NEXT.FEED.*"] }
accounts {
	SHOP {
		jetstream: enabled
		users: [
			{user: shop, password: pw}
			{user: clerk, password: pw, permissions: $NARROW}
			{user: leaf, password: pw, permissions: $NARROW}
			{user: tool, password: pw, permissions: {publish: {allow: "$JS.API.>", deny: "$KV.>"}}}
			{user: core, password: pw, permissions: {publish: {deny: ["$JS.>", books]}}}
		]
		exports: [{service: sales}, {service: "$KV.cfg.own.>"}, {service: "$JS.API.>"}]
		imports: [
			{stream: {account: VENDOR, subject: "deliver.>"}}, {stream: {account: VENDOR, subject: news}}
			{service: {account: VENDOR, subject: "$JS.API.CONSUMER.CREATE.JOBS"}, to: "vendor.CONSUMER.CREATE.JOBS"}
		]
	}
	VENDOR { users: [{user: vendor, password: pw}], exports: [{service: "$JS.API.>"}, {stream: "deliver.>"}, {stream: news}], jetstream: enabled }
	PARTNER {
		jetstream: enabled, users: [{user: partner, password: pw}]
		imports: [
			{service: {account: SHOP, subject: sales}}, {service: {account: SHOP, subject: "$KV.cfg.own.>"}}
			{service: {account: SHOP, subject: "$JS.API.CONSUMER.CREATE.FEED"}}
			{service: {account: SHOP, subject: "$JS.API.STREAM.SNAPSHOT.FEED"}}
			{service: {account: SHOP, subject: "$JS.API.CONSUMER.MSG.NEXT.FEED.*"}}
		]
	}
	BRANCH { users: [{user: branch, password: pw}], imports: [{service: {account: SHOP, subject: "$JS.API.>"}}] }
}`

// neighbours is the fixture in which others try to change the jobs, keys and books of the shop.
type neighbours struct {
	t                            *testing.T
	hub                          *server.Server
	shop, vendor, partner, clerk *nats.Conn
	leaf                         net.Conn // a leaf node that sends whatever it likes
	fromHub                      *bufio.Reader
	groups                       map[string]string  // the queue groups that the hub has announced, by subject
	deliveries                   *nats.Subscription // of the vendor, to the shop's mirror
	deliver                      string             // the mirror's latest deliver subject
	jobs                         []string           // ack subjects of the jobs in flight
	before                       string
}

func startNeighbours(t *testing.T) *neighbours {
	x := &neighbours{t: t, hub: servertest.Start(t, `server_name: hub, jetstream { domain: hub }, leafnodes { listen: "127.0.0.1:-1" }
		mqtt { listen: "127.0.0.1:-1" }`+neighbourAccounts)}
	x.shop, x.vendor, x.partner, x.clerk = x.connect("shop"), x.connect("vendor"), x.connect("partner"), x.connect("clerk")
	x.deliveries = servertest.Subscribe(t, x.vendor, "deliver.>", "")
	mustAPI(t, x.vendor, "STREAM.CREATE.JOBS", `{"name":"JOBS"}`)
	for name, config := range map[string]string{
		"JOBS": `"subjects":["jobs"],"retention":"workqueue"`, "BOOKS": `"subjects":["books"]`, "FEED": `"subjects":["feed"]`,
		"KV_cfg": `"subjects":["$KV.cfg.>"],"max_msgs_per_subject":1`, "SALES": `"subjects":["sales","news"]`,
		"COPY": `"mirror":{"name":"JOBS","external":{"api":"vendor","deliver":"deliver"}}`,
	} {
		mustAPI(t, x.shop, "STREAM.CREATE."+name, `{"name":"`+name+`",`+config+`}`)
	}
	for _, subj := range []string{"jobs", "books", "feed", "$KV.cfg.price"} {
		request(t, x.shop, subj, "42")
	}
	for _, c := range [][2]string{{"JOBS", "explicit"}, {"BOOKS", "all"}} {
		mustAPI(t, x.shop, "CONSUMER.CREATE."+c[0]+".W", fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":"W","ack_policy":%q,"ack_wait":%d}}`, c[0], c[1], 24*time.Hour))
		x.jobs = append(x.jobs, request(t, x.shop, "$JS.API.CONSUMER.MSG.NEXT."+c[0]+".W", "1").Reply)
	}
	mustAPI(t, x.shop, "CONSUMER.CREATE.FEED.R", `{"stream_name":"FEED","config":{"durable_name":"R","ack_policy":"explicit","ack_wait":1000000}}`)
	servertest.ServeText(t, x.connect("shop"), "sales", "") // an empty answer is an ack
	basetest.Until(t, "the mirror's consumer", func() bool { return x.deliverSubject() != "" })

	var err error
	x.leaf, err = virtualtest.Dialer(t).Dial("tcp", x.hub.Leaves().Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { x.leaf.Close() })
	x.fromHub = bufio.NewReader(x.leaf)
	x.asLeaf(`CONNECT {"user":"leaf","pass":"pw","name":"edge","server_id":"edge","headers":true}` + "\r\n")
	x.before = x.possessions()
	return x
}

func (x *neighbours) connect(user string) *nats.Conn {
	nc := servertest.Connect(x.t, x.hub, user)
	nc.SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	return nc
}

// deliverSubject returns the subject of the latest heartbeat to the shop's mirror.
func (x *neighbours) deliverSubject() string {
	for {
		m, err := x.deliveries.NextMsg(time.Millisecond)
		if err != nil {
			return x.deliver
		}
		x.deliver = m.Subject
	}
}

// asLeaf sends protocol text, and waits until the hub has read it.
func (x *neighbours) asLeaf(text string) {
	x.t.Helper()
	fmt.Fprint(x.leaf, text, "PONG\r\nPING\r\n")
	for {
		line, err := x.fromHub.ReadString('\n')
		if err != nil || strings.HasPrefix(line, "-ERR") {
			x.t.Fatalf("the leaf node gets %q, %v for %q", line, err, text)
		}
		if f := strings.Fields(line); len(f) == 4 && f[0] == "LS+" {
			base.Put(&x.groups, f[1], f[2])
		}
		if line == "PONG\r\n" {
			return
		}
	}
}

// raw publishes as a client that writes its own header block, and waits until the server has it.
func (x *neighbours) raw(user, subj, reply, header, body string) {
	x.t.Helper()
	addr, _, _ := x.hub.Addrs()
	nc, err := virtualtest.Dialer(x.t).Dial("tcp", addr.String())
	if err != nil {
		x.t.Fatal(err)
	}
	defer nc.Close()
	fmt.Fprintf(nc, "CONNECT {\"user\":%q,\"pass\":\"pw\",\"headers\":true}\r\n%sPING\r\n", user, withHeader("HPUB", subj, reply, header, body))
	for lines := bufio.NewScanner(nc); lines.Scan(); {
		if lines.Text() == "PONG" {
			return
		}
	}
	x.t.Fatalf("%s was disconnected for a message on %s", user, subj)
}

// withHeader writes a message. header is the block between its version and its end.
func withHeader(verb, subj, reply, header, body string) string {
	header = "NATS/1.0" + header + "\r\n\r\n"
	return fmt.Sprintf("%s %s %s %d %d\r\n%s%s\r\n", verb, subj, reply, len(header), len(header)+len(body), header, body)
}

// possessions describes what no neighbour may change.
func (x *neighbours) possessions() (all string) {
	for _, c := range [][3]string{
		{"STREAM.INFO.JOBS", "", "state"}, {"STREAM.INFO.BOOKS", "", "state"},
		{"CONSUMER.INFO.JOBS.W", "", "num_ack_pending"}, {"CONSUMER.INFO.BOOKS.W", "", "num_ack_pending"},
		{"STREAM.MSG.GET.KV_cfg", `{"last_by_subj":"$KV.cfg.price"}`, "message"},
	} {
		all += c[0] + ": " + servertest.Pick(x.t, mustAPI(x.t, x.shop, c[0], c[1]), c[2]) + "\n"
	}
	return all
}

// unharmed lets the server finish its work, and checks the shop's possessions.
func (x *neighbours) unharmed(after string) {
	x.t.Helper()
	time.Sleep(time.Second)
	if now := x.possessions(); now != x.before {
		x.t.Fatalf("after %s, the shop has\n%sinstead of\n%s", after, now, x.before)
	}
}
