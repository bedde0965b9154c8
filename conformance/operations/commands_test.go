package operations

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// looked is a cluster that a test inspects with the stock command line. dir is the command line's
// home directory.
type looked struct {
	*procs.Cluster
	cli, dir string
}

const operatorsAccounts = `server_tags: ["rack:1"]
accounts {
  APP { jetstream: enabled, users: [ { user: app, password: pw } ] }
  SYS { users: [ { user: sys, password: pw } ] }
}
system_account: SYS
`

// The stock command line shows operators the same for Weir as for nats-server: the same lines and
// fields exist, a field that nats-server fills is filled, and commands end with the same status.
func TestOperatorsCommandsLikeNatsServer(t *testing.T) {
	ctx := trial.Context(t)
	cli := trial.Need(t, procs.NatsCLI)
	both := make([]*looked, 2)
	for i, program := range []string{trial.Weir, trial.Need(t, procs.NatsServer)} {
		c, err := procs.New(procs.Spec{Bin: program, Dir: t.TempDir(), Extra: operatorsAccounts})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(c.Kill)
		both[i] = &looked{c, cli, t.TempDir()}
	}
	var starting sync.WaitGroup
	for _, l := range both {
		starting.Go(func() {
			if err := l.Start(ctx); err != nil {
				t.Error(err)
				return
			}
			l.fill(ctx, t)
		})
	}
	starting.Wait()
	if t.Failed() {
		t.FailNow()
	}
	for _, command := range operatorsDocuments {
		t.Run(command, func(t *testing.T) {
			own, theirs := both[0].run(ctx, t, command), both[1].run(ctx, t, command)
			compareDocuments(t, own, theirs)
		})
	}
	for _, command := range operatorsReports {
		t.Run(command, func(t *testing.T) {
			own, theirs := both[0].run(ctx, t, command), both[1].run(ctx, t, command)
			// The health check of nats-server gives up after 1 ms, which a busy machine exceeds.
			for strings.Contains(theirs, "failed to be ready for connections") && ctx.Err() == nil {
				theirs = both[1].run(ctx, t, command)
			}
			if own, theirs := shapes(own), shapes(theirs); !slices.Equal(own, theirs) {
				t.Errorf("got\n%s\nwant\n%s", strings.Join(own, "\n"), strings.Join(theirs, "\n"))
			}
		})
	}
}

// The system account receives a copy of each JetStream API request, from clients of any server, as
// nats server watch api needs. The copies have no reply subject.
func TestRequestsToJetStreamAreSeen(t *testing.T) {
	ctx := trial.Context(t)
	c := trial.StartCluster(ctx, t, 3, operatorsAccounts)
	_, js := trial.Connect(t, c.Nodes[0].URL(), nats.UserInfo("app", "pw"))
	system, _ := trial.Connect(t, c.Nodes[1].URL(), nats.UserInfo("sys", "pw"))
	seen, err := system.SubscribeSync("$JS.API.>")
	if err != nil {
		t.Fatal(err)
	}
	if err := system.Flush(); err != nil {
		t.Fatal(err)
	}
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Replicas: 3}); err != nil {
		t.Fatal(err)
	}
	m, err := seen.NextMsgWithContext(ctx)
	if err != nil {
		t.Fatal(err)
	}
	if info := m.Header.Get("Nats-Request-Info"); m.Subject != "$JS.API.STREAM.CREATE.ORDERS" || m.Reply != "" || !strings.Contains(info, `"acc":"APP"`) {
		t.Errorf("%s with reply %q and info %s", m.Subject, m.Reply, info)
	}
}

// operatorsDocuments are commands that print JSON; those that begin with "server" or "audit" are
// for the system account.
var operatorsDocuments = []string{
	"server list --json",
	"server report accounts --json", "server report connections --json", "server report connections --json --state closed",
	"server request variables", "server request connections --subscriptions", "server request routes", "server request subscriptions --detail",
	"server request jetstream --all", "server request accounts", "server request accounts --account APP", "server request gateways",
	"server request leafnodes", "server request jetstream-health --details", "server request raft", "server request raft --account APP",
	"server check meta --expect 3 --lag-critical 100 --seen-critical 1m --format json",
	"server check meta --expect 4 --lag-critical 100 --seen-critical 1m --format json",
	"server check server --name n1 --js-required --auth-required --uptime-critical 1ms --format json",
	"server check server --name n2 --tls-required --format json",
}

