package server_test

import (
	"bufio"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/nats-io/nats.go"

	"weir/internal/auth/account"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// endReader is a client that reads its connection to the end. Only then does it acknowledge its
// messages and close its side.
type endReader struct {
	conn  net.Conn
	ended chan struct{}
	// pause is how long it waits between the end and its acks. Set it before the server stops.
	pause atomic.Int64
	count atomic.Int64
	acks  map[string][]string // by consumer; complete when ended is closed
}

func startEndReader(t *testing.T, s *server.Server, login string) *endReader {
	t.Helper()
	r := &endReader{conn: virtualtest.Dial(t, s.Clients().Addr().String()), ended: make(chan struct{}), acks: map[string][]string{}}
	r.send(`CONNECT {"verbose":false,"headers":true%s}`, login)
	go func() {
		defer close(r.ended)
		defer r.conn.Close()
		in := bufio.NewReader(r.conn)
		for {
			line, err := in.ReadString('\n')
			if err != nil {
				break
			}
			if words := strings.Fields(line); len(words) == 5 && words[0] == "MSG" {
				r.acks[words[2]] = append(r.acks[words[2]], words[3])
				r.count.Add(1)
			}
		}
		time.Sleep(time.Duration(r.pause.Load()))
		var all strings.Builder
		for _, list := range r.acks {
			for _, subject := range list {
				fmt.Fprintf(&all, "PUB %s 0\r\n\r\n", subject)
			}
		}
		io.WriteString(r.conn, all.String()) // a failure shows as pending messages
	}()
	return r
}

func (r *endReader) send(format string, args ...any) { fmt.Fprintf(r.conn, format+"\r\n", args...) }

const endlessPull = `{"batch":100000,"expires":60000000000}`

func (r *endReader) pull(prefix, consumer string) {
	r.send("SUB _INBOX.%s %[1]s", consumer)
	r.send("PUB %s.CONSUMER.MSG.NEXT.S.%s _INBOX.%[2]s %d\r\n%s", prefix, consumer, len(endlessPull), endlessPull)
}

// stopKinds are the consumers of the stream S in these tests. Each has one reader.
var stopKinds = map[string]string{
	"pull-none":     `"ack_policy":"none"`,
	"pull-all":      `"ack_policy":"all"`,
	"pull-explicit": `"ack_policy":"explicit"`,
	"pull-gated":    `"ack_policy":"explicit","max_deliver":1`,
	"push-none":     `"ack_policy":"none","deliver_subject":"deliver.push-none"`,
	"push-all":      `"ack_policy":"all","max_deliver":3,"deliver_subject":"deliver.push-all"`,
	"push-group":    `"ack_policy":"explicit","deliver_subject":"deliver.push-group","deliver_group":"g"`,
	"push-ordered":  `"ack_policy":"none","max_deliver":1,"flow_control":true,"idle_heartbeat":5000000000,"deliver_subject":"deliver.push-ordered"`,
}

// stopScene has a stream S with all stopKinds, and their readers on the server that stops.
type stopScene struct {
	t             *testing.T
	admin         *nats.Conn
	pulls, pushes *endReader
}

func newStopScene(t *testing.T, admin *nats.Conn, stream string) *stopScene {
	mustAPI(t, admin, "STREAM.CREATE.S", `{"name":"S",`+stream+`}`)
	for name, config := range stopKinds {
		mustAPI(t, admin, "CONSUMER.CREATE.S."+name, fmt.Sprintf(`{"stream_name":"S","config":{"durable_name":%q,%s}}`, name, config))
	}
	return &stopScene{t: t, admin: admin}
}

// runOn moves all consumers to a server.
func (s *stopScene) runOn(name string) {
	for consumer := range stopKinds {
		if s.info(consumer, "cluster", "leader") != name {
			mustAPI(s.t, s.admin, "CONSUMER.LEADER.STEPDOWN.S."+consumer, fmt.Sprintf(`{"placement":{"preferred":%q}}`, name))
			basetest.Until(s.t, "the consumer has moved", func() bool { return s.info(consumer, "cluster", "leader") == name })
		}
	}
}

func (s *stopScene) info(consumer string, path ...string) string {
	return servertest.Pick(s.t, mustAPI(s.t, s.admin, "CONSUMER.INFO.S."+consumer, ""), path...)
}

// read connects the readers. prefix is that of the API.
func (s *stopScene) read(at *server.Server, login, prefix string) {
	s.pulls, s.pushes = startEndReader(s.t, at, login), startEndReader(s.t, at, login)
	for name := range stopKinds {
		switch {
		case strings.HasPrefix(name, "pull"):
			s.pulls.pull(prefix, name)
		case name == "push-group":
			s.pushes.send("SUB deliver.%s g %[1]s", name)
		default:
			s.pushes.send("SUB deliver.%s %[1]s", name)
		}
	}
	time.Sleep(time.Second)
}

// stopUnderLoad calls stop while messages flow to the readers.
func (s *stopScene) stopUnderLoad(stop func()) {
	var publisher sync.WaitGroup
	publisher.Go(func() {
		for _, r := range []*endReader{s.pulls, s.pushes} {
			for ended := false; !ended; {
				select {
				case <-r.ended:
					ended = true
				case <-time.After(3 * time.Millisecond):
					s.admin.Publish("S", nil) // fails once a single server has closed this connection
				}
			}
		}
	})
	basetest.Until(s.t, "messages flow", func() bool { return s.pulls.count.Load() > 20 && s.pushes.count.Load() > 20 })
	stop()
	publisher.Wait()
}

// check compares the consumers with what the readers have got.
func (s *stopScene) check() {
	time.Sleep(time.Second)
	for name := range stopKinds {
		got := len(s.pulls.acks[name]) + len(s.pushes.acks[name])
		if got == 0 {
			s.t.Errorf("%s: the reader got nothing", name)
			continue
		}
		if !strings.Contains(stopKinds[name], `"none"`) {
			// A gated delivery that was withdrawn is pending, and is the next that a client gets.
			if floor := s.info(name, "ack_floor", "stream_seq"); floor != fmt.Sprint(got) {
				s.t.Errorf("%s: the reader has acknowledged %d messages, and the ack floor is %s", name, got, floor)
			}
			if strings.Contains(stopKinds[name], "max_deliver") {
				s.checkNext(name, got+1)
				continue
			}
		}
		if made := s.info(name, "delivered", "stream_seq"); made != fmt.Sprint(got) {
			s.t.Errorf("%s: %d of %s deliveries have arrived", name, got, made)
		}
	}
}

// checkNext checks that the next client of a consumer gets a message at once.
func (s *stopScene) checkNext(consumer string, want int) {
	request(s.t, s.admin, "S", "")
	sub := servertest.Subscribe(s.t, s.admin, "deliver."+consumer, "")
	defer sub.Unsubscribe()
	if strings.HasPrefix(consumer, "pull") {
		s.admin.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S."+consumer, sub.Subject, nil)
	}
	m, err := sub.NextMsg(time.Second)
	if err != nil {
		s.t.Fatalf("%s: %v", consumer, err)
	}
	if about, err := m.Metadata(); err != nil || about.Sequence.Stream != uint64(want) || about.NumDelivered != 1 {
		s.t.Errorf("%s: the next client gets %s, not the first delivery of message %d", consumer, m.Reply, want)
	}
}

// stopModes are the two ways to stop a server.
var stopModes = map[string]func(*testing.T, *server.Server){
	"shutdown": func(_ *testing.T, s *server.Server) { s.Shutdown() },
	"lame duck": func(t *testing.T, s *server.Server) {
		s.LameDuck(t.Context())
		s.Shutdown()
	},
}

const noGrace = "lame_duck_grace_period: 0\n"

// slowLines makes sure that deliveries are under way between servers at any moment.
func slowLines(t *testing.T, from string, to ...string) {
	for _, other := range to {
		virtualtest.Network(t).SetLine(from, other, virtual.Line{Delay: 5 * time.Millisecond})
	}
}

// TestStopLosesNoDelivery stops n1. Its clients get every delivery that was made for them, and
// their last acks count.
func TestStopLosesNoDelivery(t *testing.T) {
	for name, c := range map[string]struct {
		servers  int
		replicas int
		runs     string
	}{
		"single server":         {servers: 1, replicas: 1},
		"on the same server":    {servers: 3, replicas: 3, runs: "n1"},
		"on another server":     {servers: 3, replicas: 3, runs: "n2"},
		"with its only replica": {servers: 3, replicas: 1, runs: "n1"},
	} {
		for mode, stop := range stopModes {
			virtualtest.Case(t, name+", "+mode, func(t *testing.T) {
				cl := &servertest.Cluster{T: t, Servers: make([]*server.Server, c.servers)}
				routes := virtualtest.FreeAddresses(t, c.servers)
				for i, r := range routes {
					cl.Configs = append(cl.Configs, fmt.Sprintf(noGrace+`server_name: n%d, server_tags: [n%[1]d], listen: "127.0.0.1:-1", jetstream { store_dir: %q }`, i+1, t.TempDir()))
					if c.servers > 1 {
						cl.Configs[i] += fmt.Sprintf(`, cluster { name: test, listen: %q, routes: [ "nats://%s" ] }`, r, strings.Join(routes, `", "nats://`))
					}
				}
				cl.StartAll()
				admin, _ := cl.Connect(c.servers - 1)
				stream := fmt.Sprintf(`"num_replicas":%d`, c.replicas)
				if c.replicas < c.servers {
					stream += `,"placement":{"tags":["n1"]}`
				}
				s := newStopScene(t, admin, stream)
				if c.replicas > 1 {
					s.runOn(c.runs)
				}
				slowLines(t, "n1", "n2", "n3")
				s.read(cl.Servers[0], "", "$JS.API")
				s.stopUnderLoad(func() { stop(t, cl.Servers[0]) })
				if c.replicas == 1 {
					cl.Start(0)
					cl.Ready(0)
					s.admin, _ = cl.Connect(0)
				}
				s.check()
			})
		}
	}
}

func TestStopLosesNoDeliveryToAnotherAccount(t *testing.T) {
	for mode, stop := range stopModes {
		virtualtest.Case(t, mode, func(t *testing.T) {
			c := servertest.StartClusterWith(t, 3, noGrace+servertest.ImportAccounts)
			s := newStopScene(t, c.ConnectAs(2, "a"), `"num_replicas":3`)
			s.runOn("n2")
			slowLines(t, "n1", "n2", "n3")
			s.read(c.Servers[0], `,"user":"b","pass":"b"`, "fromA")
			s.stopUnderLoad(func() { stop(t, c.Servers[0]) })
			s.check()
		})
	}
}

// A consumer on another server has found its client, and is still reading the messages for it when
// the client's server stops.
func TestStopWaitsForATurnUnderWay(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartCluster(t, 3)
		var isSlow atomic.Bool
		reading := make(chan struct{})
		c.WrapDisk = func(disk vfs.FS) vfs.FS {
			return errorfs.Wrap(disk, errorfs.InjectorFunc(func(op errorfs.Op) error {
				if op.Kind == errorfs.OpFileReadAt && strings.HasSuffix(op.Path, ".seg") && isSlow.CompareAndSwap(true, false) {
					close(reading)
					time.Sleep(500 * time.Millisecond)
				}
				return nil
			}))
		}
		admin, _ := c.Connect(2)
		s := newStopScene(t, admin, `"num_replicas":3`)
		request(t, admin, "S", "")
		c.Stop(1)
		c.Start(1)
		c.Ready(1)
		time.Sleep(time.Minute)
		s.runOn("n2")
		r := startEndReader(t, c.Servers[0], "")
		isSlow.Store(true)
		r.pull("$JS.API", "pull-none")
		<-reading
		c.Stop(0)
		<-r.ended
		time.Sleep(time.Second)
		if got, made := r.count.Load(), s.info("pull-none", "delivered", "stream_seq"); got != 1 || made != "1" {
			t.Errorf("%d of %s deliveries have arrived", got, made)
		}
	})
}

