package paths

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/nemesis"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// path is a way from the applications' server to their streams.
type path struct {
	name    string
	start   func(*site)
	api     string // the prefix of the API, if it is not the usual one
	hasLine bool   // the test can break its link
	// audit is the subject of a stream with no_ack in the applications' own JetStream, or "". Where
	// their streams are, too, ">" would overlap those.
	audit string
	// besidePeer means that the applications' server is always nats-server.
	besidePeer bool
}

const (
	farAPI      = "$JS.far.API"
	importedAPI = "imported"
	inboxPrefix = "_inbox.app"
)

var paths = []path{
	{name: "cluster", start: (*site).startCluster},
	{name: "server without JetStream", start: (*site).startCoreServer, audit: inboxPrefix + ".>"},
	{name: "leaf to hub", start: func(s *site) { s.startLeaf(1, 1, true) }, api: farAPI, hasLine: true},
	{name: "leaf to hub cluster", start: func(s *site) { s.startLeaf(3, 1, true) }, api: farAPI, hasLine: true},
	{name: "hub to leaf", start: func(s *site) { s.startLeaf(1, 1, false) }, api: farAPI, hasLine: true},
	{name: "hub to leaf cluster", start: func(s *site) { s.startLeaf(1, 3, false) }, api: farAPI, hasLine: true},
	{name: "audited hub to leaf", start: func(s *site) { s.startLeaf(1, 1, false) }, api: farAPI, hasLine: true, audit: ">"},
	{name: "leaf cluster to hub", start: func(s *site) { s.startLeaf(1, 2, true) }, api: farAPI, hasLine: true},
	{name: "nats-server leaf to hub", start: func(s *site) { s.startLeaf(1, 1, true) }, api: farAPI, hasLine: true, besidePeer: true},
	{name: "nats-server hub to leaf", start: func(s *site) { s.startLeaf(1, 1, false) }, api: farAPI, hasLine: true, besidePeer: true},
	{name: "gateway", start: (*site).startGateway, hasLine: true},
	{name: "import", start: (*site).startImport, api: importedAPI},
	{name: "audited import", start: (*site).startImport, api: importedAPI, audit: ">"},
}

// site is the servers and the clients of a row.
type site struct {
	row
	t   *testing.T
	ctx context.Context
	bin string

	nodes []*procs.Node
	far   []*procs.Node // have the streams
	near  *procs.Node   // has the applications
	spare *procs.Node   // gets the applications when they reconnect; nil: near does
	line  *nemesis.Line
	apps  []*app
	admin jetstream.JetStream // is connected to far
	probe jetstream.JetStream // takes the applications' path, with all rights
}

func (s *site) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) api() string { return cmp.Or(s.path.api, "$JS.API") }

// user returns the configuration of a user. In the subjects, API stands for the path's prefix.
func (s *site) user(name string, publish, subscribe []string) string {
	rights := ""
	if s.narrow && publish != nil {
		rights = fmt.Sprintf(", permissions: {publish: %s, subscribe: %s}", s.list(publish), s.list(subscribe))
	}
	return fmt.Sprintf("{user: %q, password: pw%s}\n", name, rights)
}

func (s *site) list(subjects []string) string {
	return strings.ReplaceAll(`["`+strings.Join(subjects, `", "`)+`"]`, `"API.`, `"`+s.api()+".")
}

// accounts returns the accounts of every server. The user "up" is for a leaf node with the
// applications, and "down" for one with the streams.
func (s *site) accounts() string {
	users, inboxes := s.user("probe", nil, nil), []string{inboxPrefix + ".>"}
	reads := append([]string{"app.limited", "app.retired"}, inboxes...) // the deployment's streams
	requests := []string{"API.STREAM.INFO.*", "API.CONSUMER.INFO.>"}
	for _, a := range applications {
		needs := strings.Fields(a.needs)
		users, requests = users+s.user(a.name, needs, reads), append(requests, needs...)
	}
	own := s.user("admin", nil, nil) + s.user("up", requests, reads) + s.user("down", reads, requests)
	if s.path.api != importedAPI {
		return "accounts { A { jetstream: enabled, users: [" + own + users + "] } }\n"
	}
	return fmt.Sprintf(`accounts {
		A { jetstream: enabled, users: [%s]
			exports: [{service: "$JS.API.>", response: stream}, {service: "$JS.ACK.>", response: stream}, {service: "app.>"}, {stream: %[3]q}
				{stream: "app.limited"}, {stream: "app.retired"}] }
		B { jetstream: enabled, users: [%[2]s]
			imports: [{service: {account: A, subject: "$JS.API.>"}, to: "imported.>"}, {service: {account: A, subject: "$JS.ACK.>"}}
				{service: {account: A, subject: "app.>"}}, {stream: {account: A, subject: %[3]q}}
				{stream: {account: A, subject: "app.limited"}}, {stream: {account: A, subject: "app.retired"}}] } }
		`, own, users, inboxes[0])
}

