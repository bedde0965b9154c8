package migration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/nemesis"
	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

// The steps of live-migration.md move a cluster of nats-server that is in use to one of Weir. Its
// clients stay where they are and are not changed.
func TestRunningClusterMoves(t *testing.T) {
	other := trial.Need(t, procs.NatsServer)
	t.Run("one server", func(t *testing.T) { clusterMoves(t, 1, other, trial.Weir, nil) })
	t.Run("three servers", func(t *testing.T) { clusterMoves(t, 3, other, trial.Weir, nil) })
	t.Run("and back", func(t *testing.T) { clusterMoves(t, 1, trial.Weir, other, nil) })
}

// The links between the clusters break while streams move. Repeating a failed step must lose
// nothing. The test takes minutes, so it needs WEIR_LINKS_TIME, as TestLinksUnderFaults does.
func TestClusterMovesOverBrokenLinks(t *testing.T) {
	if os.Getenv("WEIR_LINKS_TIME") == "" {
		t.Skip("needs WEIR_LINKS_TIME")
	}
	other := trial.Need(t, procs.NatsServer)
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint("servers=", nodes), func(t *testing.T) { clusterMoves(t, nodes, other, trial.Weir, nemesis.New(t, nil, nil)) })
	}
}

// clusterMoves moves a cluster that is in use. If broken is set, the links to the new cluster break
// meanwhile.
func clusterMoves(t *testing.T, nodes int, from, to string, broken *nemesis.Faults) {
	ctx := trial.Context(t)
	old := startOld(ctx, t, nodes, from)
	_, js := trial.Connect(t, old.URLs(), appLogin)
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "ORDERS", Subjects: []string{"orders.>"}, Replicas: nodes, AllowDirect: true},
		{Name: "JOBS", Subjects: []string{"jobs.>"}, Replicas: nodes, Retention: jetstream.WorkQueuePolicy},
	} {
		if _, err := js.CreateStream(ctx, cfg); err != nil {
			t.Fatal(err)
		}
	}
	bucket, err := js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "totals", Replicas: nodes})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := bucket.PutString(ctx, "before", "1"); err != nil {
		t.Fatal(err)
	}

	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ALL", Sources: []*jetstream.StreamSource{{Name: "KV_totals"}}}); err != nil {
		t.Fatal(err)
	}
	// A mirror that keeps more messages than its origin must still have all of them after the move.
	for _, cfg := range []jetstream.StreamConfig{
		{Name: "RECENT", Subjects: []string{"recent"}, MaxMsgs: 1},
		{Name: "ARCHIVE", Mirror: &jetstream.StreamSource{Name: "RECENT"}},
	} {
		if _, err := js.CreateStream(ctx, cfg); err != nil {
			t.Fatal(err)
		}
	}
	archived := func(js jetstream.JetStream, want uint64) {
		t.Helper()
		trial.Eventually(ctx, t, "the archive", func(ctx context.Context) error {
			s, err := js.Stream(ctx, "ARCHIVE")
			if err == nil && s.CachedInfo().State.Msgs != want {
				err = fmt.Errorf("%d messages, want %d", s.CachedInfo().State.Msgs, want)
			}
			return err
		})
	}
	for n := range uint64(2) {
		if _, err := js.Publish(ctx, "recent", nil); err != nil {
			t.Fatal(err)
		}
		archived(js, n+1)
	}
	watcher, err := bucket.Watch(ctx, "after")
	if err != nil {
		t.Fatal(err)
	}
	files, err := js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "files", Replicas: nodes})
	if err != nil {
		t.Fatal(err)
	}
	// A new stream of nats-server may have no responders yet; see trial.OneRoute.
	_, err = files.PutString(ctx, "before", "1")
	for from != trial.Weir && errors.Is(err, nats.ErrNoResponders) && ctx.Err() == nil {
		trial.Pause(ctx)
		_, err = files.PutString(ctx, "before", "1")
	}
	if err != nil {
		t.Fatal(err)
	}

	orders, jobs := workload.NewPublishers(1), workload.NewPublishers(1)
	for subject, p := range map[string]*workload.Publishers{"orders": orders, "jobs": jobs} {
		p.Judge = func(ctx context.Context, _ *nats.Conn, _ int, _ []workload.Try) { trial.Pause(ctx) }
		_, js := trial.Connect(t, old.URLs(), appLogin)
		p.Start(ctx, js, subject, 0)
	}
	billing := jetstream.ConsumerConfig{Durable: "billing", AckWait: workload.AckWait}
	handlers := map[string]*handler{}
	c, err := js.CreateConsumer(ctx, "JOBS", billing)
	handlers["JOBS"] = consume(t, c, err)
	c, err = js.CreateConsumer(ctx, "ORDERS", billing)
	handlers["ORDERS"] = consume(t, c, err)
	c, err = js.CreateConsumer(ctx, "ORDERS", jetstream.ConsumerConfig{AckPolicy: jetstream.AckExplicitPolicy, AckWait: workload.AckWait, InactiveThreshold: trial.TimeLimit})
	handlers["ORDERS, ephemeral"] = consume(t, c, err)
	c, err = js.OrderedConsumer(ctx, "ORDERS", jetstream.OrderedConsumerConfig{})
	handlers["ORDERS, ordered"] = consume(t, c, err)
	handlers["ORDERS, pushed"] = subscribe(t, js.Conn(), "orders.>", nats.Durable("mail"), nats.ManualAck(), nats.AckWait(workload.AckWait))

	next, lines, move := join(ctx, t, old, to, broken)
	var breaking sync.WaitGroup
	defer breaking.Wait()
	trouble, calm := context.WithCancel(ctx)
	defer calm()
	if broken != nil {
		breaking.Go(func() {
			for trouble.Err() == nil {
				broken.Wait(trouble, 4*time.Second)
				broken.BreakLine(trouble, lines[broken.Rand.IntN(len(lines))], "between the clusters")
			}
		})
	}
	move("copy")
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "LATE", Subjects: []string{"late.>"}, Replicas: nodes}); err != nil {
		t.Fatal(err)
	}
	if _, err := js.UpdateStream(ctx, jetstream.StreamConfig{Name: "RECENT", Subjects: []string{"recent"}, MaxMsgs: 1, Description: "changed"}); err != nil {
		t.Fatal(err)
	}
	move("take", "ORDERS", "KV_totals", "OBJ_files", "JOBS", "LATE", "ALL", "RECENT", "ARCHIVE")
	// Steps that are complete may be repeated.
	move("copy")
	move("take", "ORDERS", "JOBS")
	calm()
	for _, p := range []*workload.Publishers{orders, jobs} {
		p.NextPhase()
		p.Progress(ctx, t, 20)
	}
	acked := map[string]map[string]uint64{"ORDERS": orders.Finish(t), "JOBS": jobs.Finish(t)}
	trial.Eventually(ctx, t, "the bucket is in use", func(ctx context.Context) error {
		_, err := bucket.PutString(ctx, "after", "2")
		return err
	})
	trial.Eventually(ctx, t, "the object store is in use", func(ctx context.Context) error {
		_, err := files.PutString(ctx, "after", "2")
		return err
	})
	trial.Eventually(ctx, t, "who watches the bucket hears of it", func(ctx context.Context) error {
		for {
			select {
			case e := <-watcher.Updates():
				if e != nil {
					return nil
				}
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	})
	nc, js := trial.Connect(t, next.URLs(), appLogin)
	there := map[string]uint64{}
	for _, m := range workload.ReadStream(ctx, t, nc, "ORDERS") {
		there[m.ID] = m.Seq
	}
	for id, seq := range acked["ORDERS"] {
		if there[id] != seq {
			t.Errorf("%s, acknowledged as message %d, is message %d", id, seq, there[id])
		}
	}
	if len(there) < len(acked["ORDERS"]) || len(acked["ORDERS"]) == 0 {
		t.Errorf("%d messages, %d were acknowledged", len(there), len(acked["ORDERS"]))
	}
	for name, h := range handlers {
		stream, _, _ := strings.Cut(name, ",")
		h.handles(ctx, t, name, acked[stream])
	}
	moved, err := js.KeyValue(ctx, "totals")
	if err != nil {
		t.Fatal(err)
	}
	store, err := js.ObjectStore(ctx, "files")
	if err != nil {
		t.Fatal(err)
	}
	archived(js, 2)
	if s, err := js.Stream(ctx, "RECENT"); err != nil || s.CachedInfo().Config.Description != "changed" {
		t.Errorf("what was changed after the first copy is lost: %v", err)
	}
	if to == trial.Weir { // nats-server copies the messages of a moved origin again
		trial.Eventually(ctx, t, "what copies the bucket has each message once", func(ctx context.Context) error {
			var last [2]uint64
			for i, name := range []string{"KV_totals", "ALL"} {
				s, err := js.Stream(ctx, name)
				if err != nil {
					return err
				}
				last[i] = s.CachedInfo().State.LastSeq
			}
			if last[0] != last[1] {
				return fmt.Errorf("%d messages in the bucket, %d copied", last[0], last[1])
			}
			return nil
		})
	}
	for key, want := range map[string]string{"before": "1", "after": "2"} {
		if e, err := moved.Get(ctx, key); err != nil || string(e.Value()) != want {
			t.Errorf("key %s: %v, %v", key, e, err)
		}
		if got, err := store.GetString(ctx, key); err != nil || got != want {
			t.Errorf("object %s: %q, %v", key, got, err)
		}
	}
	t.Logf("longest wait for an ack: orders %v, jobs %v", orders.Longest()[0], jobs.Longest()[0])
}

const appAccounts = "accounts { APP { jetstream: enabled, users: [ { user: app, password: secret } ] }, SYS { users: [ { user: admin, password: secret } ] } }\nsystem_account: SYS\n"

var appLogin = nats.UserInfo("app", "secret")

// startOld starts the cluster that streams move away from.
func startOld(ctx context.Context, t *testing.T, nodes int, program string) *procs.Cluster {
	t.Helper()
	trial.Need(t, procs.NatsCLI)
	if _, err := exec.LookPath("jq"); err != nil {
		t.Skip("jq is not installed")
	}
	return trial.StartSpec(ctx, t, procs.Spec{
		Bin: program, Dir: t.TempDir(), Name: "old", Nodes: nodes,
		Extra: strings.Replace(appAccounts, "APP {", `APP { mappings { include "moved.conf" },`, 1),
		Prepare: func(n *procs.Node) {
			if err := os.WriteFile(filepath.Join(n.Dir, "moved.conf"), nil, 0o600); err != nil {
				t.Error(err)
			}
		},
	})
}

// join performs the steps of the manual up to the first call of move-streams.sh. The returned
// function move runs that script. If broken is set, move repeats the script until it succeeds.
func join(ctx context.Context, t *testing.T, old *procs.Cluster, program string, broken *nemesis.Faults) (next *procs.Cluster, lines []*nemesis.Line, move func(args ...string)) {
	t.Helper()
	cli := trial.Need(t, procs.NatsCLI)
	// 1. The old servers
	for _, n := range old.Nodes {
		edit(t, n, "jetstream { ", "leafnodes { listen: \"127.0.0.1:-1\", no_advertise: true }\njetstream { domain: old, ")
		if err := n.Stop(ctx); err != nil {
			t.Fatal(err)
		}
		if err := n.Start(); err != nil {
			t.Fatal(err)
		}
		if err := n.Ready(ctx); err != nil {
			t.Fatal(err)
		}
	}
	// 2. The new servers
	var remotes []string
	for _, n := range old.Nodes {
		var varz struct{ Leaf struct{ Port int } }
		if err := n.Get(ctx, "/varz", &varz); err != nil {
			t.Fatal(err)
		}
		lines = append(lines, nemesis.StartLine(t, fmt.Sprintf("127.0.0.1:%d", varz.Leaf.Port)))
		remotes = append(remotes, fmt.Sprintf("%q", "nats-leaf://app:secret@"+lines[len(lines)-1].Addr().String()))
	}
	next = trial.StartSpec(ctx, t, procs.Spec{
		Bin: program, Dir: t.TempDir(), Name: "new", Nodes: len(old.Nodes), JetStream: "domain: new",
		Extra: appAccounts + "leafnodes { remotes: [ { account: APP, urls: [ " + strings.Join(remotes, ", ") + " ] } ] }\n",
	})
	// 3. and 4.
	work := t.TempDir()
	reload := "true"
	for _, n := range old.Nodes {
		reload += fmt.Sprintf("; cp moving/moved.conf %q; kill -HUP %d", n.Dir, n.PID())
	}
	t.Setenv("XDG_CONFIG_HOME", work)
	trial.Command(ctx, t, cli, "context", "save", "old", "--server", old.URLs(), "--user", "app", "--password", "secret")
	trial.Command(ctx, t, cli, "context", "save", "new", "--server", next.URLs(), "--user", "app", "--password", "secret")
	return next, lines, func(args ...string) {
		t.Helper()
		for {
			cmd := exec.CommandContext(ctx, "sh", append([]string{script(t)}, args...)...)
			cmd.Dir = work
			cmd.Env = append(os.Environ(), "RELOAD="+reload, "PATH="+filepath.Dir(cli)+":"+os.Getenv("PATH"))
			out, err := cmd.CombinedOutput()
			if err == nil {
				return
			}
			if broken == nil || ctx.Err() != nil {
				t.Fatalf("move-streams.sh %s: %v\n%s", strings.Join(args, " "), err, out)
			}
			broken.Note("move-streams.sh %s again: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
}

// script returns the path of the manual's move-streams.sh.
func script(t *testing.T) string {
	t.Helper()
	path, err := filepath.Abs(trial.Root + "/docs/move-streams.sh")
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// edit replaces a part of a node's configuration.
func edit(t *testing.T, n *procs.Node, before, after string) {
	t.Helper()
	text, err := os.ReadFile(n.ConfigFile())
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(text), before) {
		t.Fatalf("%s lacks %q", n.ConfigFile(), before)
	}
	if err := os.WriteFile(n.ConfigFile(), []byte(strings.Replace(string(text), before, after, 1)), 0o644); err != nil {
		t.Fatal(err)
	}
}
