package server_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// fleet is a hub of one or three servers, four edges, a server behind a gateway, and two more
// accounts on the hub. All but the office and the kiosk have a stream ORDERS, with the pull
// consumer w and the push consumer p. The edges and the tenant mirror the hub's stream, so that
// even the timestamps are equal.
type fleet struct {
	*servertest.Cluster
	t                        *testing.T
	random                   *rand.Rand
	hubs                     int
	hub, tenant, far, office *site // the office exports a service
	kiosk                    *site // the last of the edges
	edges, sites             []*site
	template                 []string // the configurations, without the edges' permissions
}

// site is an account on a server.
type site struct {
	name, user string
	server     int
	nc         *nats.Conn
	// The remaining fields are for edges.
	hubServer   int
	line        *cable
	isCut       bool
	allow, deny []string // what the edge may publish; a nil allow is everything
	deaf        bool     // it may not subscribe to acks
}

const fleetOrders = 60

const fleetAccounts = `accounts {
	A { jetstream: enabled, users: [{user: app, password: pw} EDGES]
		exports: [{service: "$JS.API.>", response: stream}, {service: "$JS.ACK.>"}, {service: "$JS.FC.>"}, {stream: "deliver.>"}, {stream: push.hub}]
		imports: [{service: {account: W, subject: work.hub}}] }
	B { jetstream: enabled, users: [{user: tenant, password: pw}]
		imports: [{service: {account: A, subject: "$JS.API.>"}, to: "fromA.>"}, {service: {account: A, subject: "$JS.ACK.>"}}
			{service: {account: A, subject: "$JS.FC.>"}}, {stream: {account: A, subject: "deliver.>"}}, {stream: {account: A, subject: push.hub}}
			{service: {account: W, subject: work.tenant}}] }
	W { users: [{user: office, password: pw}], exports: [{service: "work.>"}] } }
`

func startFleet(t *testing.T, seed uint64) *fleet {
	f := &fleet{Cluster: &servertest.Cluster{T: t}, t: t, random: rand.New(rand.NewPCG(seed, 0)), hubs: 1 + 2*int(seed%2)}
	f.plan()
	f.Servers, f.Configs = make([]*server.Server, len(f.template)), make([]string, len(f.template))
	f.configure()
	f.StartAll()
	time.Sleep(10 * time.Second)
	for _, s := range f.sites {
		f.connect(s)
	}
	f.createStreams()
	return f
}

func (f *fleet) plan() {
	routes, leaves, gateways := virtualtest.FreeAddresses(f.t, f.hubs), virtualtest.FreeAddresses(f.t, f.hubs), virtualtest.FreeAddresses(f.t, f.hubs+1)
	add := func(name, domain, more string) int {
		f.template = append(f.template, fmt.Sprintf("server_name: %s, listen: \"127.0.0.1:-1\", jetstream { store_dir: /store, domain: %s }\n%s", name, domain, more))
		return len(f.template) - 1
	}
	gateway := func(name string, i int) string {
		return fmt.Sprintf(`gateway { name: %s, listen: %q, gateways: [{name: hub, url: "nats://%s"}, {name: far, url: "nats://%s"}] }`+"\n",
			name, gateways[i], gateways[0], gateways[f.hubs])
	}
	for i := range f.hubs {
		more := fmt.Sprintf("leafnodes { listen: %q, no_advertise: true }\n", leaves[i]) + gateway("hub", i) + fleetAccounts
		if f.hubs > 1 {
			more += fmt.Sprintf(`cluster { name: hub, listen: %q, routes: ["nats://%s"] }`, routes[i], strings.Join(routes, `", "nats://`))
		}
		add(fmt.Sprint("hub", i), "hub", more)
	}
	const account = "accounts { A { jetstream: enabled, users: [{user: app, password: pw}] } }\n"
	f.hub = &site{name: "hub", user: "app", server: f.random.IntN(f.hubs)}
	f.tenant = &site{name: "tenant", user: "tenant", server: f.random.IntN(f.hubs)}
	f.office = &site{name: "office", user: "office", server: f.random.IntN(f.hubs)}
	f.far = &site{name: "far", user: "app", server: add("far", "far", gateway("far", f.hubs)+account)}
	for i := range 4 {
		e := &site{name: fmt.Sprint("edge", i), user: "app", hubServer: f.random.IntN(f.hubs)}
		var address string
		e.line, address = startCable(f.t, leaves[e.hubServer])
		e.server = add(e.name, e.name, fmt.Sprintf(`leafnodes { remotes: [{url: "nats-leaf://%s:pw@%s", account: A}] }`+"\n", e.name, address)+account)
		f.edges = append(f.edges, e)
	}
	f.kiosk = f.edges[3]
	f.sites = append([]*site{f.hub, f.tenant, f.far, f.office}, f.edges...)
}

