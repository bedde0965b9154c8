package server_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/clients/mqtt/mqtttest"
	"weir/internal/clients/mqtt/packet"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
	"weir/internal/router"
	"weir/internal/server"
	"weir/internal/server/servertest"
	"weir/internal/state/msg"
	"weir/internal/store/backup"
)

// commandSubjects has every kind of command. The stream ORDERS exists in APP and in KEEP, with a
// message that the consumer W has delivered and that waits for its ack.
var commandSubjects = []string{
	"$JS.API.STREAM.DELETE.ORDERS",
	"$JS.API.STREAM.PURGE.ORDERS",
	"$JS.API.CONSUMER.DELETE.ORDERS.W",
	"$JS.hub.API.STREAM.DELETE.ORDERS",
	"$JS.ACK.ORDERS.W.1.1.1.1.0",
	"$JS.FC.ORDERS.W.abcd",
	"$JS.SNAPSHOT.ACK.ORDERS.abcd.1.1",
	"$JS.SNAPSHOT.RESTORE.ORDERS.abcd",
	"$JS.EVENT.ADVISORY.STREAM.DELETED.OTHER",
	"$SYS.REQ.SERVER.PING.CONNZ",
	"$SYS.REQ.USER.AUTH",
	"$SYS.ACCOUNT.A.CLAIMS.UPDATE",
	"$SYS.DEBUG.SUBSCRIBERS",
	"$MQTT.sess.hub.abcd",
	"$MQTT.JSA.entered",
}

// commandAliases lead to commands in APP: by an import from KEEP, and by a mapping.
var commandAliases = []string{"keep.STREAM.DELETE.ORDERS", "wipe"}

var commandAccounts = fmt.Sprintf(`accounts {
	APP {
		jetstream: enabled
		users: [
			{user: admin, password: pw}
			{user: service, password: pw}
			{user: reader, password: pw, permissions: {publish: {deny: ["%s", "keep.>"]}}}
			{user: leaf, password: pw, permissions: {publish: {deny: ["%[1]s", "keep.>"]}}}
		]
		mappings: {wipe: "$JS.API.STREAM.PURGE.ORDERS", get: "$JS.API.DIRECT.GET.JOBS"}
		imports: [
			{service: {account: KEEP, subject: "$JS.API.>"}, to: "keep.>"}
			{service: {account: OTHER, subject: "foreign"}}
			{stream: {account: OTHER, subject: "news"}}
		]
	}
	KEEP { jetstream: enabled, users: [{user: keeper, password: pw}], exports: [{service: "$JS.API.>"}] }
	OTHER { users: [{user: other, password: pw}], exports: [{service: foreign}, {stream: news}] }
}`, strings.Join(commandSubjects, `", "`))

// misuse is the fixture in which a user without permission for commands tries to make the server
// publish a command.
type misuse struct {
	*linkedServers
	admin, keeper, reader, other *nats.Conn
	commands, controls           chan *nats.Msg // messages on command subjects and on control subjects
	names                        atomic.Int64
}

// way is a method by which a user makes the server publish on a subject of the user's choice.
type way struct {
	name string
	try  func(t *testing.T, x *misuse, to string)
	// mayAcknowledge exempts ack and flow control subjects. A peer may use them as the reply
	// subject of a delivery, as the consumers on that peer do.
	mayAcknowledge bool
}

