package main

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/peers"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// operator runs commands against the first server of a cluster.
type operator struct {
	*servertest.APICluster
	t    *testing.T
	user string
}

// want runs a command, and checks its exit status and its output. A text that begins with "!" must
// not be in the output.
func (o operator) want(command string, status int, texts ...string) {
	o.t.Helper()
	var out bytes.Buffer
	env := &environment{
		stdout: &out, stderr: &out, network: virtualtest.Host(o.t),
		natsOptions: []nats.Option{nats.SetCustomDialer(virtualtest.StockDialer(o.t)), nats.SkipHostLookup()},
	}
	got := env.run(append(strings.Fields(command), "-s", o.Servers[0].ClientURL(), "--user", o.user, "--password", "pw"))
	for _, text := range texts {
		text, absent := strings.CutPrefix(text, "!")
		if got != status || strings.Contains(oneLine(out.String()), text) == absent {
			o.t.Errorf("weir %s: status %d, want %d; %q should be absent: %t\n%s", command, got, status, text, absent, &out)
		}
	}
}

// startOperated starts n servers with further keys in their jetstream blocks.
func startOperated(t *testing.T, n int, keys string) operator {
	r := servertest.StartAPICluster(t, n)
	r.Shutdown()
	for i := range r.Configs {
		r.Configs[i] = strings.Replace(r.Configs[i], "max_mem: 10GB", "max_mem: 1MB, "+keys, 1) + "\nhttp: \"127.0.0.1:-1\""
	}
	r.StartAll()
	r.ConnectAll(t)
	return operator{r, t, "sys"}
}

func on(storage api.Storage, tags ...string) func(*api.StreamConfig) {
	return func(c *api.StreamConfig) { c.Storage, c.Placement = storage, &api.Placement{Tags: tags} }
}

func TestCanStop(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 5, "")
		o.Stream("THREE", 3, on(api.FileStorage, "!n4", "!n5"))
		o.Stream("ONE", 1, on(api.FileStorage, "n2"))
		time.Sleep(20 * time.Second) // the groups fall asleep
		address := monitorURL(o.Servers[0])
		o.want("status --can-stop n2", 0, "n2 can stop", "1 stream of one replica would be offline: APP > ONE.")
		o.want("status --can-stop n3 "+address, 0, "n3 can stop", "!ONE")
		o.want("status --can-stop n9", 1, `no JetStream server "n9"`)
		o.want("status --can-stop n9 "+address, 1, `no JetStream server "n9"`)
		o.want("status --can-stop=", 1, "name the server")
		operator{o.APICluster, t, "app"}.want("status --can-stop n2", 1, "system account")

		o.Host(2).Clock().Suspend()
		o.want("status --can-stop n2", 1, "Do not stop n2") // before any server has noticed
		time.Sleep(15 * time.Second)
		o.want("status --can-stop n2", 1, "no majority of current replicas: APP > THREE.", "!The cluster would")
		o.want("status --can-stop n4", 0, "n4 can stop")
		o.Kill(3)
		time.Sleep(5 * time.Second)
		o.want("status --can-stop n5 --json", 1, `"meta": true`, "!THREE")
		o.Host(2).Clock().Resume()
		time.Sleep(15 * time.Second)
		o.want("status --can-stop n2", 0, "n2 can stop")
	})
}

func TestCannotStopBesideBrokenRoute(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 3, "")
		o.Stream("S", 3)
		virtualtest.Network(t).SetCut("n2", "n3", true)
		virtualtest.Network(t).SetCut("n3", "n2", true)
		time.Sleep(20 * time.Second)
		o.want("status --can-stop n1", 1, "Do not stop n1", "APP > S", "The cluster would")
		o.want("status --can-stop n2", 0, "n2 can stop")
	})
}

func TestCannotStopBesideFullDisk(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 3, "")
		o.Stream("S", 3)
		o.Stream("MEMORY", 3, on(api.MemoryStorage))
		time.Sleep(20 * time.Second)
		fill := func(i int) {
			o.Servers[i].Node().Change(func(own *peers.Status) { own.Full, own.Follows, own.Draining = true, true, true })
			time.Sleep(time.Second)
		}
		fill(1)
		o.want("status --can-stop n1", 1, "Do not stop n1", "APP > S", "!MEMORY")
		o.want("status --can-stop n2", 0, "n2 can stop")
		fill(2) // the stream takes no messages either way, and the disks have to be replaced
		o.want("status --can-stop n2", 0, "n2 can stop")
	})
}

func TestEvacuatedServerGetsNoNewStreams(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 4, "")
		o.Must(o.Sys, "SERVER.EVACUATE", `{"peer":"n4"}`)
		time.Sleep(time.Second)
		for i := range 8 {
			o.Stream(fmt.Sprint("S", i), 1)
		}
		o.want("status --can-stop n4", 0, "n4 can stop", "!one replica")
		o.want("status --can-stop n4 --for-good", 0, "n4 can stop")
		o.Stream("PINNED", 1, on(api.FileStorage, "n4"))
		o.want("status --can-stop n4 --for-good", 1, "Do not stop n4", "APP > PINNED")
		o.want("status --for-good", 1, "--can-stop")
	})
}

