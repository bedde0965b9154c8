package server_test

import (
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// linkedServers is a hub with a second cluster behind a gateway, and with a leaf node.
type linkedServers struct {
	log            servertest.LogLines // of hub and far
	t              *testing.T
	hub, far, leaf *server.Server
}

// startLinked starts the three servers. Both clusters have the given accounts, the configuration in
// more, and JetStream in the domain hub. Their stores are below dir, or in memory if dir is empty.
// The leaf node has neither accounts nor JetStream, and logs in as the user leaf.
func startLinked(t *testing.T, accounts, more, dir string) *linkedServers {
	t.Helper()
	x, at := &linkedServers{t: t}, virtualtest.FreeAddresses(t, 4)
	start := func(name, cluster, route, gate, more string) *server.Server {
		text := fmt.Sprintf(`server_name: %s, listen: "127.0.0.1:-1", jetstream { domain: hub }
			cluster { name: %s, listen: %q, routes: ["nats://%[3]s"] }
			gateway { name: %[2]s, listen: %[4]q, gateways: [{name: NEAR, url: "nats://%s"}, {name: FAR, url: "nats://%s"}] }
			%s
			%s`, name, cluster, route, gate, at[1], at[3], accounts, more)
		cfg, err := config.Parse(text, name, func(c *config.Config) {
			c.JetStream.InMemory, c.JetStream.StoreDir = dir == "", filepath.Join(dir, name)
		})
		if err != nil {
			t.Fatal(err)
		}
		s, err := server.New(cfg, &x.log, servertest.Machine(t))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Shutdown)
		if err := s.Start(); err != nil {
			t.Fatal(err)
		}
		return s
	}
	x.hub = start("hub", "NEAR", at[0], at[1], `leafnodes { listen: "127.0.0.1:-1" }`+"\n"+more)
	x.far = start("far", "FAR", at[2], at[3], more)
	ctx, cancel := context.WithTimeout(t.Context(), basetest.Patience)
	defer cancel()
	for _, s := range []*server.Server{x.hub, x.far} {
		if err := s.Ready(ctx); err != nil {
			t.Fatal(err)
		}
	}
	x.leaf = servertest.Start(t, fmt.Sprintf(`server_name: leaf, leafnodes { remotes: [{url: "nats-leaf://leaf:pw@%s"}] }`, x.hub.Leaves().Addr()))
	linked(t, 1, x.hub, x.leaf)
	return x
}

// connect connects as a user and ignores the connection's asynchronous errors.
func (x *linkedServers) connect(s *server.Server, user string) *nats.Conn {
	x.t.Helper()
	nc := servertest.Connect(x.t, s, user)
	nc.SetErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	return nc
}

// askAPI sends one request to JetStream's API, and returns the answer and the text of its error.
func askAPI(t *testing.T, nc *nats.Conn, request, body string) (answer []byte, refusal string) {
	t.Helper()
	m, err := nc.Request("$JS.API."+request, []byte(body), basetest.Patience)
	if err != nil {
		t.Fatalf("%s %s: %v", request, body, err)
	}
	var doc struct{ Error struct{ Description string } }
	if err := json.Unmarshal(m.Data, &doc); err != nil {
		t.Fatalf("%s %s: %v in %q", request, body, err, m.Data)
	}
	return m.Data, doc.Error.Description
}

// mustAPI is askAPI for a request that has to succeed.
func mustAPI(t *testing.T, nc *nats.Conn, request, body string) []byte {
	t.Helper()
	answer, refusal := askAPI(t, nc, request, body)
	if refusal != "" {
		t.Fatalf("%s %s: %s", request, body, refusal)
	}
	return answer
}
