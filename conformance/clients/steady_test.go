package clients

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/nemesis"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// roles has what the part "steady" of each client does. It prints the name of a role whenever that
// has received a message or an ack, and after it the payload of the message. Any other line is a
// failure.
//
//	worker, bytes  consume without end, limited by messages or by bytes
//	fetcher        fetches one batch after the other
//	watcher        watches the bucket STATE
//	publisher      publishes to "results", and waits for each ack
//
// The first three use the consumer CLIENT-ROLE of the stream JOBS, and pulls that last 30 seconds.
var roles = map[string][]string{
	"go":         {"worker", "bytes", "fetcher", "watcher", "publisher"},
	"javascript": {"worker", "bytes", "fetcher", "watcher", "publisher"},
	"java":       {"worker", "bytes", "fetcher", "watcher", "publisher"},
	"python":     {"fetcher", "watcher", "publisher"},
	"c":          {"fetcher", "watcher", "publisher"},
}

// plannedRoles are further roles in planned restarts, where no message may be lost or late. A
// client has them if PLANNED is set.
//
//	ordered    reads JOBS with an ordered consumer
//	none, all  are like worker, with these ack policies
var plannedRoles = map[string][]string{
	"go": {"ordered", "none", "all"}, "javascript": {"ordered"}, "java": {"ordered"}, "python": {"ordered"}, "c": {"ordered"},
}

func (s *scene) rolesOf(client string) []string {
	if s.isPlanned {
		return slices.Concat(roles[client], plannedRoles[client])
	}
	return roles[client]
}

// outage is something that happens while all consumers of JOBS run on n1.
type outage struct {
	name   string
	at     string // the server to which clients connect first
	happen func(*scene)
}

// Clients may also connect to these servers.
const (
	single      = "single"  // n1, without a cluster
	foreignLeaf = "foreign" // a leaf node of n2 that runs nats-server
)

var outages = []outage{
	{"kill", "n2", func(s *scene) { s.Nodes[0].Kill() }},
	{"kill of the own server", "n1", func(s *scene) {
		s.awaitMiddleOfBatch()
		s.Nodes[0].Kill()
	}},
	{"rolling restart", "n1", func(s *scene) {
		for _, n := range s.Nodes {
			s.must(n.Stop(s.ctx))
			s.restart(n)
		}
	}},
	{"rolling restart in lame duck mode", "n1", func(s *scene) {
		for _, n := range s.Nodes {
			n.LameDuck()
			trial.Eventually(s.ctx, s.t, n.Name+" has ended", func(context.Context) error {
				if n.Running() {
					return errors.New("it runs")
				}
				return nil
			})
			s.restart(n)
		}
	}},
	{"silent server", "n2", func(s *scene) { s.Nodes[0].Pause() }},
	{"broken route", "n2", func(s *scene) { s.breakRoute((*nemesis.Line).Block) }},
	{"silent route", "n2", func(s *scene) { s.breakRoute((*nemesis.Line).Stall) }},
	{"kill of all", "n1", func(s *scene) {
		s.allowBackoffWithoutMajority()
		s.killAllAndStart()
	}},
	{"restart of all", "n1", func(s *scene) {
		// Clients reconnect to the last server before it stops.
		s.allowBackoffWithoutMajority("go-watcher", "python-watcher")
		s.stopAllAndStart()
	}},
	{"restart of a single server", single, func(s *scene) {
		// Both are as on nats-server, which keeps the consumers of watchers only in memory.
		s.progress.allow("JetStreamStatusError: server shutdown", "watcher")
		s.killAllAndStart()
		s.progress.await(s.ctx, s.t)
		s.stopAllAndStart()
	}},
	{"kill behind a leaf node of nats-server", foreignLeaf, func(s *scene) {
		s.progress.allow("asks for too much") // the hub cuts the pull: TestBufferBehindForeignLeaf
		// Only a client's own server can repeat a pull. The hub still has to end it with a status.
		s.progress.excuse(actor{"python", "fetcher"}, "the fetch has waited after the end of its pulls")
		s.Nodes[0].Kill()
	}},
	{"lost hub", "leaf", func(s *scene) {
		for _, n := range s.Nodes {
			n.Kill()
			s.progress.await(s.ctx, s.t)
			s.restart(n)
		}
	}},
}