// plan writes the configuration of a cluster, whose name is also its domain if the path has
// domains.
func (s *site) plan(name string, nodes int, core bool) *procs.Cluster {
	spec := procs.Spec{Bin: s.bin, Dir: s.t.TempDir(), Name: name, NodeNames: name, Nodes: nodes, Core: core, Cluster: trial.OneRoute, Extra: s.accounts()}
	if s.path.api == farAPI {
		spec.JetStream = "domain: " + name
	}
	if s.path.besidePeer && name == "near" {
		spec.Bin = trial.Need(s.t, procs.NatsServer)
	}
	c := trial.Must(procs.New(spec))
	s.nodes = append(s.nodes, c.Nodes...)
	return c
}

func (s *site) launch() {
	for _, node := range s.nodes {
		s.must(node.Start())
	}
	for _, node := range s.nodes {
		s.must(node.Ready(s.ctx))
	}
}

func (s *site) kill() {
	for _, a := range s.apps {
		a.js.Conn().Close()
	}
	for _, node := range s.nodes {
		node.Kill()
	}
}

// edit replaces a pattern in the configuration of a server.
func (s *site) edit(node *procs.Node, pattern, with string) {
	text := regexp.MustCompile(pattern).ReplaceAllLiteral(trial.Must(os.ReadFile(node.ConfigFile())), []byte(with))
	s.must(os.WriteFile(node.ConfigFile(), text, 0o600))
}

func (s *site) startImport() {
	s.far = s.plan("far", 1, false).Nodes
	s.near = s.far[0]
	s.launch()
}

func (s *site) startCluster() {
	s.far = s.plan("far", 3, false).Nodes
	s.launch()
	s.near = s.far[0]
	if s.near == s.metaLeader() {
		s.near = s.far[1]
	}
}

func (s *site) startCoreServer() {
	c := s.plan("far", 3, false)
	s.far = c.Nodes
	s.near = trial.Must(c.Add())
	s.nodes = c.Nodes
	s.edit(s.near, `(?m)^jetstream \{[^}]*\}`, "")
	s.launch()
}

func (s *site) startLeaf(hubs, leaves int, streamsAtHub bool) {
	hubName, leafName, user := "near", "far", "down"
	if streamsAtHub {
		hubName, leafName, user = "far", "near", "up"
	}
	hub, leaf := s.plan(hubName, hubs, false).Nodes, s.plan(leafName, leaves, false).Nodes
	address := fmt.Sprint("127.0.0.1:", trial.Must(procs.FreePorts(1))[0])
	s.line = nemesis.StartLine(s.t, address)
	s.must(hub[0].Configure(fmt.Sprintf("leafnodes { listen: %q, no_advertise: true }", address)))
	for _, node := range leaf {
		s.must(node.Configure(fmt.Sprintf(`leafnodes { remotes: [{url: "nats-leaf://%s:pw@%s", account: A}] }`, user, s.line.Addr())))
	}
	s.near, s.far = hub[0], leaf
	if streamsAtHub {
		s.near, s.spare, s.far = leaf[0], leaf[leaves-1], hub
	}
	s.launch()
}

// startGateway has the line on the way of the answers and deliveries.
func (s *site) startGateway() {
	far, near := s.plan("far", 3, false), s.plan("near", 1, true)
	s.far, s.near = far.Nodes, near.Nodes[0]
	address := fmt.Sprint("127.0.0.1:", s.near.Gateway)
	s.line = nemesis.StartLine(s.t, address)
	s.must(far.JoinGateways("", near))
	s.must(near.JoinGateways(fmt.Sprintf("advertise: %q", s.line.Addr()), far))
	for _, node := range s.far {
		s.edit(node, address+`\b`, s.line.Addr().String())
	}
	s.launch()
}