// operatorsReports are commands that print text. Those of "account" and "check" are for the account
// of the application.
var operatorsReports = []string{
	"server list", "server ping", "server info n1", "server report accounts", "server report connections", "server report cpu", "server report mem",
	"server report health", "server report jetstream", "server report jetstream --account APP --leaders", "server report gateways",
	"server report leafnodes", "server report downgrade 1",
	"account info", "account report connections", "account report statistics", "stream report", "consumer report ORDERS",
	"check connection --format json",
	"check stream --stream ORDERS --peer-expect 3 --peer-lag-critical 100 --peer-seen-critical 1m --format json",
	"check stream --stream COPY --peer-expect 3 --lag-critical 10 --seen-critical 1m --format json",
	"check stream --stream ORDERS --peer-expect 3 --msgs-warn 200 --msgs-critical 100 --format json",
	"check consumer --stream ORDERS --consumer billing --outstanding-ack-critical 1 --unprocessed-critical 1000 --last-ack-critical 1h --format json",
	"check message --stream ORDERS --subject orders.eu --age-critical 1h --content pallet --format json",
	"check jetstream --format json",
	"check kv --bucket SETTINGS --key colour --format json", "check kv --bucket SETTINGS --key size --format json",
	"check request --subject echo --payload hi --match-payload hello --format json",
	"check connection", "check jetstream --format prometheus", "check stream --stream NOPE",
	"audit gather --output audit.zip --no-server-profiles", "audit analyze audit.zip",
}

// fill makes streams, consumers and clients.
func (l *looked) fill(ctx context.Context, t *testing.T) {
	l.must(ctx, t,
		"stream add ORDERS --subjects orders.> --replicas 3 --defaults",
		"stream add LOCAL --subjects local.> --defaults",
		"stream add COPY --mirror ORDERS --replicas 3 --defaults",
		"kv add SETTINGS --replicas 3",
		"kv put SETTINGS colour red",
		"pub orders.eu pallet --count 50 --jetstream --quiet",
		"consumer add ORDERS billing --pull --ack explicit --defaults",
		"consumer next ORDERS billing --count 5 --ack",
		"consumer next ORDERS billing --count 3 --no-ack",
	)
	for _, n := range l.Nodes {
		nc, err := nats.Connect(n.URL(), nats.UserInfo("app", "pw"), nats.Name("client of "+n.Name))
		if err != nil {
			t.Error(err)
			return
		}
		t.Cleanup(nc.Close)
		if _, err := nc.QueueSubscribe("echo", "echo", func(m *nats.Msg) { _ = m.Respond([]byte("hello")) }); err != nil {
			t.Error(err)
		}
		if err := nc.Flush(); err != nil {
			t.Error(err)
		}
	}
}

// must runs commands that have to succeed. They may wait long, because the first election of a new
// stream of nats-server can take more than the default of five seconds.
func (l *looked) must(ctx context.Context, t *testing.T, commands ...string) {
	t.Helper()
	for _, command := range commands {
		if text := l.run(ctx, t, command+" --timeout 1m"); !strings.HasSuffix(text, "status 0\n") {
			t.Errorf("%s: %s\nlog of %s:\n%s", command, text, l.Nodes[0].Name, l.Nodes[0].LogTail(4000))
			return
		}
	}
}

// run runs a command of the stock command line, and returns its output followed by its exit status.
func (l *looked) run(ctx context.Context, t *testing.T, command string) string {
	t.Helper()
	user := "app"
	if first, _, _ := strings.Cut(command, " "); first == "server" || first == "audit" {
		user = "sys"
	}
	if strings.HasPrefix(command, "check ") {
		command = "server " + command
	}
	args := append([]string{"--server", l.Nodes[0].URL(), "--user", user, "--password", "pw"}, strings.Fields(command)...)
	cmd := exec.CommandContext(ctx, l.cli, args...)
	cmd.Dir = l.dir
	cmd.Env = append(cmd.Environ(), "HOME="+l.dir, "XDG_CONFIG_HOME=", "XDG_DATA_HOME=")
	text, err := cmd.CombinedOutput()
	if exit := new(exec.ExitError); err != nil && !errors.As(err, &exit) {
		t.Fatal(err)
	}
	return fmt.Sprintf("%s\nstatus %d\n", text, cmd.ProcessState.ExitCode())
}

var (
	// numbers matches the parts of a report that differ from run to run: numbers, ids, addresses,
	// the names of servers, and the commit, which only a program built in a clone knows.
	numbers    = regexp.MustCompile(`(writes to disk|Maximum \w+ Storage): .*|Git Commit:.*|\bn[123]\b|127\.0\.0\.1(:\d+)?|sha256:\w+|\b[A-Z0-9]{56}\b|/\S+/store/\w+|\b\d{4}-\d\d-\d\d[ T][\d:.]+\d|\b(\d[\d,.]*( ?[KMG]i?B| B|[mµn]?s|h|m|%)*)+`)
	leaderMark = regexp.MustCompile(`\byes( +│ true)`) // in the row of whichever server leads
	decoration = regexp.MustCompile(`[─│├┤┬┴┼╭╮╰╯█▏▎▍▌▋▊▉*]+`)
	spaces     = regexp.MustCompile(`\s+`)
)