// TestClientsCarryOn runs all clients through each outage, and logs their longest pauses. It
// compares them with the pause of a client that polls, which is what the cluster itself needs.
// In a rolling restart it also waits for every message, and logs the longest delay of any one.
//
// A role may take WEIR_PAUSE_MARGIN longer. Set that to 1s on an idle machine. The default suits a
// busy one, and still fails a worker that carries on only after it has missed heartbeats.
func TestClientsCarryOn(t *testing.T) {
	margin := 8 * time.Second
	if text := os.Getenv("WEIR_PAUSE_MARGIN"); text != "" {
		margin = trial.Must(time.ParseDuration(text))
	}
	for _, o := range outages {
		t.Run(o.name, func(t *testing.T) {
			s := newScene(t, o.at)
			s.isPlanned = strings.HasPrefix(o.name, "rolling restart")
			missing := s.startClients(s.urlsFrom(o.at))
			s.progress.await(s.ctx, t)
			s.gather()
			s.progress.reset()
			s.progress.await(s.ctx, t)
			if s.isPlanned {
				s.awaitAllMessages() // a client that has started late still has a backlog
			}
			s.progress.reset()
			o.happen(s)
			s.progress.await(s.ctx, t)
			if s.isPlanned {
				s.awaitAllMessages()
			}
			for client := range roles {
				t.Run(client, func(t *testing.T) {
					skipWithoutTools(t, missing[client])
					s.progress.judge(t, client, s.rolesOf(client), margin)
					if s.isPlanned {
						s.progress.judgeDelays(t, client, s.rolesOf(client), margin)
					}
				})
			}
		})
	}
}

// scene is a cluster with a leaf node, whose routes can be broken one by one.
type scene struct {
	*procs.Cluster
	t         *testing.T
	ctx       context.Context
	lines     map[route]*nemesis.Line
	js        jetstream.JetStream
	consumers []string
	progress  *progress
	isPlanned bool         // the outage is a rolling restart
	fetched   atomic.Int32 // the messages of its current batch that Go's fetcher has received
}

// route leads from a server to a port.
type route struct {
	from string
	to   int
}

func newScene(t *testing.T, at string) *scene {
	s := &scene{t: t, ctx: trial.Context(t), lines: map[route]*nemesis.Line{}, progress: newProgress()}
	spec := procs.Spec{
		Bin: trial.Weir, JetStream: "domain: hub", Extra: "leafnodes { listen: \"127.0.0.1:{mqtt}\" }\nlame_duck_grace_period: 1s\n",
		Cluster: fmt.Sprintf("advertise: %q", procs.FreeAddress(t)), // so that no server finds a way past the lines
		Prepare: s.layLines,
	}
	if at == single {
		spec = procs.Spec{Bin: trial.Weir, Nodes: 1}
	}
	s.Cluster = procs.Run(s.ctx, t, spec)
	_, s.js = trial.Connect(t, s.urlsFrom("n3"), nats.DontRandomize())
	for name, subject := range map[string]string{"JOBS": "jobs", "RESULTS": "results"} {
		_, err := s.js.CreateStream(s.ctx, jetstream.StreamConfig{Name: name, Subjects: []string{subject}, Replicas: len(s.Nodes)})
		s.must(err)
	}
	_, err := s.js.CreateKeyValue(s.ctx, jetstream.KeyValueConfig{Bucket: "STATE", Replicas: len(s.Nodes)})
	s.must(err)
	s.repeat(func() {
		now := strconv.AppendInt(nil, time.Now().UnixMicro(), 10)
		_ = s.js.Conn().Publish("jobs", now) // the next one follows
		_ = s.js.Conn().Publish("$KV.STATE.key", now)
	})
	return s
}

