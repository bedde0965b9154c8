package endtoend

import (
	"bufio"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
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
	virtualtest.Run(t, func(t *testing.T) {
		q := startJobs(t)
		q.add("a")
		for i, c := range []struct{ lang, again string }{
			{"python3", "100"}, {"go", "100"}, {"rust", "100"}, {"C", "100"}, {"unknown", "100"},
			{"java", "JOBS.a 100"}, {"nats.js", "JOBS.a 100"}, {".NET", "JOBS.a 100"},
		} {
			t.Log(c.lang)
			q.Consumer("JOBS", fmt.Sprint("c", i), fmt.Sprintf(`"deliver_subject":"_INBOX.%d","ack_policy":"none","max_deliver":1,
				"flow_control":true,"mem_storage":true,"num_replicas":1,"idle_heartbeat":100000000000`, i))
			for turn, want := range []string{"JOBS.a", c.again, c.again, c.again} {
				reader := q.connectLibrary(c.lang, i, turn%3)
				reader.expectWithin(time.Second, want)
				q.must(reader.Close())
			}
		}
	})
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