// A client that is busy with a message when its server stops is silent for a while. The server must
// neither close the socket meanwhile, nor let consumers deliver to it.
func TestStopWaitsForABusyClient(t *testing.T) {
	for mode, stop := range stopModes {
		virtualtest.Case(t, mode, func(t *testing.T) {
			c := servertest.StartClusterWith(t, 3, noGrace)
			admin, _ := c.Connect(2)
			s := newStopScene(t, admin, `"num_replicas":3`)
			s.read(c.Servers[0], "", "$JS.API")
			s.pulls.pause.Store(int64(800 * time.Millisecond))
			s.stopUnderLoad(func() { stop(t, c.Servers[0]) })
			s.check()
		})
	}
}

// The manual states these bounds.
func TestStopIsDelayedBriefly(t *testing.T) {
	const slack = 100 * time.Millisecond
	virtualtest.Case(t, "a frozen server", func(t *testing.T) {
		c := servertest.StartCluster(t, 3)
		r := startEndReader(t, c.Servers[0], "")
		c.Servers[0].Node().Drain(t.Context())
		c.Host(1).Clock().Suspend()
		defer c.Host(1).Clock().Resume()
		began := time.Now()
		go c.Servers[0].Shutdown()
		<-r.ended
		if d := time.Since(began); d < time.Second || d > time.Second+slack {
			t.Errorf("the client was disconnected after %v", d)
		}
	})
	virtualtest.Case(t, "a publisher that does not close", func(t *testing.T) {
		s := servertest.Start(t, `jetstream: enabled`)
		mustAPI(t, servertest.Connect(t, s, ""), "STREAM.CREATE.S", `{"name":"S"}`)
		fmt.Fprint(virtualtest.Dial(t, s.Clients().Addr().String()), "CONNECT {}\r\nSUB _INBOX_app.a 1\r\nPUB S _INBOX_app.a 0\r\n\r\n")
		time.Sleep(time.Second)
		began := time.Now()
		s.Shutdown()
		if d := time.Since(began); d > time.Second/4 {
			t.Errorf("the stop took %v", d)
		}
	})
	for name, size := range map[string]int{"a client that does not close": 1, "a client that does not read": 1 << 20} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := servertest.Start(t, `jetstream: enabled`)
			fmt.Fprint(virtualtest.Dial(t, s.Clients().Addr().String()), "CONNECT {}\r\nSUB a 1\r\n")
			nc := servertest.Connect(t, s, "")
			time.Sleep(time.Second)
			for range 8 {
				nc.Publish("a", make([]byte, size))
			}
			nc.Flush()
			began := time.Now()
			s.Shutdown()
			if d := time.Since(began); d < time.Second || d > time.Second+slack {
				t.Errorf("the stop took %v", d)
			}
		})
	}
}