func TestStatusNamesServersWithoutVotes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 4, `replace_offline_after: "2s"`)
		o.Kill(3)
		time.Sleep(15 * time.Second)
		o.Kill(1)
		o.Kill(2)
		o.Start(3)
		time.Sleep(20 * time.Second)
		o.want("status", 1, "Only 1 of 3 servers with a vote is online", "Without a vote: n4", "Start 1 of these servers: n2, n3.", "!3 servers are enough")
	})
}

func TestStatusOfAHoldAndARepair(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 4, `replace_offline_after: "20s"`)
		app := operator{o.APICluster, t, "app"}
		o.Stream("PINNED", 3, on(api.FileStorage, "!n4"))
		o.Stream("FREE", 3, on(api.FileStorage, "!n4"))
		o.Update("FREE", on(api.FileStorage))
		for _, bad := range []string{"hold", "hold --for 0s", "hold --for -1h", "hold --for 1h --end"} {
			o.want(bad, 1, "--for 2h")
		}
		o.Refused(o.Sys, "SERVER.HOLD", `{"server":"n3"}`, 10003)
		o.want("hold n9 --for 1h", 1, `no JetStream server "n9"`)
		app.want("hold --for 1h", 1, "system account")
		o.Kill(2)
		time.Sleep(10 * time.Second)
		o.want("status", 0, "Server n3 is offline", "no other server can take 1 of its replicas", "The others move in 10 s")

		o.want("hold --for 1h", 0, "all servers")
		o.want("hold n3 --for 30s", 0, "all servers", "n3")
		o.want("hold --end", 0, "!all servers", "n3")
		time.Sleep(25 * time.Second)
		o.want("status", 0, "n3 is on hold until", "n3 is not replaced")
		app.want("status", 0, "!n3")

		time.Sleep(25 * time.Second)
		o.want("status", 0, "!hold", "Server n3 is offline", "1 replica of n3 cannot be replaced", "the tags !n4")
		o.Must(o.App, "STREAM.DELETE.PINNED", nil)
		time.Sleep(25 * time.Second)
		o.want("status", 0, "Server n3 is offline and was replaced", "!cannot", "!one replica less", "!route")
		var done float64
		for _, i := range []int{0, 1, 3} {
			done += servertest.Total(servertest.Scrape(t, o.Servers[i], "")["weir_replica_moves_total"], "state", "done")
		}
		if done != 1 {
			t.Errorf("the metrics count %v moves", done)
		}
	})
}

func TestStatusNamesRebalanceAfterIfItWouldHelp(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 4, "")
		fill := func(name string, storage api.Storage, messages, size int) {
			o.Stream(name, 3, on(storage, "!n4"))
			for range messages {
				if _, err := o.JS.Publish(o.Ctx, name+".x", make([]byte, size)); err != nil {
					t.Fatal(err)
				}
			}
			time.Sleep(time.Second)
		}
		for i := range 2 {
			fill(fmt.Sprint("F", i), api.FileStorage, 7, 1_000_000)
		}
		o.want("status", 0, "!rebalance_after") // no stream may be on n4
		o.Update("F0", on(api.FileStorage))
		time.Sleep(time.Second)
		o.want("status", 0, "OK", "n4 stores next to nothing", "rebalance_after")
		for i := range 2 {
			fill(fmt.Sprint("M", i), api.MemoryStorage, 1, 450_000)
		}
		o.Update("M0", on(api.MemoryStorage))
		time.Sleep(time.Second)
		o.want("status", 0, "is nearly full, and n4 has room", "rebalance_after")
	})
}

func TestStatusOfACopy(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		o := startOperated(t, 3, "")
		publish := func(megabytes int, pause time.Duration) {
			for range 10 * megabytes {
				if _, err := o.JS.Publish(o.Ctx, "S.x", make([]byte, 100_000)); err != nil {
					t.Fatal(err)
				}
				time.Sleep(pause)
			}
		}
		o.Stream("S", 2, on(api.FileStorage, "!n3"))
		publish(10, 0)
		for _, from := range []string{"n1", "n2"} {
			virtualtest.Network(t).SetRate(from, "n3", 200_000)
		}
		o.Update("S", func(c *api.StreamConfig) { c.Replicas, c.Placement = 3, nil })
		time.Sleep(21 * time.Second)
		o.want("status", 0, "OK", "n3 is receiving 1 stream: 5.", " MiB left, about 3")
		publish(30, 300*time.Millisecond)
		o.want("status", 0, "Stream S does not catch up on n3", "changes faster than it is copied", "!about")
		time.Sleep(time.Minute)
		o.want("status", 0, "OK", "n3 is receiving")
		time.Sleep(time.Minute)
		o.want("status", 0, "OK", "!receiving")
	})
}