// configure writes the edges' present permissions into the configurations, and reloads the hub.
func (f *fleet) configure() {
	users := ""
	for _, e := range f.edges {
		users += fmt.Sprintf(", {user: %s, password: pw%s}", e.name, e.permissions())
	}
	for i, text := range f.template {
		f.Configs[i] = strings.Replace(text, "EDGES", users, 1)
		if s := f.Servers[i]; s != nil && i < f.hubs {
			s.ReloadWith(server.Process{
				Load: func() (*config.Config, error) { return config.Parse(f.Configs[i], "test") }, Update: func(*config.Config) error { return nil },
			})
			if err := s.Reload(); err != nil {
				f.t.Fatal(err)
			}
		}
	}
}

func (e *site) permissions() string {
	var publish, all []string
	for key, list := range map[string][]string{"allow": e.allow, "deny": e.deny} {
		if len(list) > 0 {
			publish = append(publish, fmt.Sprintf(`%s: ["%s"]`, key, strings.Join(list, `", "`)))
		}
	}
	slices.Sort(publish)
	if len(publish) > 0 {
		all = append(all, "publish: {"+strings.Join(publish, ", ")+"}")
	}
	if e.deaf {
		all = append(all, `subscribe: {deny: "$JS.ACK.>"}`)
	}
	if len(all) == 0 {
		return ""
	}
	return ", permissions: {" + strings.Join(all, ", ") + "}"
}

func (f *fleet) connect(s *site) {
	if s.nc != nil {
		s.nc.Close()
	}
	s.nc = servertest.Connect(f.t, f.Servers[s.server], s.user)
}

// consumersOf returns the names of a site's consumers. The consumer s pushes to the office.
func (f *fleet) consumersOf(s *site) []string {
	switch s {
	case f.office, f.kiosk:
		return nil
	case f.hub, f.tenant:
		return []string{"w", "p", "s"}
	}
	return []string{"w", "p"}
}

func (f *fleet) createStreams() {
	for _, s := range f.sites {
		origin, replicas := `"mirror":{"name":"ORDERS","external":{"api":"$JS.hub.API"}}`, 1
		switch s {
		case f.office, f.kiosk:
			continue
		case f.hub, f.far:
			origin = `"subjects":["orders"]`
		case f.tenant:
			origin = `"mirror":{"name":"ORDERS","external":{"api":"fromA","deliver":"deliver"}}`
		}
		if s == f.hub {
			replicas = f.hubs
			mustAPI(f.t, s.nc, "STREAM.CREATE.KV_cfg", `{"name":"KV_cfg","subjects":["$KV.cfg.>"]}`)
		}
		mustAPI(f.t, s.nc, "STREAM.CREATE.ORDERS", fmt.Sprintf(`{"name":"ORDERS",%s,"num_replicas":%d}`, origin, replicas))
		mustAPI(f.t, s.nc, "STREAM.CREATE.OUT", fmt.Sprintf(`{"name":"OUT","subjects":["out.%s"]}`, s.name))
		for _, name := range f.consumersOf(s) {
			deliver := map[string]string{"p": "push." + s.name, "s": "work." + s.name}[name]
			mustAPI(f.t, s.nc, "CONSUMER.CREATE.ORDERS."+name, fmt.Sprintf(
				`{"stream_name":"ORDERS","config":{"durable_name":%q,"deliver_subject":%q,"max_ack_pending":4,%s}}`, name, deliver, explicitAcks))
		}
	}
	time.Sleep(time.Second)
}

// fill stores the orders, and waits until every site has them.
func (f *fleet) fill() {
	for range fleetOrders {
		request(f.t, f.hub.nc, "orders", "")
	}
	for _, s := range f.sites {
		if f.consumersOf(s) != nil {
			untilMessages(f.t, s.nc, "ORDERS", fleetOrders)
		}
	}
}

// restart stops or kills a server, and starts it again.
func (f *fleet) restart(i int, kill bool) {
	if kill {
		f.Kill(i)
	} else {
		f.Stop(i)
	}
	f.Start(i)
	f.Ready(i)
	time.Sleep(15 * time.Second)
	for _, s := range f.sites {
		if s.server == i {
			f.connect(s)
		}
	}
}