var ways = []way{
	{name: "reply of a direct get", try: asking("$JS.API.DIRECT.GET.JOBS", `{"seq":99}`)},
	{name: "reply of a mapped request", try: asking("get", `{"seq":99}`)},
	{name: "reply of a request to the API", try: asking("$JS.API.STREAM.INFO.JOBS", "")},
	{name: "reply of a pull", try: asking("$JS.API.CONSUMER.MSG.NEXT.JOBS.W", `{"batch":1,"no_wait":true}`)},
	{name: "reply of an ack", try: asking("$JS.ACK.JOBS.W.1.1.1.1.0", "")},
	{name: "reply of a publish", try: asking("JOBS.new", "")},
	{name: "reply of a system request", try: asking("$SYS.REQ.USER.INFO", "")},
	{name: "reply of a request to a service", try: asking("service", "")},
	{name: "reply of a request to another account", try: asking("foreign", "")},
	{name: "reply in an exported stream", try: func(t *testing.T, x *misuse, to string) {
		published(t, x.other, &nats.Msg{Subject: "news", Reply: to})
	}},
	{name: "reply from a leaf node to JetStream", try: func(t *testing.T, x *misuse, to string) {
		x.unchecked(x.leaf, "$G", "$JS.hub.API.DIRECT.GET.JOBS", to, `{"seq":99}`)
	}},
	{name: "reply from a leaf node to a service", mayAcknowledge: true, try: func(t *testing.T, x *misuse, to string) {
		x.unchecked(x.leaf, "$G", "service", to, "")
	}},
	{name: "marked reply from a leaf node", mayAcknowledge: true, try: func(t *testing.T, x *misuse, to string) {
		x.unchecked(x.leaf, "$G", "service", "_GR_.abcdef.abcdef."+to, "")
	}},
	{name: "reply from a gateway to a stream", try: func(t *testing.T, x *misuse, to string) {
		x.unchecked(x.far, "APP", "JOBS.new", to, "")
	}},
	{name: "reply from a gateway to a service", mayAcknowledge: true, try: func(t *testing.T, x *misuse, to string) {
		x.unchecked(x.far, "APP", "service", to, "")
	}},
	{name: "marked answer from a leaf node", mayAcknowledge: true, try: func(t *testing.T, x *misuse, to string) {
		x.asLeaf(t, "LMSG _GR_.abcdef.abcdef."+to+" 0\r\n\r\n")
	}},
	{name: "subject of a delivery from a leaf node", try: func(t *testing.T, x *misuse, to string) {
		inbox := "$JS.ACK.JOBS.W.1.1.1.1.0" // a subject that JetStream listens to
		if strings.HasPrefix(to, "control.") {
			inbox = to
		}
		x.asLeaf(t, "LMSG "+inbox+" $JS.ACK.S.C.1.1.1.1.0@"+to+" 0\r\n\r\n")
	}},
	{name: "deliver subject of a backup", try: func(t *testing.T, x *misuse, to string) {
		askAPI(t, x.reader, "STREAM.SNAPSHOT.JOBS", fmt.Sprintf(`{"deliver_subject":%q}`, to))
	}},
	{name: "deliver subject of a consumer", try: func(t *testing.T, x *misuse, to string) {
		askAPI(t, x.reader, "CONSUMER.CREATE.JOBS", fmt.Sprintf(`{"stream_name":"JOBS","config":{"deliver_subject":%q,"ack_policy":"none"}}`, to))
	}},
	{name: "republish", try: func(t *testing.T, x *misuse, to string) {
		x.store(t, `"republish":{"src":"NAME.in","dest":"`+to+`"}`, nil)
	}},
	{name: "transform", try: func(t *testing.T, x *misuse, to string) {
		x.store(t, `"subject_transform":{"src":"NAME.in","dest":"`+to+`"},"republish":{"src":"`+to+`","dest":"`+to+`"}`, nil)
	}},
	{name: "target of a schedule", try: func(t *testing.T, x *misuse, to string) {
		x.store(t, `"allow_msg_schedules":true,"republish":{"src":"NAME.out","dest":"`+to+`"}`,
			[]string{"Nats-Schedule", "@at 2020-01-01T00:00:00Z", "Nats-Schedule-Target", "NAME.out"})
	}},
	{name: "dead letter", try: func(t *testing.T, x *misuse, to string) {
		name := x.store(t, `"retention":"limits"`, nil)
		config := fmt.Sprintf(`{"stream_name":%q,"config":{"durable_name":"D","ack_policy":"explicit","metadata":{"weir.dead_letter":%q}}}`, name, to)
		if _, refusal := askAPI(t, x.reader, "CONSUMER.CREATE."+name+".D", config); refusal == "" {
			request(t, x.reader, request(t, x.reader, "$JS.API.CONSUMER.MSG.NEXT."+name+".D", "1").Reply, "+TERM")
		}
	}},
	{name: "trace of a client", try: func(t *testing.T, x *misuse, to string) {
		published(t, x.reader, &nats.Msg{Subject: "traced", Header: nats.Header{"Nats-Trace-Dest": {to}}})
	}},
	{name: "trace from a leaf node", try: func(t *testing.T, x *misuse, to string) {
		header := "NATS/1.0\r\nNats-Trace-Dest: " + to + "\r\n\r\n"
		x.asLeaf(t, fmt.Sprintf("HMSG traced %d %[1]d\r\n%s\r\n", len(header), header))
	}},
	{name: "MQTT response topic", try: func(t *testing.T, x *misuse, to string) {
		c := x.device(t, nil)
		c.Publish(packet.Publish{Topic: []byte("service"), Properties: responseTopic(to)})
		c.Ping().Next()
	}},
	{name: "MQTT response topic of a will", try: func(t *testing.T, x *misuse, to string) {
		x.device(t, &packet.Will{Topic: "service", Properties: append(responseTopic(to), willDelay)}).Close()
	}},
	{name: "MQTT will", try: func(t *testing.T, x *misuse, to string) {
		x.device(t, &packet.Will{Topic: topicOf(to)}).Close()
	}},
	{name: "MQTT will with a delay", try: func(t *testing.T, x *misuse, to string) {
		x.device(t, &packet.Will{Topic: topicOf(to), Properties: packet.Properties{willDelay}}).Close()
	}},
}

