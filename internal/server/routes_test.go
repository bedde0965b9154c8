package server_test

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

func TestReloadCompressesRoutes(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		addresses := virtualtest.FreeAddresses(t, 2)
		config := func(i int, more string) string {
			return fmt.Sprintf(`server_name: n%d, cluster { name: c, listen: %q, routes: [ "nats://%s" ], %s }`, i, addresses[i], addresses[0], more)
		}
		one, two := servertest.StartReloaded(t, config(0, "")), servertest.StartReloaded(t, config(1, ""))
		for _, c := range []struct{ key, level string }{
			{"compression: on", "s2_fast"}, {`compression { rtt_thresholds: ["1s"] }`, "off"}, {"compression: best", "s2_best"}, {"", "off"},
		} {
			one.MustChange(config(0, c.key))
			basetest.Until(t, "the other server writes in "+c.level, func() bool {
				page := httptest.NewRecorder()
				two.MonitorHandler().ServeHTTP(page, httptest.NewRequest("GET", "/routez", nil))
				return strings.Count(page.Body.String(), fmt.Sprintf("%q", c.level)) == 2
			})
		}
		if one.Log.Has("closed") {
			t.Error(one.Log.All())
		}
	})
}

// A server is suspended for 10 s, and a message for its subscriber is published halfway.
func TestMessagesWaitAsLongAsPingsSay(t *testing.T) {
	for keys, waits := range map[string]bool{"": true, `ping_interval: "4s", ping_max: 3`: true, `ping_interval: "4s"`: false} {
		virtualtest.Run(t, func(t *testing.T) {
			addresses := virtualtest.FreeAddresses(t, 2)
			c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 2)}
			for i, address := range addresses {
				c.Configs = append(c.Configs, fmt.Sprintf(`server_name: n%d, listen: "127.0.0.1:-1"
					cluster { name: c, listen: %q, routes: [ "nats://%s" ], %s }`, i+1, address, addresses[0], keys))
			}
			c.StartAll()
			publisher, _ := c.Connect(0)
			subscriber, _ := c.Connect(1)
			sub := servertest.Subscribe(t, subscriber, "x", "")
			isLinked := func() bool { return len(c.Servers[0].Mesh().Peers()) == 1 }
			basetest.Until(t, "a route", isLinked)
			time.Sleep(time.Second)
			c.Host(1).Clock().Suspend()
			time.Sleep(5 * time.Second)
			if _, err := publisher.Request("x", []byte("request"), time.Second); !errors.Is(err, nats.ErrNoResponders) {
				t.Errorf("%s: a request ends with %v", keys, err)
			}
			publisher.Publish("x", []byte("during"))
			time.Sleep(5 * time.Second)
			c.Host(1).Clock().Resume()
			basetest.Until(t, "the route is back", isLinked)
			if ended := c.Logged("Stalled route to n2 ended: no data for 8s") > 0; ended == waits {
				t.Errorf("%s: the route has ended: %t", keys, ended)
			}
			if m, err := sub.NextMsg(time.Second); waits && (err != nil || string(m.Data) != "during") {
				t.Errorf("%s: received %v, %v", keys, m, err)
			}
		})
	}
}
