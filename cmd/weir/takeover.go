package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"text/tabwriter"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/hostfs"
	"weir/internal/jetstream/takeover"
	"weir/internal/server"
	"weir/internal/store/natsstore"
	"weir/internal/store/storedir"
)

// takeover lists the data that Weir would take over from the nats-server with the given
// configuration file, or carries out the operator's decision about a takeover that waits.
func (env *environment) takeover(args []string) error {
	set := flag.NewFlagSet("weir takeover", flag.ContinueOnError)
	file, dry, without := set.String("c", "", ""), set.Bool("dry-run", false, ""), set.String("without", "", "")
	again, keep := set.Bool("again", false, ""), set.Bool("keep", false, "")
	if ok, err := env.parse(set, args, takeoverUsage); !ok {
		return err
	}
	modes := slices.DeleteFunc([]bool{*dry, *without != "", *again, *keep}, func(given bool) bool { return !given })
	if *file == "" || len(modes) != 1 || set.NArg() > 0 {
		return errors.New("takeover takes -c FILE and one of --dry-run, --without SERVER, --again and --keep; the takeover itself begins when you start weir -c FILE")
	}
	cfg, err := config.Load(*file)
	if err != nil {
		return err
	}
	to, err := storedir.Find(vfs.Default, &cfg.JetStream)
	if err != nil {
		return err
	}
	from := natsstore.Open(vfs.Default, filepath.Join(filepath.Dir(to), natsstore.Dir), cfg.JetStream.Encryption)
	switch {
	case *without != "":
		return takeover.Without(vfs.Default, to, *without)
	case !cfg.JetStream.Enabled:
		return errors.New("JetStream is off in this configuration")
	case from.IsEmpty():
		return fmt.Errorf("%s has no streams of nats-server", from.Path())
	case *dry:
		return env.dryRun(cfg, from, to)
	}
	if _, err := os.Stat(to); err != nil {
		return fmt.Errorf("there is no store of Weir to choose against: %w", err)
	}
	if *keep {
		if err := takeover.Keep(vfs.Default, to, from, base.SystemClock.Now()); err != nil {
			return err
		}
		fmt.Fprintf(env.stdout, "Weir continues with its own data. What nats-server has stored since the takeover stays in %s.\n", from.Path())
		return nil
	}
	kept, err := takeover.Again(vfs.Default, to, from, base.SystemClock.Now())
	if err == nil {
		fmt.Fprintf(env.stdout, "Weir takes over %s again when this was run on all servers. What Weir has stored stays in %s.\n", from.Path(), kept)
	}
	return err
}

// dryRun reads all streams and lists them. Its error says that something would be lost, or that the
// takeover would wait.
func (env *environment) dryRun(cfg *config.Config, from *natsstore.Store, to string) error {
	accounts, err := account.NewRegistry(cfg)
	if err != nil {
		return err
	}
	mayHave := takeover.MayHaveStreams(accounts)
	if cfg.Operator.Enabled() { // the configuration need not have the accounts' tokens
		mayHave = func(string) error { return nil }
	}
	plan, err := takeover.Survey(from, mayHave)
	if err != nil {
		return err
	}
	user := hostfs.UserOf(from.Path(), "nats-server")
	if user != "" {
		fmt.Fprintf(env.stdout, "%s uses %s: stop it before you start weir. What it stores until then comes over, too.\n\n", user, from.Path())
	}
	if plan.Cluster != nil {
		fmt.Fprintf(env.stdout, "This server was in a cluster of %d. These are the streams on its disk: run the command on each server.\n\n", len(plan.Cluster.Peers))
	}
	isWhole, err := env.list(plan, to)
	if err != nil {
		return err
	}
	if unstored, err := plan.Unstored(from); err != nil {
		return err
	} else if len(unstored) > 0 && user == "" {
		return fmt.Errorf("nats-server was killed, and the last messages of %s are only in its logs: start it once more on all servers, and stop it with SIGTERM", base.Counted(len(unstored), "stream"))
	}
	if err := storedir.CheckVolume(vfs.Default, to, &cfg.JetStream); err != nil {
		return fmt.Errorf("the server would not start: %w", err)
	}
	if err := cmp.Or(plan.Fits(server.TakeoverSpace(cfg, to), to), checkPeers(cfg, plan.Cluster)); err != nil {
		return fmt.Errorf("the takeover would wait: %w", err)
	}
	if conflict := takeover.FindConflict(vfs.Default, to, from); conflict != nil {
		return fmt.Errorf("the takeover would wait: %w", conflict)
	}
	if _, err := os.Stat(filepath.Join(to, "node.json")); err == nil {
		fmt.Fprintf(env.stdout, "Weir has a store in %s already. If that ever had a stream, nothing is taken over.\n", to)
	}
	if !isWhole {
		return errors.New("data would be missing, as listed above")
	}
	return nil
}

