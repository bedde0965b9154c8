package server_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// This file checks when a delivery gets a stamp, and what the stock Go client makes of it.

// linkedSites are a hub and its edges. Each has its name as its domain.
type linkedSites struct {
	*servertest.Cluster
	t       *testing.T
	servers map[string][]int
}

// planSites configures a hub and edges of the given size. The servers of an edge dial different
// servers of the hub. All have the configuration in more.
func planSites(t *testing.T, size int, more string, edges ...string) *linkedSites {
	s := &linkedSites{Cluster: &servertest.Cluster{T: t}, t: t, servers: make(map[string][]int)}
	leaves := virtualtest.FreeAddresses(t, size)
	for _, name := range append([]string{"hub"}, edges...) {
		routes := virtualtest.FreeAddresses(t, size)
		for i := range size {
			text := fmt.Sprintf("server_name: %s%d, listen: '127.0.0.1:-1', jetstream { store_dir: /store, domain: %[1]s }\n", name, i)
			if size > 1 {
				text += fmt.Sprintf("cluster { name: %s, listen: %q, routes: ['nats://%s'] }\n", name, routes[i], strings.Join(routes, "', 'nats://"))
			}
			if name == "hub" {
				text += fmt.Sprintf("leafnodes { listen: %q, no_advertise: true }\n", leaves[i])
			} else {
				text += fmt.Sprintf("leafnodes { remotes: [{url: 'nats-leaf://%s'}] }\n", leaves[i])
			}
			s.servers[name] = append(s.servers[name], len(s.Configs))
			s.Configs = append(s.Configs, text+more)
		}
	}
	s.Servers = make([]*server.Server, len(s.Configs))
	return s
}

func (s *linkedSites) start() *linkedSites {
	s.StartAll()
	time.Sleep(3 * time.Second)
	return s
}

// client connects to a server of a site. Each error that the client reports fails the test.
func (s *linkedSites) client(site string, i int) *nats.Conn {
	nc, _ := s.Connect(s.servers[site][i])
	nc.SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) {
		s.t.Errorf("a client of %s reports: %v", site, err)
	})
	return nc
}

// orders gives a site the stream ORDERS, with the consumer w and n messages.
func (s *linkedSites) orders(site string, n int) *nats.Conn {
	nc := s.client(site, 0)
	mustAPI(s.t, nc, "STREAM.CREATE.ORDERS", fmt.Sprintf(`{"name":"ORDERS","subjects":[%q],"num_replicas":%d}`, site, len(s.servers[site])))
	mustAPI(s.t, nc, "CONSUMER.CREATE.ORDERS.w", `{"stream_name":"ORDERS","config":{"durable_name":"w",`+explicitAcks+`}}`)
	time.Sleep(time.Second)
	for range n {
		request(s.t, nc, site, "")
	}
	return nc
}

var leadingZero = regexp.MustCompile(`\.0[0-9]+\.`)

// receivePushed acknowledges a site's first order from a push consumer, and waits for heartbeats.
func receivePushed(t *testing.T, worker *nats.Conn, site string, isStamped bool) {
	t.Helper()
	js, err := worker.JetStream(nats.Domain(site))
	if err != nil {
		t.Fatal(err)
	}
	sub, err := js.SubscribeSync(site, nats.IdleHeartbeat(time.Second))
	if err != nil {
		t.Fatal(err)
	}
	job, err := sub.NextMsg(basetest.Patience)
	if err != nil {
		t.Fatal(err)
	}
	if leadingZero.MatchString(job.Reply) != isStamped {
		t.Errorf("the job of %s has the ack subject %s", site, job.Reply)
	}
	if meta, err := job.Metadata(); err != nil || meta.Sequence.Consumer != 1 || time.Since(meta.Timestamp).Abs() > time.Hour {
		t.Errorf("the client reads %s as %+v: %v", job.Reply, meta, err)
	}
	if err := job.AckSync(); err != nil {
		t.Errorf("%s: %v", job.Reply, err)
	}
	time.Sleep(3 * time.Second)
	if info, err := sub.ConsumerInfo(); err != nil || info.AckFloor.Stream != 1 {
		t.Errorf("the consumer has not finished its job: %+v, %v", info, err)
	}
}

func TestLinkedClustersNeedNoStamps(t *testing.T) {
	for owner, other := range map[string]string{"edge": "hub", "hub": "edge"} {
		virtualtest.Case(t, owner, func(t *testing.T) {
			s := planSites(t, 3, "", "edge").start()
			local := s.orders(owner, 1)
			for i := range 3 {
				receivePushed(t, s.client(other, i), owner, false)
			}
			request(t, local, nextOrder(t, s.client(other, 1), "$JS."+owner+".API").Reply, "+ACK")
			if unfinished(t, local) != 0 {
				t.Error("the ack does not count on the consumer's own side")
			}
		})
	}
}

