package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

// start is the state from which servers are upgraded.
type start struct {
	name string
	// releases are the revisions that the servers have run. The first one forms the cluster, and no
	// upgrade from it is finished.
	releases []string
}

func (s start) founder() string { return s.releases[0] }

var starts = []start{
	{"finished", []string{trial.LastRelease}},
	{"unfinished", trial.Releases[len(trial.Releases)-2:]},
}

// wayBack is what weir upgrade says before the finish.
const wayBack = "The servers can go back to 0.10.0"

// TestRollingUpgrade takes servers from an earlier release to this program, back, and forward
// again, and finishes the upgrade, while applications of every kind work. With -short, servers
// begin with the last release and are killed only on the way back, and all stores are encrypted.
func TestRollingUpgrade(t *testing.T) {
	chosen := trial.InTurn(starts)
	if testing.Short() {
		chosen = starts[:1]
	}
	for _, from := range chosen {
		for _, c := range []struct {
			name    string
			servers int
			key     string
		}{{"encrypted cluster", 3, "key: secret"}, {"encrypted server", 1, "key: secret"}, {"cluster", 3, ""}, {"server", 1, ""}} {
			if testing.Short() && c.key == "" {
				continue
			}
			t.Run(from.name+"/"+c.name, func(t *testing.T) {
				programs := map[string]string{}
				for _, release := range from.releases {
					programs[release] = trial.BuildRelease(t, release)
				}
				extra := fmt.Sprintf("mqtt { listen: '127.0.0.1:{mqtt}' }\nbackups { to: %q, every: 1s, %s }", t.TempDir(), c.key)
				r := &rollout{t: t, ctx: trial.Context(t), from: from, programs: programs}
				r.Cluster = trial.StartSpec(r.ctx, t, procs.Spec{Bin: programs[from.founder()], Nodes: c.servers, JetStream: c.key, Extra: extra})
				r.run()
			})
		}
	}
}

// rollout is a cluster whose program changes, and its clients.
type rollout struct {
	*procs.Cluster
	t          *testing.T
	ctx        context.Context
	from       start
	programs   map[string]string // by revision
	js         jetstream.JetStream
	publishers *workload.Publishers
	apps       *applications
}

func (r *rollout) run() {
	ctx, t, release := r.ctx, r.t, r.programs[trial.LastRelease]
	_, r.js = trial.Connect(t, r.URLs())
	w := workload.StartWorker(ctx, workload.MakeWorkWith(ctx, t, r.js, len(r.Nodes)))
	alone := storeAlone(ctx, t, r.js)
	createCopies(ctx, t, r.js, len(r.Nodes))
	r.publishers = workload.StartPublishers(ctx, t, r.URLs(), "work", 2)
	r.apps = startApplications(ctx, t, r.Cluster, r.js)
	r.progress()
	for _, next := range r.from.releases[1:] {
		for _, node := range r.Nodes {
			trial.RestartAs(ctx, t, node, r.programs[next])
			r.progress()
		}
	}

	r.rollForward()
	r.command(trial.Weir, "upgrade", wayBack)
	if !testing.Short() {
		r.killInTurn(trial.Weir)
	}
	r.command(trial.Weir, "backups now", "streams saved")
	r.checkRefusal(r.Nodes[0], r.from.releases[:len(r.from.releases)-1]...)
	r.killInTurn(release)
	r.command(release, "backups now", "streams saved")
	r.command(release, "backups restore", "exist already")
	r.rollForward()
	r.command(trial.Weir, "upgrade", wayBack)
	r.command(trial.Weir, "upgrade finish", "The upgrade is finished")
	r.checkRefusal(r.Nodes[len(r.Nodes)-1], r.from.releases...)
	r.command(trial.Weir, "upgrade", "cannot go back")

	acked := r.publishers.Finish(t)
	r.apps.finish(ctx, t)
	w.Finish(ctx, t)
	workload.CheckStream(ctx, t, r.js.Conn(), acked, w)
	checkAlone(ctx, t, r.js.Conn(), alone)
	checkCopies(ctx, t, r.js)
	r.compareReplicas()
}