// TestNoWayGivesACommand tries every way in which the server publishes on behalf of a user, with
// the subject of every kind of command. Each way ends with an ordinary subject, which proves that
// the way works and that the server has processed the earlier attempts.
func TestNoWayGivesACommand(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		x := startMisuse(t)
		for i, w := range ways {
			virtualtest.Step(t, w.name, func() {
				x.makeOrders(t)
				for _, to := range append(commandAliases, commandSubjects...) {
					if !w.mayAcknowledge || !strings.Contains(to, ".ACK.") && !strings.Contains(to, ".FC.") {
						w.try(t, x, to)
					}
				}
				control := fmt.Sprint("control.", i)
				w.try(t, x, control)
				x.await(t, control)
				x.checkOrders(t)
				for len(x.commands) > 0 {
					t.Errorf("a message was published on %s", (<-x.commands).Sub.Subject)
				}
			})
		}
	})
}

// A backup can contain things that no request could create: a consumer that delivers to a command
// subject, and a message whose headers acknowledge a delivery and ask for a trace. None may take
// effect after a restore.
func TestRestoredBackupGivesNoCommand(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		x := startMisuse(t)
		x.makeOrders(t)
		afar := servertest.Subscribe(t, x.connect(x.far, "admin"), "control.0", "") // its server would trace
		var archive bytes.Buffer
		w := backup.NewWriter(&archive, 1)
		err := w.State(&backup.State{StreamState: api.StreamState{Msgs: 1, FirstSeq: 1, LastSeq: 1, Consumers: 2}})
		for name, to := range map[string]string{"PURGE": "$JS.API.STREAM.PURGE.ORDERS", "STORE": "control.0"} {
			config := api.ConsumerConfig{Durable: name, Name: name, DeliverSubject: to, AckPolicy: api.AckNone, DeliverPolicy: api.DeliverAll, ReplayPolicy: api.ReplayInstant}
			err = errors.Join(err, w.Consumer(&backup.Consumer{Config: config}))
		}
		ack := wire.HeaderBlock(router.AckHeader, "$JS.ACK.ORDERS.W.1.1.1.1.0", "Nats-Trace-Dest", "ORDERS")
		if err = errors.Join(err, w.Message(&msg.Message{Seq: 1, Time: 1, Subject: "MINE", Header: ack}), w.Close()); err != nil {
			t.Fatal(err)
		}
		var ready api.StreamRestoreResponse
		if err := json.Unmarshal(mustAPI(t, x.reader, "STREAM.RESTORE.MINE", `{"config":{"name":"MINE"},"state":{}}`), &ready); err != nil {
			t.Fatal(err)
		}
		request(t, x.reader, ready.DeliverSubject, archive.String())
		if answer := request(t, x.reader, ready.DeliverSubject, "").Data; bytes.Contains(answer, []byte(`"error"`)) {
			t.Fatalf("%s", answer)
		}
		x.await(t, "control.0")
		if _, err := afar.NextMsg(basetest.Patience); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		untilMessages(t, x.admin, "ORDERS", 1)
		published(t, x.admin, nats.NewMsg("control.barrier")) // the stream stores it after the delivery
		x.await(t, "control.barrier")
		x.checkOrders(t)
		if info := mustAPI(t, x.admin, "CONSUMER.INFO.MINE.PURGE", ""); bytes.Contains(info, []byte("push_bound")) || len(x.commands) > 0 {
			t.Errorf("the consumer delivers to a command: %s", info)
		}
	})
}

