package server_test

import (
	"encoding/json"
	"fmt"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/source"
	"weir/internal/server/servertest"
)

// Dashboards sum the consumer figures of all servers, and compare the account usage that a single
// server reports with the account's limits.
func TestJszFitsDashboards(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		lim := r.As(t, "lim", 0)
		r.Must(lim, "STREAM.CREATE.JSZ", `{"name":"JSZ","subjects":["JSZ"],"num_replicas":3,"storage":"file"}`)
		defer r.Must(lim, "STREAM.DELETE.JSZ", nil)
		r.Must(lim, "CONSUMER.CREATE.JSZ.c", servertest.ConsumerBody("JSZ", "", "c", `"durable_name":"c"`))
		for range 7 {
			if _, err := lim.RequestWithContext(r.Ctx, "JSZ", []byte("hello")); err != nil {
				t.Fatal(err)
			}
		}
		details := func() (all []*monitor.AccountDetail) {
			for _, s := range r.Servers {
				all = append(all, servertest.AccountDetail(t, s, monitor.JszOptions{Account: "LIM", Consumer: true}))
			}
			return all
		}
		r.Until("the backlog on one server, and the account's storage on each", func() bool {
			var pending, stored uint64
			for _, d := range details() {
				for _, st := range d.Streams {
					stored += st.State.Bytes
					for _, c := range st.Consumer {
						pending += c.NumPending
					}
				}
			}
			return pending == 7 && !slices.ContainsFunc(details(), func(d *monitor.AccountDetail) bool { return d.Store != stored })
		})
		for _, s := range r.Servers {
			if d := servertest.AccountDetail(t, s, monitor.JszOptions{Account: "LIM"}); d.ReservedStore != 10<<30 || d.ReservedMemory != 1<<30 {
				t.Errorf("the limits are %d and %d", d.ReservedStore, d.ReservedMemory)
			}
			if d := servertest.AccountDetail(t, s, monitor.JszOptions{Account: "APP"}); d.ReservedStore != 1<<64-1 {
				t.Errorf("an account without limits may store %d", d.ReservedStore)
			}
		}
	})
}

// TestAccountSumsUpItsStreams checks that each stream of an account is counted on the server that
// leads it, and that streams of other accounts are not counted.
func TestAccountSumsUpItsStreams(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		lim := r.As(t, "lim", 0)
		for _, name := range []string{"SUM1", "SUM3"} {
			r.Must(lim, "STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"subjects":[%q],"num_replicas":%s}`, name, name, name[3:]))
			defer r.Must(lim, "STREAM.DELETE."+name, nil)
			if _, err := lim.RequestWithContext(r.Ctx, name, []byte("hello")); err != nil {
				t.Fatal(err)
			}
		}
		r.Stream("SUMELSEWHERE", 1)
		var streams, messages int
		for _, m := range askServers(r, lim, "$SYS.REQ.ACCOUNT.PING.STATZ", `{"led":true}`) {
			var doc struct{ Data monitor.Accstatz }
			if err := json.Unmarshal(m, &doc); err != nil || len(doc.Data.Accounts) != 1 || doc.Data.Accounts[0].Led == nil {
				t.Fatalf("%s: %v", m, err)
			}
			led := doc.Data.Accounts[0].Led
			streams, messages = streams+led.Streams, messages+int(led.Messages)
		}
		if streams != 2 || messages != 2 {
			t.Errorf("%d streams with %d messages", streams, messages)
		}
	})
}

// askServers sends a request and returns the answers of all servers.
func askServers(r *servertest.APICluster, nc *nats.Conn, subj, body string) (answers [][]byte) {
	r.T.Helper()
	inbox := nats.NewInbox()
	sub, err := nc.SubscribeSync(inbox)
	if err != nil {
		r.T.Fatal(err)
	}
	defer sub.Unsubscribe()
	if err := nc.PublishRequest(subj, inbox, []byte(body)); err != nil {
		r.T.Fatal(err)
	}
	for range r.Servers {
		m, err := sub.NextMsg(basetest.Patience)
		if err != nil {
			r.T.Fatalf("%s: %d answers, then %v", subj, len(answers), err)
		}
		answers = append(answers, m.Data)
	}
	return answers
}

