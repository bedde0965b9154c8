package server_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// thinRate is 1 Mbit/s in bytes a second.
const thinRate = 125_000

// thinLayout has the configurations of the server with the origins, the server with the copies, and
// perhaps a third one. {a} to {d} are free addresses.
type thinLayout struct {
	configs []string
	api     string // the prefix of the origins' API; empty if the servers share their JetStream
	// The thin line leads from the first server to the last.
	delay time.Duration
}

const (
	thinEdge = `jetstream { domain: edge, store_dir: {dir} }, leafnodes { remotes: [{url: "nats-leaf://{a}"}] }`
	thinHub  = `leafnodes { listen: "{a}", compression: off }`
	thinJS   = "jetstream { store_dir: {dir} }\n"
)

var (
	overLeaf = thinLayout{[]string{thinEdge, thinJS + thinHub}, "$JS.edge.API", 300 * time.Millisecond}
	// In behindHub, the server with the copies has only a fast route.
	behindHub = thinLayout{[]string{thinEdge,
		thinJS + `cluster { name: hub, listen: "{b}", routes: ["nats://{c}"] }`,
		thinHub + `, cluster { name: hub, listen: "{c}", routes: ["nats://{b}"] }`}, "$JS.edge.API", 300 * time.Millisecond}
	overRoute = thinLayout{[]string{
		thinJS + `cluster { name: one, listen: "{a}", routes: ["nats://{b}"] }`,
		thinJS + `cluster { name: one, listen: "{b}", routes: ["nats://{a}"] }`}, "", 150 * time.Millisecond}
	overGateway = thinLayout{[]string{
		thinJS + `cluster { name: A, listen: "{c}", routes: ["nats://{c}"] }, gateway { name: A, listen: "{a}", gateways: [{name: B, url: "nats://{b}"}] }`,
		thinJS + `cluster { name: B, listen: "{d}", routes: ["nats://{d}"] }, gateway { name: B, listen: "{b}", gateways: [{name: A, url: "nats://{a}"}] }`},
		"", 150 * time.Millisecond}
)

// start starts the servers, and returns a client of the first and of the second.
func (l thinLayout) start(t *testing.T) (origin, copying *nats.Conn) {
	c := &servertest.Cluster{T: t, Servers: make([]*server.Server, len(l.configs))}
	free := virtualtest.FreeAddresses(t, 4)
	for i, config := range l.configs {
		filled := strings.NewReplacer("{a}", free[0], "{b}", free[1], "{c}", free[2], "{d}", free[3], "{dir}", strconv.Quote(t.TempDir()))
		c.Configs = append(c.Configs, fmt.Sprintf("server_name: n%d, server_tags: [n%[1]d], listen: \"127.0.0.1:-1\"\n%s", i+1, filled.Replace(config)))
	}
	virtualtest.Network(t).SetLine("n1", fmt.Sprint("n", len(l.configs)), virtual.Line{Delay: l.delay, Rate: thinRate})
	c.StartAll()
	origin, _ = c.Connect(0)
	copying, _ = c.Connect(1)
	return origin, copying
}