// Each edge has a mirror on one server, and these dial different servers of the hub. So no server
// of the hub sees both streams on its own links.
func TestEqualEdgesOfDifferentHubServers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := planSites(t, 2, "", "east", "west")
		s.Configs[s.servers["east"][0]] += "server_tags: [stores]"
		s.Configs[s.servers["west"][1]] += "server_tags: [stores]"
		s.start()
		hub, east, west := s.client("hub", 0), s.client("east", 0), s.client("west", 1)
		mustAPI(t, hub, "STREAM.CREATE.ALL", `{"name":"ALL","num_replicas":1}`)
		request(t, hub, "ALL", "")
		for _, nc := range []*nats.Conn{east, west} {
			mustAPI(t, nc, "STREAM.CREATE.ORDERS", `{"name":"ORDERS","placement":{"tags":["stores"]},"mirror":{"name":"ALL","external":{"api":"$JS.hub.API"}}}`)
			mustAPI(t, nc, "CONSUMER.CREATE.ORDERS.w", `{"stream_name":"ORDERS","config":{"durable_name":"w",`+explicitAcks+`}}`)
			untilMessages(t, nc, "ORDERS", 1)
		}
		nextOrder(t, west, "$JS.API")
		request(t, hub, nextOrder(t, hub, "$JS.east.API").Reply, "+ACK")
		if first, second := unfinished(t, east), unfinished(t, west); first != 0 || second != 1 {
			t.Errorf("the edges have %d and %d jobs, want 0 and 1", first, second)
		}

		mustAPI(t, west, "STREAM.DELETE.ORDERS", "")
		time.Sleep(time.Second)
		request(t, hub, "ALL", "")
		if job := nextOrder(t, hub, "$JS.east.API"); leadingZero.MatchString(job.Reply) {
			t.Errorf("the only stream of its name has the ack subject %s", job.Reply)
		}
	})
}

// The Go client compares the consumer sequence of a heartbeat with that of the last delivery, as
// text. Version 2 of the ack subject names the domain, so it needs no stamp.
func TestEqualNamesShowNoGap(t *testing.T) {
	for _, isVersion2 := range []bool{false, true} {
		virtualtest.Case(t, fmt.Sprint("version 2 ", isVersion2), func(t *testing.T) {
			s := planSites(t, 3, fmt.Sprintf("feature_flags { js_ack_fc_v2: %t }", isVersion2), "edge").start()
			hub, edge := s.orders("hub", 1), s.orders("edge", 1)
			receivePushed(t, hub, "edge", !isVersion2)
			receivePushed(t, edge, "hub", !isVersion2)
		})
	}
}

// A job may still have a stamp in the other layout that the last release writes.
func TestStampsOutlastAnUpgrade(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := planSites(t, 3, "", "edge").start()
		hub, edge := s.orders("hub", 2), s.orders("edge", 2)
		plain, stamp := api.CutStamp(nextOrder(t, hub, "$JS.edge.API").Reply)
		before, after := api.OldStampLayout.Put(stamp, plain), nextOrder(t, hub, "$JS.edge.API").Reply
		const sequence, timestamp = 6, 7
		if old, now := strings.Split(before, "."), strings.Split(after, "."); old[sequence][0] != '0' || old[timestamp][0] == '0' || now[sequence] != "2" {
			t.Errorf("the ack subject is %s in the old layout, and %s in the new one", before, after)
		}
		request(t, hub, before, "+ACK")
		request(t, hub, after, "+ACK")
		if own, other := unfinished(t, hub), unfinished(t, edge); own != 2 || other != 0 {
			t.Errorf("the hub has %d jobs and the edge %d, want 2 and 0", own, other)
		}
	})
}

// The hub mirrors a bucket of its edge under the same name. Some clients read a number with a
// leading zero as octal.
func TestWatchersGetNoStamps(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := planSites(t, 1, "", "edge").start()
		hub, edge := s.client("hub", 0), s.client("edge", 0)
		mustAPI(t, edge, "STREAM.CREATE.KV_k", `{"name":"KV_k","subjects":["$KV.k.>"]}`)
		mustAPI(t, hub, "STREAM.CREATE.KV_k", `{"name":"KV_k","mirror":{"name":"KV_k","external":{"api":"$JS.edge.API"}}}`)
		request(t, edge, "$KV.k.a", "text")
		untilMessages(t, hub, "KV_k", 1)
		for domain, nc := range map[string]*nats.Conn{"edge": hub, "hub": edge} {
			js, err := nc.JetStream(nats.Domain(domain))
			if err != nil {
				t.Fatal(err)
			}
			sub, err := js.SubscribeSync("", nats.BindStream("KV_k"), nats.OrderedConsumer())
			if err != nil {
				t.Fatal(err)
			}
			if m, err := sub.NextMsg(basetest.Patience); err != nil || leadingZero.MatchString(m.Reply) {
				t.Errorf("the reader of %s gets %+v: %v", domain, m, err)
			}
		}
		addWorkers(t, edge, "KV_k", `"ack_policy":"none"`)
		countsBytesAlike(t, hub, "$JS.edge.API.CONSUMER.MSG.NEXT.KV_k.W", limitedPull)
	})
}

