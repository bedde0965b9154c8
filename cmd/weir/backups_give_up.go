package main

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"weir/internal/store/offsite"
)

// giveUpLosses ends the reports about lost messages that only a backup has, and lets the servers
// remove that backup in time.
func (env *environment) giveUpLosses(args []string) error {
	s, err := env.readBackups("weir backups give-up", args)
	if s == nil || err != nil {
		return err
	}
	if len(s.args) == 0 {
		return errors.New("give-up needs the names of the streams whose lost messages you do not want")
	}
	ctx, cancel := env.interruptible()
	defer cancel()
	contents, err := s.store.Contents(ctx, s.query)
	if err != nil {
		return err
	}
	clusters, _ := contents.Clusters(ctx)
	found := slices.DeleteFunc(s.byCluster(contents, clusters), func(saved *offsite.Saved) bool { return !slices.ContainsFunc(saved.Backups, hasLost) })
	if missing := notFound(s.args, found); len(missing) > 0 {
		return fmt.Errorf("there is no backup with lost messages of %s", strings.Join(missing, ", "))
	}
	if err := cmp.Or(oneAccount(found), oneCluster(found)); err != nil {
		return err
	}
	for _, saved := range found {
		for _, e := range saved.Backups {
			if !e.HasLost {
				continue
			}
			if err := s.store.Settle(ctx, e); err != nil {
				return err
			}
			fmt.Fprintf(env.stdout, "%s: the lost messages in the backup of %s are given up\n", streamLabel(saved.Account, saved.Stream), localTime(e.Time))
		}
	}
	return nil
}

func hasLost(e offsite.Entry) bool { return e.HasLost }

func oneCluster(found []*offsite.Saved) error {
	if slices.ContainsFunc(found, func(saved *offsite.Saved) bool { return saved.Backups[0].Cluster != found[0].Backups[0].Cluster }) {
		return errors.New("these streams are of several clusters: choose one with --cluster, as weir backups list shows it")
	}
	return nil
}