// In lame duck mode, the consumers of the remaining clients continue after each disconnection.
func TestLameDuckKeepsDeliveringToOthers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 3, noGrace)
		admin, _ := c.Connect(2)
		s := newStopScene(t, admin, `"num_replicas":3`)
		first := startEndReader(t, c.Servers[0], "")
		time.Sleep(time.Millisecond)
		s.read(c.Servers[0], "", "$JS.API")
		go c.Servers[0].LameDuck(t.Context())
		<-first.ended
		request(t, admin, "S", "")
		time.Sleep(50 * time.Millisecond)
		if got := s.pulls.count.Load() + s.pushes.count.Load(); got != int64(len(stopKinds)) {
			t.Errorf("%d of %d consumers have delivered", got, len(stopKinds))
		}
		<-s.pushes.ended
	})
}

// No other server can serve the pulls of a single server, so their clients are told.
func TestSingleServerEndsItsPulls(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, `jetstream: enabled`)
		nc := servertest.Connect(t, s, "")
		newStopScene(t, nc, `"num_replicas":1`)
		got := make(chan *nats.Msg, 1)
		sub, err := nc.ChanSubscribe(nc.NewInbox(), got)
		if err != nil {
			t.Fatal(err)
		}
		nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.S.pull-none", sub.Subject, []byte(endlessPull))
		time.Sleep(time.Second)
		s.Shutdown()
		if len(got) == 0 || (<-got).Header.Get("Description") != "Server Shutdown" {
			t.Error("the client was not told")
		}
	})
}

