package endtoend

import (
	"bufio"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	node "weir/internal/jetstream"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// connectLibrary connects under the name of a client library, and subscribes to _INBOX.<inbox>.
func (q *jobQueue) connectLibrary(lang string, inbox, server int) *cWorker {
	addr, _, _ := q.Servers[server].Addrs()
	conn := virtualtest.Dial(q.t, addr.String())
	_, err := fmt.Fprintf(conn, `CONNECT {"lang":%q,"user":"app","pass":"pw","headers":true,"verbose":false}`+"\r\nSUB _INBOX.%d 1\r\n", lang, inbox)
	q.must(err)
	return &cWorker{conn, q, bufio.NewReader(conn)}
}

// TestWhoGetsTheLastDeliveryAgain lets an ordered reader that has missed nothing return to each
// server, and so also to the one that runs its consumer. Status 100 is a heartbeat.
func TestWhoGetsTheLastDeliveryAgain(t *testing.T) {
	all := []string{"java", "nats.js", ".NET", "go", "python3"}
	for name, c := range map[string]struct {
		isNamed         bool
		limit, ofServer int
		again           []string
	}{
		"defaults":           {again: all},
		"a name":             {isNamed: true, again: all[:4]},
		"below the limit":    {limit: 3, again: all},
		"the stream's limit": {limit: 2, again: all[:3]},
		"the server's limit": {ofServer: 2, again: all[:3]},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			q := startJobs(t)
			for _, s := range q.Servers {
				s.Node().Update(func(cfg *node.Config) { cfg.DefaultMaxConsumers = c.ofServer })
			}
			q.Stream("S", 3, func(s *api.StreamConfig) { s.MaxConsumers = c.limit })
			q.Consumer("S", "other", `"durable_name":"other","ack_policy":"explicit"`)
			servertest.Publish(t.Context(), t, q.JS, "S.a")
			for i, lang := range []string{"java", "nats.js", ".NET", "go", "python3", "rust", "C", "unknown"} {
				t.Log(lang)
				create, again := "CONSUMER.CREATE.S", "100"
				if c.isNamed {
					create += ".reader"
				}
				if slices.Contains(c.again, lang) {
					again = "S.a 100"
				}
				var info api.ConsumerInfo
				q.Must(q.App, create, fmt.Sprintf(`{"stream_name":"S","config":{"deliver_subject":"_INBOX.%d","ack_policy":"none",
					"max_deliver":1,"flow_control":true,"mem_storage":true,"num_replicas":1,"idle_heartbeat":100000000000}}`, i)).Into(t, &info)
				for turn, want := range []string{"S.a", again, again, again} {
					reader := q.connectLibrary(lang, i, turn%3)
					reader.expectWithin(time.Second, want)
					q.must(reader.Close())
				}
				q.Must(q.App, "CONSUMER.DELETE.S."+info.Name, nil)
			}
		})
	}
}

// TestPullsOfReturningLibraries sends what real clients have sent before and after a reconnect. A
// client that still counts its old pull gets a status for it. At a status, the fetch of .NET would
// return and leave its new pull behind.
func TestPullsOfReturningLibraries(t *testing.T) {
	const (
		dotnet = `{"expires":30000000000,"batch":50,"idle_heartbeat":15000000000}`
		python = `{"batch": 100, "expires": 30000000000, "no_wait": false}`
		rust   = `{"batch":200,"expires":30000000000,"max_bytes":8192,"min_pending":null,"min_ack_pending":null,"group":null}`
	)
	for name, c := range map[string]struct{ lang, before, after, want string }{
		"consume of .NET": {".NET", dotnet, "", "408"},
		"fetch of .NET":   {".NET", dotnet, dotnet, ""},
		"nats-jetstream":  {"python", python, "", "408"},
		"async-nats":      {"rust", rust, rust, "408"},
		"unknown library": {"unknown", rust, rust, "408"},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			q := startJobs(t)
			q.create(jetstream.ConsumerConfig{}, "")
			q.add("a")
			visit := func(server int, pull, want string) {
				w := q.connectLibrary(c.lang, 0, server)
				if pull != "" {
					_, err := fmt.Fprintf(w, "PUB $JS.API.CONSUMER.MSG.NEXT.JOBS.pool _INBOX.0 %d\r\n%s\r\n", len(pull), pull)
					q.must(err)
				}
				w.expectWithin(time.Second, want)
				q.must(w.Close())
			}
			visit(1, c.before, "JOBS.a")
			visit(2, c.after, c.want)
		})
	}
}