func (s *site) metaLeader() (leader *procs.Node) {
	s.must(procs.Until(s.ctx, "there is a meta leader", func() error {
		var jsz struct {
			Meta struct{ Leader string } `json:"meta_cluster"`
		}
		err := s.far[0].Get(s.ctx, "/jsz", &jsz)
		for _, leader = range s.far {
			if leader.Name == jsz.Meta.Leader || len(s.far) == 1 {
				return nil
			}
		}
		return fmt.Errorf("%q, %v", jsz.Meta.Leader, err)
	}))
	return leader
}

// restart ends the server that has answered the requests about streams, and starts it again.
func (s *site) restart(end func(*procs.Node)) {
	node := s.metaLeader()
	end(node)
	s.must(node.Start())
	for _, node := range s.nodes {
		s.must(node.Ready(s.ctx))
	}
}

func (s *site) connect(node *procs.Node, user, prefix string) jetstream.JetStream {
	urls := node.URL()
	if node == s.near && s.spare != nil {
		urls += "," + s.spare.URL()
	}
	nc, _ := trial.Connect(s.t, urls, nats.UserInfo(user, "pw"), nats.CustomInboxPrefix(inboxPrefix), nats.IgnoreDiscoveredServers(),
		nats.DontRandomize(), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {}))
	return trial.Must(jetstream.NewWithAPIPrefix(nc, prefix))
}

// prepare connects the clients, and creates the audit stream.
func (s *site) prepare() {
	s.admin, s.probe = s.connect(s.far[0], "admin", "$JS.API"), s.connect(s.near, "probe", s.api())
	create := func(js jetstream.JetStream, cfg jetstream.StreamConfig) {
		trial.Eventually(s.ctx, s.t, "create "+cfg.Name, func(ctx context.Context) error {
			_, err := js.CreateStream(ctx, cfg)
			return err
		})
	}
	create(s.admin, jetstream.StreamConfig{Name: "PROBE", Replicas: len(s.far)})
	if s.path.audit != "" {
		create(s.connect(s.near, "probe", "$JS.API"), jetstream.StreamConfig{Name: "AUDIT", Replicas: 1, Subjects: []string{s.path.audit}, NoAck: true, MaxMsgs: 100})
	}
	for _, a := range applications {
		s.apps = append(s.apps, &app{site: s, js: s.connect(s.near, a.name, s.api())})
	}
	s.awaitPath()
}

// awaitPath waits until all links are up, and every stream and durable consumer answers over the
// path. The applications repeat no request themselves.
func (s *site) awaitPath() {
	ctx, cancel := context.WithTimeout(s.ctx, 2*time.Minute)
	defer cancel()
	trial.Eventually(ctx, s.t, "the path works", func(ctx context.Context) error {
		if err := s.linksAreUp(ctx); err != nil {
			return err
		}
		requests := []string{"STREAM.INFO.PROBE"}
		for _, a := range s.apps {
			if err := a.js.Conn().FlushWithContext(ctx); err != nil {
				return err
			}
			requests = append(requests, a.infos...)
		}
		for _, request := range requests {
			var answer struct{ Error any }
			m, err := s.probe.Conn().Request(s.api()+"."+request, nil, time.Second)
			if err != nil || json.Unmarshal(m.Data, &answer) != nil || answer.Error != nil {
				return fmt.Errorf("%s: %v, %v", request, err, answer.Error)
			}
		}
		return s.admin.Conn().FlushWithContext(ctx)
	})
}

// linksAreUp checks that each server with a block for leaf nodes or gateways has such a link.
func (s *site) linksAreUp(ctx context.Context) error {
	for _, node := range s.nodes {
		var links struct {
			Leafs    []any
			Gateways map[string]any `json:"outbound_gateways"`
		}
		config := string(trial.Must(os.ReadFile(node.ConfigFile())))
		for block, page := range map[string]string{"leafnodes {": "/leafz", "gateway {": "/gatewayz"} {
			if strings.Contains(config, block) && (node.Get(ctx, page, &links) != nil || len(links.Leafs)+len(links.Gateways) == 0) {
				return fmt.Errorf("%s of %s has no link", page, node.Name)
			}
		}
	}
	return nil
}