func (s *scene) must(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

var routeURL = regexp.MustCompile(`nats://127\.0\.0\.1:\d+`)

// layLines leads the routes of a node to the other nodes through lines.
func (s *scene) layLines(n *procs.Node) {
	text := routeURL.ReplaceAllStringFunc(string(trial.Must(os.ReadFile(n.ConfigFile()))), func(url string) string {
		r := route{from: n.Name}
		trial.Must(fmt.Sscanf(url, "nats://127.0.0.1:%d", &r.to))
		if r.to == n.Route {
			return url
		}
		s.lines[r] = nemesis.StartLine(s.t, strings.TrimPrefix(url, "nats://"))
		return "nats://" + s.lines[r].Addr().String()
	})
	s.must(os.WriteFile(n.ConfigFile(), []byte(text), 0o600))
}

// urlsFrom returns the addresses of the cluster with one server first, or starts the leaf node.
func (s *scene) urlsFrom(first string) string {
	if len(s.Nodes) == 1 {
		return s.URLs()
	}
	var urls, hubs []string
	for _, n := range s.Nodes {
		hubs = append(hubs, fmt.Sprintf(`"nats://127.0.0.1:%d"`, n.MQTT))
		if n.Name != first {
			urls = append(urls, n.URL())
		}
	}
	bin := trial.Weir
	if first == foreignLeaf {
		bin, hubs = trial.Need(s.t, procs.NatsServer), hubs[1:]
	} else if first != "leaf" {
		return s.Named(first).URL() + "," + strings.Join(urls, ",")
	}
	leaf := procs.Run(s.ctx, s.t, procs.Spec{Bin: bin, Nodes: 1, NodeNames: first, Core: true, Extra: fmt.Sprintf(
		"default_js_domain { \"$G\": hub }\nleafnodes { remotes: [{ urls: [%s], no_randomize: true }] }\n", strings.Join(hubs, ", "))})
	_, js := trial.Connect(s.t, leaf.URLs())
	trial.Eventually(s.ctx, s.t, "the leaf node is linked", func(ctx context.Context) error {
		_, err := js.Stream(ctx, "JOBS")
		return err
	})
	return leaf.URLs()
}

// gather moves the consumers of JOBS to n1.
func (s *scene) gather() { s.gatherOn("n1") }

func (s *scene) gatherOn(server string) {
	for _, name := range s.consumers {
		trial.Eventually(s.ctx, s.t, name+" runs on "+server, func(ctx context.Context) error {
			c, err := s.js.Consumer(ctx, "JOBS", name)
			if err != nil || len(s.Nodes) == 1 || c.CachedInfo().Cluster.Leader == server {
				return err
			}
			_, err = s.js.Conn().RequestWithContext(ctx, "$JS.API.CONSUMER.LEADER.STEPDOWN.JOBS."+name, fmt.Appendf(nil, `{"placement":{"preferred":%q}}`, server))
			return fmt.Errorf("it ran on %s (step down: %v)", c.CachedInfo().Cluster.Leader, err)
		})
	}
}

// awaitMiddleOfBatch waits until the fetchers with batches of 50 are not about to pull, as they do
// at the same messages. A pull is lost if its own server is killed before it has told anyone.
func (s *scene) awaitMiddleOfBatch() {
	trial.Eventually(s.ctx, s.t, "the fetchers are in the middle of a batch", func(context.Context) error {
		if n := s.fetched.Load(); n < 15 || n > 35 {
			return fmt.Errorf("%d messages have come", n)
		}
		return nil
	})
}

func (s *scene) restart(n *procs.Node) {
	s.must(n.Start())
	s.must(s.Ready(s.ctx))
	s.progress.await(s.ctx, s.t)
}

// breakRoute breaks the route between n1 and n2, and mends it when all clients have carried on.
func (s *scene) breakRoute(how func(*nemesis.Line)) {
	there, back := s.lines[route{"n1", s.Nodes[1].Route}], s.lines[route{"n2", s.Nodes[0].Route}]
	began := time.Now()
	how(there)
	how(back)
	trial.Eventually(s.ctx, s.t, "the break is noticed", func(context.Context) error { return trial.Logged(s.Nodes[0], "has no route to n2", 1) })
	s.progress.unnoticed = time.Since(began)
	s.progress.await(s.ctx, s.t)
	there.Mend()
	back.Mend()
	trial.Eventually(s.ctx, s.t, "the route is back", func(context.Context) error { return trial.Logged(s.Nodes[1], "Route to n1 opened", 2) })
}

// allowBackoffWithoutMajority allows the pauses that the manual names for clients that reconnect
// while most servers are down. JavaScript then gets no consumer info, and a watcher cannot recreate
// its consumer until it misses heartbeats.
func (s *scene) allowBackoffWithoutMajority(watchers ...string) {
	s.progress.allow("JetStreamError: heartbeats missed")
	s.progress.allowBackoff(45*time.Second, "javascript-worker", "javascript-bytes", "javascript-fetcher")
	s.progress.allowBackoff(15*time.Second, watchers...)
	// Java looks every 15 s for a silence of over 15 s, so its first look may just miss it.
	s.progress.allowBackoff(30*time.Second, "java-watcher")
}

func (s *scene) killAllAndStart() {
	s.awaitMiddleOfBatch()
	s.Kill()
	s.must(s.Start(s.ctx))
}

func (s *scene) stopAllAndStart() {
	for _, n := range s.Nodes {
		s.must(n.Stop(s.ctx))
	}
	s.must(s.Start(s.ctx))
}