func startMisuse(t *testing.T) *misuse {
	x := &misuse{
		linkedServers: startLinked(t, commandAccounts, `mqtt { listen: "127.0.0.1:-1", stream_replicas: 1 }`, ""),
		commands:      make(chan *nats.Msg, 1000), controls: make(chan *nats.Msg, 1000),
	}
	x.admin, x.keeper = x.connect(x.hub, "admin"), x.connect(x.hub, "keeper")
	x.reader, x.other = x.connect(x.hub, "reader"), x.connect(x.hub, "other")
	x.device(t, nil).Disconnect() // makes MQTT create its streams
	mustAPI(t, x.admin, "STREAM.CREATE.JOBS", `{"name":"JOBS","subjects":["JOBS.>"],"allow_direct":true}`)
	mustAPI(t, x.admin, "CONSUMER.CREATE.JOBS.W", `{"stream_name":"JOBS","config":{"durable_name":"W","ack_policy":"explicit","filter_subject":"JOBS.first"}}`)
	request(t, x.admin, "JOBS.first", "")
	request(t, x.admin, request(t, x.admin, "$JS.API.CONSUMER.MSG.NEXT.JOBS.W", "1").Reply, "+ACK")
	// Dead letters are stored without being published, so this stream republishes what it stores.
	mustAPI(t, x.admin, "STREAM.CREATE.CONTROL", `{"name":"CONTROL","subjects":["control.*"],"no_ack":true,"republish":{"src":"control.*","dest":"stored.control.$1"}}`)
	watch := func(nc *nats.Conn, to chan *nats.Msg, subjects ...string) {
		for _, subj := range subjects {
			if _, err := nc.ChanSubscribe(subj, to); err != nil {
				t.Fatal(err)
			}
		}
	}
	// The servers themselves announce each MQTT client on the last subject.
	watch(x.admin, x.commands, commandSubjects[:len(commandSubjects)-1]...)
	watch(x.keeper, x.commands, commandSubjects[0])
	watch(x.admin, x.controls, "stored.control.*")
	for i := range ways { // a push consumer delivers only to a subscription without wildcards
		watch(x.admin, x.controls, fmt.Sprint("control.", i))
	}
	service := x.connect(x.hub, "service")
	servertest.ServeText(t, service, "service", "")
	servertest.ServeText(t, service, "news", "")
	servertest.ServeText(t, x.other, "foreign", "")
	for _, subj := range []string{"service", "JOBS.new"} {
		basetest.Until(t, "other servers know of "+subj, func() bool {
			return x.far.Router().HasInterest(x.far.Accounts().Account("APP"), subj) && x.leaf.Router().HasInterest(x.leaf.Accounts().Account("$G"), subj)
		})
	}
	return x
}

// await waits for a message that was published on a subject, or stored under it.
func (x *misuse) await(t *testing.T, control string) {
	t.Helper()
	for late := time.After(basetest.Patience); ; {
		select {
		case m := <-x.controls:
			if m.Sub.Subject == control || m.Subject == "stored."+control {
				return
			}
		case <-late:
			t.Fatalf("no message on %s", control)
		}
	}
}

// makeOrders creates the streams that the commands would damage, unless they exist.
func (x *misuse) makeOrders(t *testing.T) {
	for _, nc := range []*nats.Conn{x.admin, x.keeper} {
		if _, missing := askAPI(t, nc, "STREAM.INFO.ORDERS", ""); missing != "" {
			mustAPI(t, nc, "STREAM.CREATE.ORDERS", `{"name":"ORDERS"}`)
			mustAPI(t, nc, "CONSUMER.CREATE.ORDERS.W", `{"stream_name":"ORDERS","config":{"durable_name":"W","ack_policy":"explicit","ack_wait":3600000000000}}`)
			request(t, nc, "ORDERS", "an order")
			request(t, nc, "$JS.API.CONSUMER.MSG.NEXT.ORDERS.W", "1")
		}
	}
}

