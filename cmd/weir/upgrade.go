package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"text/tabwriter"
	"time"

	"weir/internal/base"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

const upgradeUsage = `Shows each server's release, and until when the servers can go back to an earlier
one. "finish" lets servers store data in new formats, which earlier ones may not read.
Log in as a user of the system account, unless the servers have no accounts.

Usage:
    weir upgrade [flags]
    weir upgrade finish [flags]

Flags:
    -f, --force              finish without asking; it asks only if the input is a terminal
        --json               print JSON
` + loginUsage

// upgrade shows or finishes an upgrade.
func (env *environment) upgrade(args []string) error {
	s := env.newSession("weir upgrade", ofServers).withJSON()
	set, force := s.flags, false
	set.BoolVar(&force, "force", false, "")
	set.BoolVar(&force, "f", false, "")
	if ok, err := env.parse(set, args, upgradeUsage); !ok {
		return err
	}
	finish := set.NArg() == 1 && set.Arg(0) == "finish"
	if set.NArg() > 0 && !finish {
		return errors.New(`upgrade takes "finish", or no argument`)
	}
	s.changes = finish
	return s.connected(nil, func() error { return s.showUpgrade(finish, s.terminal && !force) })
}

func (s *session) showUpgrade(finish, asks bool) error {
	u, err := s.askUpgrade("INFO")
	switch {
	case err != nil || !finish || u.Finished:
	case u.Obstacle != "": // a meta leader of an older release would not answer at all
		err = errors.New(apierr.WeirUpgradeUnfinished(u.Obstacle).Description)
	case asks && !s.confirm("Finish the upgrade", "This cannot be undone: the servers can no longer go back to "+cmp.Or(visibleWord(u.BackTo), "an older format")+"."):
		err = errors.New("the upgrade stays unfinished; --force does not ask")
	default:
		u, err = s.askUpgrade("FINISH")
	}
	if err != nil {
		return err
	}
	if s.json {
		return json.NewEncoder(s.stdout).Encode(u)
	}
	table := tabwriter.NewWriter(s.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "SERVER\tRELEASE")
	for _, server := range u.Servers {
		fmt.Fprintf(table, "%s\t%s\n", visibleWord(server.Name), cmp.Or(visibleWord(server.Release), "no answer"))
	}
	fmt.Fprintf(table, "\n%s\n", describeUpgrade(u, s.nc.ConnectedServerName(), base.SystemClock.Now()))
	return table.Flush()
}

func (s *session) askUpgrade(request string) (*api.Upgrade, error) {
	answer, err := s.askAsOperator(s.login.apiSubject("SERVER.UPGRADE."+request), struct{}{})
	if err != nil {
		return nil, err
	}
	var doc api.UpgradeResponse
	if err := json.Unmarshal(answer, &doc); err != nil {
		return nil, err
	}
	if doc.Error != nil {
		return nil, operatorError(doc.Error)
	}
	correctOlderAnswer(&doc.Upgrade, s.nc.ConnectedServerName())
	return &doc.Upgrade, nil
}

// correctOlderAnswer corrects the answer of a server of the previous release, which does not know
// this release's format. It calls the upgrade finished once the cluster has its own format. If the
// asked server runs this release, an older one in its list is too old to take part. compat(0.9.0)
func correctOlderAnswer(u *api.Upgrade, asked string) {
	find := func(release string) int {
		return slices.IndexFunc(u.Servers, func(s api.UpgradeServer) bool { return s.Release == release })
	}
	older := find(base.PreviousRelease)
	isMixed := older >= 0 && find(base.Version) >= 0
	knowsFormat := slices.Contains(u.Servers, api.UpgradeServer{Name: asked, Release: base.Version})
	if u.Finished && isMixed && !knowsFormat {
		u.Finished, u.BackTo = false, base.PreviousRelease
		u.Obstacle = fmt.Sprintf("server %q runs Weir %s; upgrade it first", u.Servers[older].Name, base.PreviousRelease)
	}
}

// describeNewestFormat describes a cluster that has the newest format that the asked server knows.
// That server calls the upgrade finished, also while releases of one format run side by side.
func describeNewestFormat(u *api.Upgrade, asked string) string {
	var releases []string
	text, backTo, isSilent := "The upgrade is finished.", u.BackTo, false
	for _, server := range u.Servers {
		if server.Name == asked { // it reads the format, though no release before its own may
			backTo = cmp.Or(backTo, server.Release)
		}
		if server.Release == "" {
			isSilent = true
		} else if !slices.Contains(releases, server.Release) {
			releases = append(releases, server.Release)
		}
	}
	switch {
	case len(releases) > 1:
		text = "The cluster runs different releases."
	case isSilent || len(releases) == 0:
		text = "Some servers do not answer."
	case u.BackTo == "":
		return text + " All servers run " + visibleWord(releases[0]) + ".\nThey cannot go back to a release before it."
	}
	if backTo == "" {
		return text + "\nTo see how far the servers can go back, name one of them with --server."
	}
	return text + " The servers can still go back to " + visibleWord(backTo) + ",\nwhich stores data in the same format."
}

// describeUpgrade explains the answer of the server with the name asked.
func describeUpgrade(u *api.Upgrade, asked string, now time.Time) string {
	if u.Finished {
		return describeNewestFormat(u, asked)
	}
	text := "The upgrade is not finished. The servers can go back to " + visibleWord(u.BackTo)
	if u.BackTo == "" {
		text = "The upgrade is being finished. The servers can no longer go back to an older format"
	}
	switch {
	case u.Obstacle != "":
		return text + ".\nIt cannot be finished yet: " + u.Obstacle + "."
	case u.BackTo == "":
		return text + "."
	case u.FinishesIn == nil:
		return text + ",\nuntil you run \"weir upgrade finish\"."
	}
	return fmt.Sprintf("%s,\nuntil %s (in %s), or until you run \"weir upgrade finish\".",
		text, localTime(now.Add(*u.FinishesIn)), problems.Duration(*u.FinishesIn))
}