// progress waits until all clients have done some more work.
func (r *rollout) progress() {
	r.publishers.NextPhase()
	r.publishers.Progress(r.ctx, r.t, workload.PhaseAcks)
	r.apps.progress(r.ctx, r.t)
}

// rollForward upgrades one server after the other. Between the steps each server leads once, so
// that old and new servers follow each other.
func (r *rollout) rollForward() {
	for i, node := range r.Nodes {
		trial.Upgrade(r.ctx, r.t, node)
		r.progress()
		if i == len(r.Nodes)-1 {
			return
		}
		r.command(trial.Weir, "upgrade finish", "runs Weir 0.10.0; upgrade it first")
		r.commandAt(r.Nodes[len(r.Nodes)-1], trial.Weir, "upgrade finish", "runs Weir 0.10.0; upgrade it first")
		for _, next := range r.Nodes {
			workload.Lead(r.ctx, r.t, r.js.Conn(), r.Cluster, r.js, next)
			r.progress()
		}
	}
}

// killInTurn kills one server after the other, and starts a program in its place. That program has
// to replay the log of the killed one.
func (r *rollout) killInTurn(program string) {
	for _, node := range r.Nodes {
		node.Kill()
		r.start(node, program)
	}
}

func (r *rollout) start(node *procs.Node, program string) {
	node.Replace(program)
	if err := errors.Join(node.Start(), r.Ready(r.ctx)); err != nil {
		r.t.Fatal(err)
	}
	r.progress()
}

func (r *rollout) command(program, command, want string) {
	r.t.Helper()
	r.commandAt(r.Nodes[0], program, command, want)
}

func (r *rollout) commandAt(node *procs.Node, program, command, want string) {
	r.t.Helper()
	out, err := exec.CommandContext(r.ctx, program, append(strings.Fields(command), "--server", node.URL())...).CombinedOutput()
	if !strings.Contains(string(out), want) {
		r.t.Fatalf("weir %s does not say %q: %v\n%s", command, want, err, out)
	}
}

// checkRefusal starts earlier releases on the store of a server. They must refuse it.
func (r *rollout) checkRefusal(node *procs.Node, releases ...string) {
	node.Kill()
	before := listFiles(r.t, node.StoreDir())
	for _, release := range releases {
		out, err := exec.CommandContext(r.ctx, r.programs[release], "-c", node.ConfigFile()).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "Nothing was changed") || !maps.Equal(before, listFiles(r.t, node.StoreDir())) {
			r.t.Errorf("release %s does not refuse the store, or changes it: %v\n%s", release, err, out)
		}
	}
	r.start(node, trial.Weir)
}

// listFiles returns the size and time of each file below a directory.
func listFiles(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	err := filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		if err == nil {
			files[path] = fmt.Sprint(info.Size(), info.ModTime())
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// compareReplicas waits until the replicas of each stream have the same hash. No replica may have
// been replaced on the way, which would hide that a release could not read it.
func (r *rollout) compareReplicas() {
	for _, node := range r.Nodes {
		for line := range strings.Lines(node.Log()) {
			if strings.Contains(line, "[ERR] JetStream") {
				r.t.Errorf("%s: %s", node.Name, line)
			}
		}
	}
	streams := r.js.ListStreams(r.ctx)
	for info := range streams.Info() {
		if info.Config.Replicas > 1 {
			trial.Eventually(r.ctx, r.t, "the replicas of "+info.Config.Name+" agree", func(context.Context) error { return r.differ(info.Config.Name) })
		}
	}
	if err := streams.Err(); err != nil {
		r.t.Fatal(err)
	}
}

func (r *rollout) differ(stream string) error {
	hashes := map[string]string{}
	for _, node := range r.Nodes {
		replica, err := workload.ReplicaOn(r.ctx, node, stream)
		if err != nil {
			return err
		}
		hashes[replica.StateHash] += fmt.Sprint(node.Name, " at ", replica.Applied, " ")
	}
	if len(hashes) > 1 || hashes[""] != "" {
		return fmt.Errorf("the hashes are %v", hashes)
	}
	return nil
}