// Many workers acknowledge whatever they get. The namesake has the same message in flight.
func TestNeedlessAckFinishesNoNamesake(t *testing.T) {
	for _, namesake := range []string{"hub", "west"} {
		virtualtest.Case(t, namesake, func(t *testing.T) {
			s := planSites(t, 1, "", "east", "west").start()
			owner, hub, east := s.orders(namesake, 1), s.client("hub", 0), s.client("east", 0)
			mustAPI(t, east, "STREAM.CREATE.ORDERS", `{"name":"ORDERS","mirror":{"name":"ORDERS","external":{"api":"$JS.`+namesake+`.API"}}}`)
			mustAPI(t, east, "CONSUMER.CREATE.ORDERS.w", `{"stream_name":"ORDERS","config":{"durable_name":"w","ack_policy":"none"}}`)
			nextOrder(t, owner, "$JS.API")
			published(t, hub, &nats.Msg{Subject: nextOrder(t, hub, "$JS.east.API").Reply})
			if unfinished(t, owner) != 1 {
				t.Error("the namesake's job is finished")
			}
		})
	}
}

// A trace shows each link that the hub considers for a message.
func TestAckIsOfferedToNoOtherEdge(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := planSites(t, 1, "", "east", "west", "north").start()
		for _, edge := range []string{"east", "west", "north"} {
			s.orders(edge, 1)
		}
		hub := s.orders("hub", 1)
		for domain, want := range map[string]int{"hub": 0, "east": 1} {
			traces := servertest.Subscribe(t, hub, nats.NewInbox(), "")
			published(t, hub, &nats.Msg{Subject: nextOrder(t, hub, "$JS."+domain+".API").Reply, Header: nats.Header{"Nats-Trace-Dest": {traces.Subject}}})
			links, own := 0, 0
			for m, err := traces.NextMsg(time.Second); err == nil; m, err = traces.NextMsg(time.Second) {
				if !strings.Contains(string(m.Data), "Nats-Trace-Hop") {
					links, own = strings.Count(string(m.Data), `"hop":`), own+1
				}
			}
			if links != want || own != 1 {
				t.Errorf("an ack for %s is offered to %d links, by %d traces of the hub", domain, links, own)
			}
		}
	})
}

// The hub gathers a work queue that both edges have, and only one of them gets orders.
func TestFlowControlReachesNoOtherEdge(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := planSites(t, 1, "", "east", "west").start()
		hub, east, west := s.client("hub", 0), s.client("east", 0), s.client("west", 0)
		const queue = `{"name":"SALES","subjects":[%q],"retention":"workqueue"}`
		mustAPI(t, east, "STREAM.CREATE.SALES", fmt.Sprintf(queue, "east"))
		mustAPI(t, west, "STREAM.CREATE.SALES", fmt.Sprintf(queue, "west"))
		mustAPI(t, hub, "STREAM.CREATE.ALL", `{"name":"ALL","sources":[
			{"name":"SALES","external":{"api":"$JS.east.API"}},{"name":"SALES","external":{"api":"$JS.west.API"}}]}`)
		request(t, west, "west", "")
		untilMessages(t, west, "SALES", 0)
		time.Sleep(3 * time.Second)
		toWest := func() int64 { return s.Servers[s.servers["west"][0]].Leaves().Links()[0].InMsgs }
		before := toWest()
		for range 8 {
			request(t, east, "east", "")
			untilMessages(t, east, "SALES", 0)
		}
		untilMessages(t, hub, "ALL", 9)
		if n := toWest() - before; n != 0 {
			t.Errorf("the other edge has got %d messages", n)
		}
	})
}