// TestCopiesShareAThinLine lets copies catch up over a thin line. They use most of the line, and
// leave room for requests unless a single message fills it.
func TestCopiesShareAThinLine(t *testing.T) {
	basetest.Long(t)
	for _, c := range []struct {
		name          string
		layout        thinLayout
		origins, size int
		isMirror      bool
	}{
		{"4 mirrors", overLeaf, 4, 1 << 10, true},
		{"10 sources", overLeaf, 10, 1 << 10, false},
		{"large messages behind another server", behindHub, 1, 600 << 10, true},
		{"large messages over a route", overRoute, 2, 600 << 10, false},
		{"10 sources over a gateway", overGateway, 10, 1 << 10, false},
	} {
		virtualtest.Case(t, c.name, func(t *testing.T) {
			origin, copying := c.layout.start(t)
			api := c.layout.api
			each := 40 * thinRate / c.origins / c.size
			names := fillOrigins(t, origin, api == "", c.origins, each, c.size)
			if _, err := origin.Subscribe("echo", func(m *nats.Msg) { m.Respond(nil) }); err != nil {
				t.Fatal(err)
			}
			basetest.Until(t, "the link", func() bool { _, err := copying.Request("echo", nil, 2*time.Second); return err == nil })
			copies := createCopies(t, copying, names, api, c.isMirror)
			began, longest, need := time.Now(), time.Duration(0), each*c.origins
			for stored := 0; stored < need; stored = countMessages(t, copying, copies) {
				asked := time.Now()
				if _, err := copying.Request("echo", nil, time.Minute); err != nil || time.Since(began) > 2*time.Minute {
					t.Fatalf("%d of %d messages after %v; request: %v", stored, need, time.Since(began), err)
				}
				longest = max(longest, time.Since(asked))
			}
			share := float64(need*c.size) / thinRate / time.Since(began).Seconds()
			t.Logf("the copies stored %.0f %% of the line, and a request waited %v", 100*share, longest)
			if share < 0.8 || c.size < thinRate && longest > 5*time.Second {
				t.Fail()
			}
		})
	}
}

// The first windows of many copies take the line longer than ten heartbeats. The last of them must
// not count as unable to answer, and get a large window.
func TestManyCopiesBeginTogether(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		origin, copying := overLeaf.start(t)
		names := fillOrigins(t, origin, false, 80, 100, 4<<10)
		if _, err := origin.Subscribe("echo", func(m *nats.Msg) { m.Respond(nil) }); err != nil {
			t.Fatal(err)
		}
		basetest.Until(t, "the link", func() bool { _, err := copying.Request("echo", nil, 2*time.Second); return err == nil })
		createCopies(t, copying, names, overLeaf.api, false)
		for began := time.Now(); time.Since(began) < time.Minute; {
			if _, err := copying.Request("echo", nil, 25*time.Second); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// fillOrigins creates streams, each with so many random messages, and returns their names.
func fillOrigins(t *testing.T, nc *nats.Conn, isTagged bool, streams, messages, size int) (names []string) {
	js, _ := jetstream.New(nc)
	random, payload := rand.NewChaCha8([32]byte{}), make([]byte, size)
	for i := range streams {
		cfg := jetstream.StreamConfig{Name: fmt.Sprint("S", i), Storage: jetstream.MemoryStorage}
		if isTagged {
			cfg.Placement = &jetstream.Placement{Tags: []string{"n1"}}
		}
		if _, err := js.CreateStream(t.Context(), cfg); err != nil {
			t.Fatal(err)
		}
		for range messages {
			random.Read(payload)
			nc.Publish(cfg.Name, payload)
		}
		untilMessages(t, nc, cfg.Name, messages)
		names = append(names, cfg.Name)
	}
	return names
}

// createCopies creates a mirror of each origin, or one stream that has them all as its sources.
func createCopies(t *testing.T, nc *nats.Conn, origins []string, api string, isMirror bool) (names []string) {
	external, placement := "", `"placement":{"tags":["n2"]},`
	if api != "" {
		external, placement = fmt.Sprintf(`,"external":{"api":%q}`, api), ""
	}
	create := func(name, copies string) {
		mustAPI(t, nc, "STREAM.CREATE."+name, fmt.Sprintf(`{"name":%q,"storage":"memory",%s%s}`, name, placement, copies))
		names = append(names, name)
	}
	var sources []string
	for _, name := range origins {
		sources = append(sources, fmt.Sprintf(`{"name":%q%s}`, name, external))
		if isMirror {
			create("M"+name, `"mirror":`+sources[len(sources)-1])
		}
	}
	if !isMirror {
		create("ALL", `"sources":[`+strings.Join(sources, ",")+`]`)
	}
	return names
}

func countMessages(t *testing.T, nc *nats.Conn, streams []string) (sum int) {
	for _, name := range streams {
		var n int
		fmt.Sscan(servertest.Pick(t, mustAPI(t, nc, "STREAM.INFO."+name, ""), "state", "messages"), &n)
		sum += n
	}
	return sum
}
