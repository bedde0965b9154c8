package server_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// hubAndEdge starts two servers with JetStream, and returns a client of each. The user of the leaf
// node connection has the given permissions, and both servers have the configuration in more.
func hubAndEdge(t *testing.T, permissions, more string) (atHub, atEdge *nats.Conn) {
	t.Helper()
	hub := servertest.Start(t, fmt.Sprintf(`server_name: hub, jetstream { domain: hub }, leafnodes { listen: "127.0.0.1:-1" }
		accounts { A { jetstream: enabled, users: [{user: app, password: pw}, {user: leaf, password: pw, permissions: {%s}}] } }
		%s`, permissions, more))
	edge := servertest.Start(t, fmt.Sprintf(`server_name: edge, jetstream { domain: edge }
		leafnodes { remotes: [{url: "nats-leaf://leaf:pw@%s", account: L}] }
		accounts { L { jetstream: enabled, users: [{user: app, password: pw}] } }
		%s`, hub.Leaves().Addr(), more))
	linked(t, 1, hub, edge)
	return servertest.Connect(t, hub, "app"), servertest.Connect(t, edge, "app")
}

// untilMessages waits until a stream has n messages.
func untilMessages(t *testing.T, nc *nats.Conn, stream string, n int) {
	t.Helper()
	basetest.Until(t, fmt.Sprint(n, " messages in ", stream), func() bool {
		return servertest.Pick(t, mustAPI(t, nc, "STREAM.INFO."+stream, ""), "state", "messages") == fmt.Sprint(n)
	})
}

// TestCopiesWithLeastPermissions copies a work queue over a leaf node in both directions. The link
// allows only the subjects that nats-server uses.
func TestCopiesWithLeastPermissions(t *testing.T) {
	basetest.Long(t)
	const mirror, source = `"mirror":%s`, `"sources":[%s]`
	for _, c := range []struct {
		name, kind, deliver, toCopy, more string
	}{
		{"mirror", mirror, "", `"$JSC.R.*", "$JS.M.*"`, ""},
		{"source", source, "", `"$JSC.R.*", "$JS.S.*"`, ""},
		{"mirror with a prefix", mirror, "in", `"$JSC.R.*", "in.M.*"`, ""},
		{"source with a prefix", source, "in", `"$JSC.R.*", "in.S.*"`, ""},
		{"long subjects", source, "", `"$JSC.R.HERE.*.SALES.*.*", "$JS.S.*"`, "feature_flags { js_api_reply_v2: true, js_ack_fc_v2: true }"},
	} {
		for here, there := range map[string]string{"hub": "edge", "edge": "hub"} {
			virtualtest.Case(t, c.name+" at the "+here, func(t *testing.T) {
				sends := strings.ReplaceAll(c.toCopy, "HERE", here)
				receives := `"$JS.` + there + `.API.CONSUMER.CREATE.SALES", "$JS.FC.SALES.*.*", "$JS.FC.*.*.SALES.*.*"`
				if here == "edge" {
					sends, receives = receives, sends
				}
				copying, origin := hubAndEdge(t, `publish: [`+sends+`], subscribe: [`+receives+`]`, c.more)
				if here == "edge" {
					copying, origin = origin, copying
				}
				mustAPI(t, origin, "STREAM.CREATE.SALES", `{"name":"SALES","retention":"workqueue"}`)
				for range 3 {
					request(t, origin, "SALES", "sold")
				}
				began := time.Now()
				from := fmt.Sprintf(`{"name":"SALES","external":{"api":"$JS.%s.API","deliver":%q}}`, there, c.deliver)
				mustAPI(t, copying, "STREAM.CREATE.ALL", `{"name":"ALL",`+fmt.Sprintf(c.kind, from)+`}`)
				untilMessages(t, copying, "ALL", 3)
				if took := time.Since(began); took > 2*time.Second {
					t.Errorf("the copy began after %v of virtual time", took)
				}
				untilMessages(t, origin, "SALES", 0)
			})
		}
	}
}

// The origin answers each request for a consumer, so only the silence of those shows the fault.
func TestCopyWhoseDeliveriesAreForbiddenSaysSo(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		copying, origin := hubAndEdge(t, `publish: {allow: ["$JSC.R.*", "in.*"]}`, "")
		mustAPI(t, origin, "STREAM.CREATE.SALES", `{"name":"SALES"}`)
		request(t, origin, "SALES", "sold")
		mustAPI(t, copying, "STREAM.CREATE.ALL", `{"name":"ALL","mirror":{"name":"SALES","external":{"api":"$JS.edge.API","deliver":"in"}}}`)
		time.Sleep(time.Minute)
		for range 60 {
			if info := mustAPI(t, copying, "STREAM.INFO.ALL", ""); !strings.Contains(string(info), `"error"`) {
				t.Fatalf("the mirror reports no error: %s", info)
			}
			time.Sleep(3 * time.Second)
		}
	})
}
