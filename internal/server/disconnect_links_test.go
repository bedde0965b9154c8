package server_test

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// linkedScene has readers on n1, and their consumers on n2, which is 100 ms away. The blocks of the
// two servers make the link.
func linkedScene(t *testing.T, blocks [2]string) (*stopScene, *server.Server) {
	c, a := &servertest.Cluster{T: t, Servers: make([]*server.Server, 2)}, virtualtest.FreeAddresses(t, 2)
	domain, prefix, stream := "domain: far", "$JS.far.API", `"num_replicas":1`
	if strings.Contains(blocks[0], "gateway") {
		domain, prefix, stream = "", "$JS.API", `"placement":{"cluster":"far"}`
		blocks[0] += fmt.Sprintf(`, jetstream { store_dir: %q }`, t.TempDir())
	}
	blocks[1] += fmt.Sprintf(`, jetstream { store_dir: %q, %s }`, t.TempDir(), domain)
	for i, text := range blocks {
		text = strings.NewReplacer("{1}", a[0], "{2}", a[1]).Replace(text)
		c.Configs = append(c.Configs, fmt.Sprintf(noGrace+`server_name: n%d, listen: "127.0.0.1:-1", %s`, i+1, text))
	}
	c.StartAll()
	admin, _ := c.Connect(1)
	time.Sleep(5 * time.Second)
	s := newStopScene(t, admin, stream)
	virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{Delay: 100 * time.Millisecond})
	time.Sleep(time.Second)
	s.read(c.Servers[0], "", prefix)
	return s, c.Servers[0]
}

var leafAndHub = [2]string{`leafnodes { remotes: [ { url: "nats-leaf://{2}" } ] }`, `leafnodes { listen: "{2}" }`}

func TestStopLosesNoDeliveryOverALink(t *testing.T) {
	for link, blocks := range map[string][2]string{
		"from a hub":       leafAndHub,
		"from a leaf node": {leafAndHub[1], leafAndHub[0]},
		"from a gateway": {`cluster { name: near, listen: "127.0.0.1:-1" }, gateway { name: near, listen: "{1}", gateways: [ { name: far, url: "nats://{2}" } ] }`,
			`cluster { name: far, listen: "127.0.0.1:-1" }, gateway { name: far, listen: "{2}", gateways: [ { name: near, url: "nats://{1}" } ] }`},
	} {
		for mode, stop := range stopModes {
			virtualtest.Case(t, link+", "+mode, func(t *testing.T) {
				s, near := linkedScene(t, blocks)
				s.stopUnderLoad(func() { stop(t, near) })
				s.check()
			})
		}
	}
}

// While a stop waits for a link, the consumers of its own server go on, and so do the other
// subscriptions of a client that has got a delivery over that link.
func TestWaitForALinkHoldsUpNothingElse(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		blocks := leafAndHub
		blocks[0] += fmt.Sprintf(`, jetstream { store_dir: %q, domain: near }`, t.TempDir())
		s, near := linkedScene(t, blocks)
		request(t, s.admin, "S", "")
		nc := servertest.Connect(t, near, "")
		mustAPI(t, nc, "STREAM.CREATE.OWN", `{"name":"OWN"}`)
		mustAPI(t, nc, "CONSUMER.CREATE.OWN.c", `{"stream_name":"OWN","config":{"name":"c","deliver_subject":"own"}}`)
		s.pulls.send("SUB own early")
		time.Sleep(time.Second)
		var stopping sync.WaitGroup
		defer stopping.Wait()
		stopping.Go(func() { stopModes["lame duck"](t, near) })
		time.Sleep(10 * time.Millisecond)
		before := s.pulls.count.Load()
		request(t, nc, "OWN", "")
		time.Sleep(10 * time.Millisecond)
		if got := s.pulls.count.Load() - before; got != 1 {
			t.Errorf("the reader has got %d deliveries of its own server", got)
		}
	})
}