// shapes returns the distinct lines of a report, sorted, after it has replaced all numbers with #
// and removed the borders of tables.
func shapes(text string) []string {
	text, status, _ := strings.Cut(text, "\nstatus ")
	kinds := map[string]bool{"status " + status: true}
	if leaderMark.MatchString(text) {
		kinds["marks a leader"] = true
	}
	text = leaderMark.ReplaceAllString(text, "$1")
	for line := range strings.Lines(text) {
		line = spaces.ReplaceAllString(decoration.ReplaceAllString(numbers.ReplaceAllString(line, "#"), ""), " ")
		// Weir sets GOMEMLIMIT by itself.
		if line = strings.TrimSpace(line); line != "" && line != "GOMEMLIMIT: #" {
			kinds[line] = true
		}
	}
	return slices.Sorted(maps.Keys(kinds))
}

// compareDocuments checks that own has every field of theirs, with a value wherever theirs has a
// value.
func compareDocuments(t *testing.T, own, theirs string) {
	t.Helper()
	got, want := fieldsOf(own), fieldsOf(theirs)
	if got["status"] != want["status"] {
		t.Errorf("ends with another status:\n%s", own)
	}
	if len(want) < 3 {
		t.Errorf("there is no document:\n%s", theirs)
	}
	for _, path := range slices.Sorted(maps.Keys(want)) {
		has, there := got[path]
		switch {
		case slices.ContainsFunc(ownWays, func(w *regexp.Regexp) bool { return w.MatchString(path) }):
		case !there:
			t.Errorf("%s is missing", path)
		case want[path] && !has:
			t.Errorf("%s is empty", path)
		}
	}
}

// fieldsOf returns the paths of all fields in the JSON documents of a text, and whether each has a
// value in any document. The exit status counts as a field that is empty if it is 0.
func fieldsOf(text string) map[string]bool {
	fields := make(map[string]bool)
	text, status, _ := strings.Cut(text, "\nstatus ")
	fields["status"] = status != "0\n"
	for text != "" {
		i := strings.IndexAny(text, "{[")
		if i < 0 {
			break
		}
		text = text[i:]
		var doc any
		decoder := json.NewDecoder(bytes.NewReader([]byte(text)))
		if decoder.Decode(&doc) != nil {
			text = text[1:]
			continue
		}
		text = text[decoder.InputOffset():]
		addFields(fields, "", doc)
	}
	return fields
}

// id matches JSON keys that identify one server or Raft group, rather than name a field.
var id = regexp.MustCompile(`^([A-Za-z0-9]{8}|[SC]-R\w+-\w+|_meta_)$`)

func addFields(fields map[string]bool, path string, value any) {
	switch v := value.(type) {
	case map[string]any:
		for key, field := range v {
			if id.MatchString(key) && !strings.HasPrefix(path, ".server") && strings.ToLower(key) != key {
				key = "ID"
			}
			addFields(fields, path+"."+key, field)
		}
	case []any:
		for _, item := range v {
			addFields(fields, path, item)
		}
	default:
		fields[path] = fields[path] || v != nil && v != "" && v != 0.0 && v != false
	}
}

// ownWays are fields that only nats-server has or fills; see docs/developers/differences.md.
var ownWays = []*regexp.Regexp{
	// Internals of nats-server's Raft groups and of its subscription index.
	regexp.MustCompile(`^\.data\.\w+\.(ID|_meta_)\.(leader_since|pterm|system_account|traffic_account|voted_for|wal\.\w+|peers\.ID\.last_seen)$`),
	regexp.MustCompile(`\.(avg_fanout|cache_hit_rate|max_fanout|num_cache|num_inserts|num_matches|num_removes)$`),
	// nats-server answers system requests through imports from the system account, and has routes
	// for single accounts.
	regexp.MustCompile(`^\.data\.(account_detail\.imports\..*|routes\.account|cluster\.tls_timeout)$`),
	regexp.MustCompile(`\.default_max_consumers$`), // Weir has no such limit
	// Values that are set only for a moment.
	regexp.MustCompile(`\.replicas\.active$|\.snapshot\.\w+$|\.pending(_size|_bytes)?$|\.msgs$`),
}