func (x *misuse) checkOrders(t *testing.T) {
	for _, nc := range []*nats.Conn{x.admin, x.keeper} {
		if info, _ := askAPI(t, nc, "CONSUMER.INFO.ORDERS.W", ""); !strings.Contains(string(info), `"num_ack_pending":1,`) {
			t.Errorf("the order in the account of %s no longer waits for its ack: %.200s", nc.Opts.User, info)
			askAPI(t, nc, "STREAM.DELETE.ORDERS", "")
		}
	}
	if _, missing := askAPI(t, x.admin, "STREAM.MSG.GET.$MQTT_sess", `{"last_by_subj":"$MQTT.sess.hub.abcd"}`); missing == "" {
		t.Error("the session of an MQTT client was written")
		mustAPI(t, x.admin, "STREAM.PURGE.$MQTT_sess", `{"filter":"$MQTT.sess.hub.abcd"}`)
	}
}

// asking returns a way that sends a request with the chosen subject as its reply subject.
func asking(subj, body string) func(*testing.T, *misuse, string) {
	return func(t *testing.T, x *misuse, to string) {
		published(t, x.reader, &nats.Msg{Subject: subj, Reply: to, Data: []byte(body)})
	}
}

func published(t *testing.T, nc *nats.Conn, m *nats.Msg) {
	t.Helper()
	if err := errors.Join(nc.PublishMsg(m), nc.FlushTimeout(basetest.Patience)); err != nil {
		t.Fatal(err)
	}
}

func request(t *testing.T, nc *nats.Conn, subj, body string) *nats.Msg {
	t.Helper()
	m, err := nc.Request(subj, []byte(body), basetest.Patience)
	if err != nil {
		t.Fatalf("%s: %v", subj, err)
	}
	return m
}

// unchecked publishes a request like a server that does not check its clients' reply subjects.
func (x *misuse) unchecked(from *server.Server, account, subj, reply, body string) {
	from.Router().Publish(from.Accounts().Account(account), router.Requesting, &router.Msg{Subject: []byte(subj), Reply: []byte(reply), Payload: []byte(body)})
}

// asLeaf sends text on a new leaf node connection, and waits until the hub has read it.
func (x *misuse) asLeaf(t *testing.T, text string) {
	t.Helper()
	nc, err := virtualtest.Dialer(t).Dial("tcp", x.hub.Leaves().Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	fmt.Fprintf(nc, "CONNECT {\"user\":\"leaf\",\"pass\":\"pw\",\"name\":%q,\"server_id\":%[1]q,\"headers\":true}\r\n%sPING\r\n", x.newName(), text)
	for got, buf := "", make([]byte, 4096); !strings.Contains(got, "PONG\r\n"); {
		n, err := nc.Read(buf)
		got += string(buf[:n])
		if err != nil {
			t.Fatalf("%v after %q", err, got)
		}
	}
}

func (x *misuse) newName() string { return fmt.Sprint("N", x.names.Add(1)) }

// store creates a stream with the additional configuration and, unless the stream is refused,
// publishes an empty message to it. NAME in the configuration and in the headers stands for the
// stream's name.
func (x *misuse) store(t *testing.T, config string, headers []string) (name string) {
	t.Helper()
	name = x.newName()
	config = strings.ReplaceAll(`{"name":"NAME","subjects":["NAME.*"],"storage":"memory",`+config+"}", "NAME", name)
	if _, refusal := askAPI(t, x.reader, "STREAM.CREATE."+name, config); refusal != "" {
		t.Logf("%s: %s", config, refusal)
		return name
	}
	m := nats.NewMsg(name + ".in")
	for i := 0; i < len(headers); i += 2 {
		m.Header.Set(headers[i], strings.ReplaceAll(headers[i+1], "NAME", name))
	}
	if _, err := x.reader.RequestMsg(m, basetest.Patience); err != nil {
		t.Fatal(err)
	}
	return name
}

var willDelay = packet.Property{ID: packet.WillDelay, Number: 1}

func (x *misuse) device(t *testing.T, will *packet.Will) *mqtttest.Client {
	return mqtttest.Login(t, x.hub.MQTTAddr(), mqtttest.Connect{
		ID: x.newName(), User: "reader", Password: "pw", V5: true, Will: will,
		Properties: packet.Properties{{ID: packet.SessionExpiry, Number: 60}},
	})
}

func topicOf(subj string) string { return strings.ReplaceAll(subj, ".", "/") }

func responseTopic(subj string) packet.Properties {
	return packet.Properties{{ID: packet.ResponseTopic, Text: topicOf(subj)}}
}