func TestStalledLinkDelaysAStopBriefly(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s, near := linkedScene(t, leafAndHub)
		request(t, s.admin, "S", "")
		time.Sleep(time.Second)
		virtualtest.Network(t).SetLine("n1", "n2", virtual.Line{Delay: time.Minute})
		var stopping sync.WaitGroup
		defer stopping.Wait()
		began := time.Now()
		stopping.Go(near.Shutdown)
		<-s.pulls.ended
		if took := time.Since(began); took > 1100*time.Millisecond {
			t.Errorf("the reader is disconnected after %v", took)
		}
	})
}

// A subscriber on n1 gets the core messages of n2 until it is disconnected, however far away the
// leaf node or other cluster n3 is, from which it has got a delivery. Its last answer still gets
// there.
func TestStopWithADistantLink(t *testing.T) {
	for link, blocks := range map[string][2]string{
		"leaf node": {`leafnodes { listen: "{1}" }`, `leafnodes { remotes: [ { url: "nats-leaf://{1}" } ] }`},
		"gateway": {`gateway { name: test, listen: "{1}", gateways: [ { name: far, url: "nats://{3}" } ] }`,
			`gateway { name: far, listen: "{3}", gateways: [ { name: test, url: "nats://{1}" } ] }`},
	} {
		for mode, stop := range stopModes {
			virtualtest.Case(t, link+", "+mode, func(t *testing.T) {
				c, a := &servertest.Cluster{T: t, Servers: make([]*server.Server, 3)}, virtualtest.FreeAddresses(t, 5)
				routes := `cluster { name: test, listen: %q, routes: [ "nats://%s" ] }, `
				for i, text := range []string{
					fmt.Sprintf(routes, a[0], a[1]) + blocks[0],
					fmt.Sprintf(routes, a[1], a[0]) + strings.ReplaceAll(blocks[0], "{1}", a[2]),
					blocks[1] + fmt.Sprintf(", jetstream { store_dir: %q }", t.TempDir()),
				} {
					text = strings.NewReplacer("{1}", a[3], "{3}", a[4]).Replace(text)
					c.Configs = append(c.Configs, fmt.Sprintf(noGrace+`server_name: n%d, listen: "127.0.0.1:-1", %s`, i+1, text))
				}
				c.StartAll()
				near, _ := c.Connect(1)
				far, _ := c.Connect(2)
				answers := servertest.Subscribe(t, far, "answer", "")
				r := startEndReader(t, c.Servers[0], "")
				r.send("SUB near near\r\nSUB far far\r\nSUB deliver deliver")
				time.Sleep(5 * time.Second)
				mustAPI(t, far, "STREAM.CREATE.S", `{"name":"S"}`)
				mustAPI(t, far, "CONSUMER.CREATE.S.c", `{"stream_name":"S","config":{"name":"c","deliver_subject":"deliver"}}`)
				request(t, far, "S", "")
				virtualtest.Network(t).SetLine("n1", "n3", virtual.Line{Delay: 100 * time.Millisecond})
				far.PublishRequest("far", answers.Subject, nil)
				time.Sleep(time.Second)

				var stopping sync.WaitGroup
				sent := 0
				for ended := false; !ended; {
					select {
					case <-r.ended:
						ended = true
					case <-time.After(5 * time.Millisecond):
						near.PublishRequest("near", "nobody", nil)
						sent++
						if sent == 10 {
							stopping.Go(func() { stop(t, c.Servers[0]) })
						}
					}
				}
				stopping.Wait()
				if len(r.acks["deliver"]) != 1 {
					t.Errorf("the subscriber got %d deliveries", len(r.acks["deliver"]))
				}
				if got := len(r.acks["near"]); got < sent-2 {
					t.Errorf("the subscriber got %d of the %d messages before its disconnection", got, sent)
				}
				if _, err := answers.NextMsg(time.Second); err != nil {
					t.Errorf("the last answer: %v", err)
				}
			})
		}
	}
}
