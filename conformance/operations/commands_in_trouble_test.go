package operations

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// The stock command line reads every document of a cluster in trouble, and its health report names
// the causes.
func TestOperatorsCommandsInTrouble(t *testing.T) {
	ctx := trial.Context(t)
	certificates, err := procs.NewCertificates(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	hub := procs.FreeAddress(t)
	c, err := procs.New(procs.Spec{
		Bin: trial.Weir, Dir: t.TempDir(), Cluster: "authorization { user: route, password: right }",
		Extra: operatorsAccounts + fmt.Sprintf(`
			websocket { listen: "127.0.0.1:-1", tls { %s } }
			leafnodes { remotes: [ { url: "nats-leaf://%s", account: APP } ] }
`, certificates.Files, hub),
	})
	if err != nil {
		t.Fatal(err)
	}
	west, err := procs.New(procs.Spec{Bin: trial.Weir, Dir: t.TempDir(), Nodes: 1, Name: "west", NodeNames: "west", Core: true, Extra: operatorsAccounts})
	if err != nil {
		t.Fatal(err)
	}
	for _, of := range []*procs.Cluster{west, c} {
		t.Cleanup(of.Kill)
		if err := errors.Join(of.JoinGateways("", west, c), of.Start(ctx)); err != nil {
			t.Fatal(err)
		}
	}
	l := &looked{c, trial.Need(t, procs.NatsCLI), t.TempDir()}
	l.fill(ctx, t)
	l.shows(ctx, t, "certificate that ends today", "CN=localhost")
	l.shows(ctx, t, "hub that cannot be reached", hub)
	west.Kill()
	l.shows(ctx, t, "cluster that cannot be reached", "west")
	l.failDeadLetters(ctx, t)
	l.shows(ctx, t, "full stream of dead letters", "cannot store 1 dead letter", "maximum messages exceeded")
	l.joinWithWrongPassword(ctx, t)
	l.shows(ctx, t, "wrong password between servers", `server "stranger1": the user or password of its route is wrong`)
	l.commandsWork(ctx, t)
	l.loseStore(ctx, t, c.Nodes[2])
	l.shows(ctx, t, "lost data", "has no leader: its data is gone")
	l.commandsWork(ctx, t)
	c.Nodes[2].Kill()
	l.shows(ctx, t, "missing server", `server "n3" is offline`)
	l.shows(ctx, t, "offline stream", "only missing servers have its data")
	l.commandsWork(ctx, t)
	c.Nodes[1].Kill()
	l.shows(ctx, t, "missing majority", `server "n2" is offline`, "meta leader")
	l.commandsWork(ctx, t)
}

// shows waits until the health report has these texts.
func (l *looked) shows(ctx context.Context, t *testing.T, trouble string, causes ...string) {
	t.Helper()
	wait, cancel := context.WithTimeout(ctx, 90*time.Second)
	defer cancel()
	err := procs.Until(wait, "the report on a "+trouble, func() error {
		report := l.run(ctx, t, "server report health")
		for _, cause := range causes {
			if !strings.Contains(report, cause) {
				return fmt.Errorf("%q is not in\n%s", cause, report)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// commandsWork runs the commands of operators that ask servers.
func (l *looked) commandsWork(ctx context.Context, t *testing.T) {
	t.Helper()
	for _, command := range slices.Concat(operatorsDocuments, operatorsReports) {
		if !strings.HasPrefix(command, "server ") {
			continue
		}
		if text := l.run(ctx, t, command); strings.Contains(text, "nats: error") {
			t.Errorf("%s: %s", command, text)
		}
	}
}

// failDeadLetters makes a consumer terminate a message while the stream for its dead letter is
// full.
func (l *looked) failDeadLetters(ctx context.Context, t *testing.T) {
	t.Helper()
	l.must(ctx, t,
		"stream add LETTERS --subjects letters.> --max-msgs 1 --discard new --defaults",
		"pub letters.first full --jetstream --quiet",
		"consumer add ORDERS picky --pull --ack explicit --metadata weir.dead_letter:letters.orders --defaults",
		"consumer next ORDERS picky --term",
	)
}

// joinWithWrongPassword starts another server that wants to join the cluster.
func (l *looked) joinWithWrongPassword(ctx context.Context, t *testing.T) {
	t.Helper()
	stranger, err := procs.New(procs.Spec{Bin: trial.Weir, Dir: t.TempDir(), Nodes: 1, NodeNames: "stranger", Core: true, Extra: fmt.Sprintf(
		`cluster { name: trial, listen: "127.0.0.1:-1", authorization { user: route, password: wrong }, routes: [ "nats://127.0.0.1:%d" ] }`, l.Nodes[0].Route)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(stranger.Kill)
	if err := stranger.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
}

// loseStore restarts a server with an empty store, after it held the only replica of a stream. It
// then gives the server the only replica of another stream.
func (l *looked) loseStore(ctx context.Context, t *testing.T, n *procs.Node) {
	t.Helper()
	l.only(ctx, t, "LOST", n)
	n.Kill()
	if err := errors.Join(os.RemoveAll(n.StoreDir()), n.Start(), n.Ready(ctx)); err != nil {
		t.Fatal(err)
	}
	l.only(ctx, t, "LOCAL", n)
}

// only creates streams of one replica until one of them is placed on n.
func (l *looked) only(ctx context.Context, t *testing.T, prefix string, n *procs.Node) {
	t.Helper()
	for i := range 20 {
		name := fmt.Sprint(prefix, i)
		l.must(ctx, t, "stream add "+name+" --subjects "+name+" --defaults", "pub "+name+" message --jetstream --quiet")
		if strings.Contains(l.run(ctx, t, "stream info "+name+" --json"), fmt.Sprintf(`"leader": %q`, n.Name)) {
			return
		}
	}
	t.Fatalf("no stream came to %s", n.Name)
}