// The edge plays nats-server, and has a consumer with the names of the hub's.
func TestUncountedStampIsLogged(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := planSites(t, 1, "", "edge").start()
		hub := s.orders("hub", 0)
		s.orders("edge", 0)
		asOlderEdge(t, s.Servers[0], "LS+ $JS.older.API.>\r\nLS+ $JS.ACK.ORDERS.w.*.*.*.*.*\r\n")
		time.Sleep(time.Second)
		for _, c := range []struct {
			domain, stream, body string
			lines                int
		}{
			{"edge", "ORDERS", limitedPull, 0}, {"older", "OTHER", limitedPull, 0}, {"older", "ORDERS", "9", 0},
			{"older", "ORDERS", limitedPull, 1}, {"older", "ORDERS", limitedPull, 1},
		} {
			published(t, hub, &nats.Msg{Subject: "$JS." + c.domain + ".API.CONSUMER.MSG.NEXT." + c.stream + ".w", Reply: "inbox", Data: []byte(c.body)})
			if n := s.Logged("may exceed its max_bytes"); n != c.lines {
				t.Errorf("the log has %d warnings after %v", n, c)
			}
		}
	})
}

func TestInvalidInterestOfALeafIsIgnored(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := planSites(t, 2, "").start()
		asOlderEdge(t, s.Servers[0], "LS+ $JS.ACK.\r\nLS+ $JS.ACK..a\r\nLS+ a.\r\nLS+ >.a q 1\r\nLS+ valid\r\n")
		time.Sleep(time.Second)
		other := s.Servers[1]
		if s.Logged("closed") > 0 || !other.Router().HasPeerInterest(other.Accounts().Account("$G"), "valid") {
			t.Error("a link was closed")
		}
	})
}

// The same through an import, which claims all acks.
func TestNeedlessAckOfAnImporterFinishesNoOwnJob(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		shop, office := shopAndOffice(t, `{service: {account: SHOP, subject: "$JS.ACK.>"}}`)
		holdJob(t, office, "jobs")
		feed := servertest.Subscribe(t, office, "from.shop", "")
		mustAPI(t, shop, "STREAM.CREATE.JOBS", `{"name":"JOBS"}`)
		addWorkers(t, shop, "JOBS", `"deliver_subject":"from.shop","ack_policy":"none"`)
		request(t, shop, "JOBS", "")
		m, err := feed.NextMsg(basetest.Patience)
		if err != nil {
			t.Fatal(err)
		}
		published(t, office, &nats.Msg{Subject: m.Reply})
		time.Sleep(time.Second)
		untilMessages(t, office, "JOBS", 1)
	})
}

// An edge of nats-server may take acks by a pattern that names no stream. The hub's stream has no
// consumer, and would still keep a plain ack from leaving.
func TestDeliveryOfAnOlderEdgeMayNeedAnAck(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := planSites(t, 1, "").start()
		hub := s.client("hub", 0)
		jobs := servertest.Subscribe(t, hub, "work", "")
		mustAPI(t, hub, "STREAM.CREATE.ORDERS", `{"name":"ORDERS"}`)
		asOlderEdge(t, s.Servers[0], "LS+ $JS.ACK.>\r\nLMSG work $JS.ACK.ORDERS.w.1.1.1.1.0 0\r\n\r\n")
		if job, err := jobs.NextMsg(basetest.Patience); err != nil || !leadingZero.MatchString(job.Reply) {
			t.Errorf("the worker gets %+v: %v", job, err)
		}
	})
}

// The edge may not publish to the subjects of acks, so only a delivery makes the hub ask for them.
func TestConsumerIsRecreatedWithAcks(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		hub, edge := hubAndEdge(t, `publish: sales`, "")
		jobs := servertest.Subscribe(t, edge, "work", "")
		mustAPI(t, hub, "STREAM.CREATE.JOBS", `{"name":"JOBS"}`)
		request(t, hub, "JOBS", "")
		for _, policy := range []string{`"ack_policy":"none"`, explicitAcks} {
			addWorkers(t, hub, "JOBS", `"deliver_subject":"work",`+policy)
			job, err := jobs.NextMsg(basetest.Patience)
			if err != nil {
				t.Fatal(err)
			}
			if policy == explicitAcks {
				request(t, edge, job.Reply, "+ACK")
			}
			mustAPI(t, hub, "CONSUMER.DELETE.JOBS.W", "")
		}
	})
}

// The ack of a job from an edge that is offline has the stamp of no link. It must not reach an edge
// from which no stamped delivery has come.
func TestAckForALostEdgeReachesNoOther(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := planSites(t, 1, "", "east", "west").start()
		s.orders("east", 1).Close()
		overheard, worker := servertest.Subscribe(t, s.orders("west", 1), "$JS.ACK.>", ""), s.client("hub", 0)
		job := nextOrder(t, worker, "$JS.east.API")
		s.Stop(s.servers["east"][0])
		time.Sleep(time.Second)
		published(t, worker, &nats.Msg{Subject: job.Reply})
		if m, err := overheard.NextMsg(time.Second); err == nil {
			t.Errorf("the other edge hears %s", m.Subject)
		}
	})
}
