package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/store/bucket"
	"weir/internal/store/offsite"
)

// backups answers the arguments of weir backups that begin with none of its commands.
func (env *environment) backups(args []string) error {
	command := ""
	if len(args) > 0 {
		command = args[0]
	}
	switch command {
	case "-h", "--help", "help":
		fmt.Fprint(env.stdout, backupsUsage)
		return nil
	}
	if command == "" || command[0] == '-' {
		return errors.New("backups needs a command; see weir backups -h")
	}
	return unknownCommand([]string{"backups", command})
}

// savedStreams holds the backup store and the arguments of a command that reads the bucket
// directly. Such a command needs a server's configuration file, but no running server.
type savedStreams struct {
	store       *offsite.Store
	query       offsite.Query
	skipDamaged bool
	asJSON      bool
	args        []string
}

// readBackups parses the flags of a command that reads the bucket. The result is nil if only its
// usage was asked for.
func (env *environment) readBackups(command string, args []string) (*savedStreams, error) {
	s, file := new(savedStreams), ""
	set := flag.NewFlagSet(command, flag.ContinueOnError)
	set.StringVar(&file, "c", "", "")
	set.StringVar(&file, "config", "", "")
	set.StringVar(&s.query.Account, "account", "", "")
	set.StringVar(&s.query.Cluster, "cluster", "", "")
	set.BoolVar(&s.skipDamaged, "skip-damaged", false, "")
	if command == "weir backups list" {
		set.BoolVar(&s.asJSON, "json", false, "")
	}
	unencrypted := set.Bool("allow-unencrypted", false, "")
	defineTime(set, "before", func(t time.Time) { s.query.Before = t })
	if ok, err := env.parse(set, args, backupsUsage); !ok {
		return nil, err
	}
	if file == "" {
		return nil, fmt.Errorf("%s needs the configuration file of a server, -c FILE", command)
	}
	s.args = set.Args()
	cfg, err := config.Load(file)
	if err != nil {
		return nil, err
	}
	if !cfg.Backups.Enabled() {
		return nil, fmt.Errorf("%s has no backups block", file)
	}
	in, err := bucket.Open(&cfg.Backups, env.network, env.disk, clock, base.NopLogger{})
	if err == nil {
		s.store, err = offsite.Open(in, cfg.Backups.Key)
	}
	if err == nil && *unencrypted {
		s.store = s.store.AllowingUnencrypted()
	}
	return s, err
}

// withAdvice adds advice for the operator to an error from reading a backup.
func withAdvice(err error) error {
	if errors.Is(err, offsite.ErrUnencrypted) {
		return fmt.Errorf("%w. If this backup is from before the key was added, add --allow-unencrypted", err)
	}
	return err
}

// streamLabel names a stream from a bucket on a terminal.
func streamLabel(account, stream string) string {
	return offsite.Visible(account) + " > " + offsite.Visible(stream)
}

// isWanted reports whether a stream is among the names. An empty list matches all streams.
func isWanted(saved *offsite.Saved, names []string) bool {
	return len(names) == 0 || slices.Contains(names, saved.Stream)
}

// notFound returns the names that are not among the streams that were found.
func notFound(names []string, found []*offsite.Saved) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return slices.ContainsFunc(found, func(saved *offsite.Saved) bool { return saved.Stream == name })
	})
}

// checkFound returns an error if one of the names is not among the streams that were found.
func checkFound(names []string, found []*offsite.Saved) error {
	if missing := notFound(names, found); len(missing) > 0 {
		return fmt.Errorf("there is no backup of %s", strings.Join(missing, ", "))
	}
	return nil
}

// removeBackups removes the backups of a cluster that no longer runs.
func (env *environment) removeBackups(args []string) error {
	s, err := env.readBackups("weir backups remove", args)
	if s == nil || err != nil {
		return err
	}
	q := s.query
	if q != (offsite.Query{Cluster: q.Cluster}) || len(s.args) > 0 || len(q.Cluster) < offsite.ShortIDLength {
		return errors.New("remove deletes all backups of one cluster. It needs --cluster ID as weir backups list shows it, and takes no other choice")
	}
	ctx, cancel := env.interruptible()
	defer cancel()
	contents, err := s.store.Contents(ctx, q)
	if err == nil {
		err = contents.Remove(ctx, clock.Now())
	}
	if err == nil {
		fmt.Fprintf(env.stdout, "Removed the backups of cluster %s\n", q.Cluster)
	}
	return err
}

var errInterrupted = errors.New("interrupted")

// interruptible returns a context that ends when the process is told to stop.
func (env *environment) interruptible() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.Background())
	go func() {
		select {
		case <-env.signals:
			cancel(errInterrupted)
		case <-ctx.Done():
		}
	}()
	return ctx, func() { cancel(nil) }
}