// list reads the streams of a plan and prints them. It reports whether all data comes over.
func (env *environment) list(plan *takeover.Plan, to string) (isWhole bool, err error) {
	damages := plan.Damages
	var messages, bytes uint64
	table := tabwriter.NewWriter(env.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "ACCOUNT\tSTREAM\tMESSAGES\tSIZE\tCONSUMERS")
	for _, st := range plan.Streams {
		c, err := takeover.Read(st)
		if err != nil {
			return false, err
		}
		fmt.Fprintf(table, "%s\t%s\t%d\t%s\t%d\n", st.Account, st.Config.Name, c.Messages, base.Size(c.Bytes), c.Consumers)
		messages, bytes, damages = messages+c.Messages, bytes+c.Bytes, append(damages, c.Damages...)
		// The server checks its space against the estimates alone, so the dry run must not assume
		// less than the estimates.
		st.Messages, st.Bytes = max(st.Messages, c.Messages), max(st.Bytes, c.Bytes)
	}
	if err := table.Flush(); err != nil {
		return false, err
	}
	fmt.Fprintf(env.stdout, "\n%s with %s (%s) would come over. That takes about %v and %s on the disk with %s.\n",
		base.Counted(len(plan.Streams), "stream"), base.Counted(messages, "message"), base.Size(bytes), plan.Time().Round(time.Second), base.Size(plan.Room()), to)
	for _, name := range slices.Sorted(maps.Keys(plan.Accounts)) {
		fmt.Fprintf(env.stdout, "left out: all streams of account %s: %v\n", name, plan.Accounts[name])
	}
	for _, st := range plan.Unlisted {
		fmt.Fprintf(env.stdout, "left out: stream %s > %s: %s\n", st.Account, st.Config.Name, takeover.Unlisted)
	}
	for _, d := range damages {
		fmt.Fprintf(env.stdout, "damaged: %v\n", d)
	}
	return len(damages)+len(plan.Accounts)+len(plan.Unlisted) == 0, nil
}

// checkPeers returns an error if the configuration shows that Weir cannot reach all servers of the
// old cluster. old is nil for a server that was not in a cluster.
func checkPeers(cfg *config.Config, old *natsstore.Cluster) error {
	if old == nil || len(old.Peers) < 2 || cfg.Gateway.Enabled() {
		return nil
	}
	sharesSystem := slices.ContainsFunc(cfg.LeafNodes.Remotes, func(r config.LeafRemote) bool { return r.LocalAccount() == cfg.SystemAccount })
	elsewhere := slices.ContainsFunc(old.Streams, func(st *natsstore.Listed) bool { return st.Cluster != "" && st.Cluster != cfg.Cluster.Name })
	const advice = ". Name the servers of the other side with: weir takeover --without SERVER -c FILE"
	switch {
	case sharesSystem && (elsewhere || len(old.Peers) > len(cfg.Cluster.Routes)+1), cfg.LeafNodes.Enabled() && cfg.Cluster.Name != "" && elsewhere:
		return errors.New("the old cluster has servers behind leaf nodes. " + takeover.LeavesApart + advice)
	case !cfg.Cluster.Enabled():
		return fmt.Errorf("the store is of a cluster of %d servers, and the configuration has no cluster", len(old.Peers))
	}
	return nil
}