// A client that pulls again on its next server has no room for the rest of its former pull, which
// the handoff has passed on just before.
func TestPullAfterAStopReplacesTheFormerOne(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 3, noGrace)
		admin, _ := c.Connect(2)
		s := newStopScene(t, admin, `"num_replicas":3`)
		s.runOn("n1")
		former := startEndReader(t, c.Servers[0], "")
		former.pull("$JS.API", "pull-none")
		time.Sleep(time.Second)
		c.Servers[0].LameDuck(t.Context())
		<-former.ended
		next := startEndReader(t, c.Servers[1], "")
		next.send("SUB _INBOX.pull-none pull-none\r\nPUB $JS.API.CONSUMER.MSG.NEXT.S.pull-none _INBOX.pull-none 1\r\n2")
		time.Sleep(time.Second)
		for range 5 {
			request(t, admin, "S", "")
		}
		time.Sleep(time.Second)
		if got := next.count.Load(); got != 2 {
			t.Errorf("the client has asked for 2 messages, and got %d", got)
		}
	})
}

// wantDeliveries publishes a message, and checks how many deliveries the readers have got by then.
func (s *stopScene) wantDeliveries(want int) {
	s.t.Helper()
	request(s.t, s.admin, "S", "")
	time.Sleep(time.Second)
	if got := s.pulls.count.Load() + s.pushes.count.Load(); got != int64(want) {
		s.t.Errorf("the readers have got %d deliveries, want %d", got, want)
	}
}