func TestRoutezHasSubscriptions(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		for _, s := range r.Servers {
			subs := 0
			for _, route := range s.Monitor().Routez(monitor.RoutezOptions{SubscriptionsDetail: true}).Routes {
				if int(route.NumSubs) != len(route.Detail) {
					t.Errorf("a route of %s counts %d subscriptions and lists %d", s.Name(), route.NumSubs, len(route.Detail))
				}
				subs += len(route.Detail)
			}
			if subs == 0 {
				t.Errorf("the routes of %s list no subscriptions", s.Name())
			}
		}
	})
}

// TestConsumersAreCountedOnce checks that an R1 consumer is counted on one server, although every
// replica of its stream has its state.
func TestConsumersAreCountedOnce(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("CCO", 3)
		r.Consumer("CCO", "one", `"num_replicas":1`)
		r.Consumer("CCO", "all", "")
		r.Until("all servers have the consumers", func() bool {
			replicas, counted, led := 0, 0, 0
			for _, s := range r.Servers {
				if st := s.Node().Stream("APP", "CCO"); st != nil {
					all, here := source.ConsumersOf(st)
					replicas, counted, led = replicas+1, counted+all, led+here
				}
			}
			return replicas == 3 && counted == 4 && led == 2
		})
	})
}

// Describing an account costs the same, however many streams other accounts have.
func TestJszOfAnAccountIgnoresOtherStreams(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const idle, streams = 200, 100
		text := `listen: "127.0.0.1:-1", jetstream: enabled, accounts { BUSY { jetstream: enabled, users: [{user: busy, password: pw}] }`
		for i := range idle {
			text += fmt.Sprintf("\nA%d { jetstream: enabled }", i)
		}
		s := servertest.Start(t, text+"}")
		bytesForEach := func() int {
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			z, err := s.Monitor().Jsz(monitor.JszOptions{Streams: true, Limit: idle})
			runtime.ReadMemStats(&after)
			if err != nil || len(z.AccountDetails) != idle {
				t.Fatalf("%v, %v", z, err)
			}
			return int(after.TotalAlloc-before.TotalAlloc) / idle
		}
		least := func() int { return min(bytesForEach(), bytesForEach(), bytesForEach()) } // the first fills pools
		alone, nc := least(), servertest.Connect(t, s, "busy")
		for i := range streams {
			servertest.Ask(t, nc, fmt.Sprint("$JS.API.STREAM.CREATE.S", i), fmt.Sprintf(`{"name":"S%d","storage":"memory"}`, i))
		}
		if d := servertest.AccountDetail(t, s, monitor.JszOptions{Account: "BUSY", Streams: true}); len(d.Streams) != streams || d.Streams[2].Name != "S10" {
			t.Fatalf("%d streams, or not by name", len(d.Streams))
		}
		// A list of all streams would take 8 bytes for each.
		if more := least() - alone; more > 4*streams {
			t.Errorf("an account takes %d bytes more beside %d streams of another", more, streams)
		}
	})
}

// Each call to a silent server takes a second of virtual time, which so counts the calls in a row.
func TestJszAsksEachServerOnceForAllAccounts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const accounts = 100
		text := "accounts {"
		for i := range accounts {
			text += fmt.Sprintf("\nA%02d { jetstream: enabled, users: [{user: u%[1]d, password: pw}] }", i)
		}
		c := servertest.StartClusterWith(t, 3, text+"}")
		nc := servertest.Connect(t, c.Servers[0], "u42")
		servertest.Ask(t, nc, "$JS.API.STREAM.CREATE.S", `{"name":"S","num_replicas":1}`)
		request(t, nc, "S", "hello")
		for _, s := range c.Servers {
			z, err := s.Monitor().Jsz(monitor.JszOptions{Accounts: true})
			if err != nil || len(z.AccountDetails) != accounts {
				t.Fatalf("%v, %v", z, err)
			}
			for _, a := range z.AccountDetails {
				if (a.Store > 0) != (a.Name == "A42") {
					t.Errorf("%s says that %s stores %d bytes", s.Name(), a.Name, a.Store)
				}
			}
		}
		c.Host(2).LosePower()
		began := time.Now()
		if _, err := c.Servers[0].Monitor().Jsz(monitor.JszOptions{Accounts: true}); err != nil || time.Since(began).Round(time.Second) != time.Second {
			t.Errorf("the answer took %v: %v", time.Since(began), err)
		}
	})
}