// A server that is killed during its halt gets deliveries again after its restart.
func TestHaltEndsWithItsLink(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartCluster(t, 3)
		admin, _ := c.Connect(2)
		s := newStopScene(t, admin, `"num_replicas":3`)
		s.runOn("n2")
		resume := c.Servers[0].HaltDeliveries()
		c.Kill(0)
		resume() // reaches no other server
		c.Start(0)
		c.Ready(0)
		s.read(c.Servers[0], "", "$JS.API")
		s.wantDeliveries(len(stopKinds))
	})
}

func TestHaltHoldsTheServersOwnConsumers(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		srv := servertest.Start(t, `jetstream: enabled`)
		s := newStopScene(t, servertest.Connect(t, srv, ""), `"num_replicas":1`)
		s.read(srv, "", "$JS.API")
		resume := srv.HaltDeliveries()
		s.wantDeliveries(0)
		resume()
		s.wantDeliveries(2 * len(stopKinds))
	})
}

// n2 is so far away that its confirmation of one halt arrives during the next one.
func TestLateConfirmationEndsNoLaterHalt(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartCluster(t, 2)
		virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{Delay: 600 * time.Millisecond})
		c.Servers[0].HaltDeliveries()()
		began := time.Now()
		c.Servers[0].HaltDeliveries()()
		if d := time.Since(began); d < time.Second {
			t.Errorf("the second halt was confirmed after %v", d)
		}
	})
}

// The subscriptions of a leaving client get messages but are no interest, even later ones.
func TestLeavingClientIsNoInterest(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, "")
		nc := servertest.Connect(t, s, "")
		subs := []*nats.Subscription{servertest.Subscribe(t, nc, "before", ""), servertest.Subscribe(t, nc, "group", "g")}
		clients, _ := s.Clients().StopAccepting()
		clients.Withdraw()
		for _, sub := range append(subs, servertest.Subscribe(t, nc, "after", "")) {
			if s.Router().HasInterest(s.Accounts().Account(account.GlobalName), sub.Subject) {
				t.Errorf("%s has interest", sub.Subject)
			}
			nc.Publish(sub.Subject, nil)
			if _, err := sub.NextMsg(time.Second); err != nil {
				t.Errorf("%s: %v", sub.Subject, err)
			}
		}
	})
}

// Each disconnection in lame duck mode halts deliveries until the farthest server has answered.
func TestLameDuckSeldomWaitsForAFarServer(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 3, noGrace+"lame_duck_duration: 30s\n")
		for range 200 {
			startEndReader(t, c.Servers[0], "")
		}
		time.Sleep(time.Second)
		worker, _ := c.Connect(0)
		mustAPI(t, worker, "STREAM.CREATE.S", `{"name":"S","num_replicas":3}`)
		mustAPI(t, worker, "CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"durable_name":"c","ack_policy":"none"}}`)
		for range 400 {
			request(t, worker, "S", "")
		}
		const near = `{"placement":{"preferred":"n2"}}`
		virtualtest.Network(t).SetLine("n1", "n3", virtual.Line{Delay: 35 * time.Millisecond})
		go c.Servers[0].LameDuck(t.Context())
		time.Sleep(3 * time.Second)
		request(t, worker, "$JS.API.CONSUMER.LEADER.STEPDOWN.S.c", near) // refused if it runs there
		time.Sleep(time.Second)

		var waited time.Duration
		began := time.Now()
		for range 400 {
			asked := time.Now()
			request(t, worker, "$JS.API.CONSUMER.MSG.NEXT.S.c", "")
			waited += time.Since(asked)
			time.Sleep(10 * time.Millisecond)
		}
		// Halts take 70 of each 570 ms. With a pause of 100 ms, they would take two fifths.
		if all := time.Since(began); waited > all/4 {
			t.Errorf("the worker waited for %v of %v", waited, all)
		}
	})
}
