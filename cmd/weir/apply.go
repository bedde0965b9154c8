package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream/configured"
	"weir/internal/protocol/api"
)

const applyUsage = `Creates and changes streams, consumers and buckets, so that they are as a server's
file says. It shows the changes and asks. It deletes none of them, and leaves settings
alone that the file does not name. The exit status is 1 if a change is refused.

Usage:
    weir apply -c FILE [flags]

Log in as a user of the streams' account.

Flags:
    -c, --config FILE        the configuration file
        --dry-run            only show the changes
    -f, --force              change without asking
        --account NAME       the account in the file whose streams you mean (that of the login)
` + loginUsage

type applyCommand struct {
	*session
	path, account string
	dryRun, force bool
	file          *config.Config
}

func (env *environment) apply(args []string) error {
	c := &applyCommand{session: env.newSession("weir apply", ofAccount)}
	c.flags.StringVar(&c.path, "c", "", "")
	c.flags.StringVar(&c.path, "config", "", "")
	c.flags.StringVar(&c.account, "account", "", "")
	c.flags.BoolVar(&c.dryRun, "dry-run", false, "")
	c.flags.BoolVar(&c.force, "force", false, "")
	c.flags.BoolVar(&c.force, "f", false, "")
	ok, err := env.parse(c.flags, args, applyUsage)
	if !ok {
		return err
	}
	if c.path == "" || c.flags.NArg() > 0 {
		return errors.New("apply takes a configuration file with -c; see weir apply -h")
	}
	c.file, err = config.Load(c.path)
	if err != nil {
		return err
	}
	c.changes = !c.dryRun
	return c.connected(nil, c.work)
}

func (c *applyCommand) work() error {
	acc := &liveAccount{session: c.session, hasBackups: c.file.Backups.Enabled()}
	streams, err := c.chooseStreams(acc.accountName())
	if err != nil {
		return err
	}
	changes, steps, err := configured.Changes(streams, acc)
	if err != nil {
		return err
	}
	sum := c.printChanges(changes)
	switch {
	case sum.refused > 0:
		return fmt.Errorf("%s cannot be made, so nothing was changed", base.Counted(sum.refused, "change"))
	case len(steps) == 0:
		fmt.Fprintln(c.stdout, "Nothing to change.")
		return nil
	}
	fmt.Fprintf(c.stdout, "%d to create, %d to change.\n", sum.created, sum.changed)
	if c.dryRun {
		return nil
	}
	if !c.force {
		if !c.confirm("Apply the file", sum.warning) {
			return errors.New("nothing was changed; --force does not ask")
		}
		// An update sends all settings, so it would undo what others have changed meanwhile.
		if now, next, err := configured.Changes(streams, acc); err != nil {
			return err
		} else if !slices.Equal(steps, next) || fmt.Sprint(now) != fmt.Sprint(changes) {
			return errors.New("the streams have changed since the question, so nothing was changed. Run the command again")
		}
	}
	return c.send(steps)
}

// chooseStreams returns the file's streams of one account. own is the account of the login, or "".
func (c *applyCommand) chooseStreams(own string) ([]config.Stream, error) {
	var accounts []string
	for _, s := range c.file.JetStream.Streams {
		if !slices.Contains(accounts, s.Account) {
			accounts = append(accounts, s.Account)
		}
	}
	chosen, all := cmp.Or(c.account, own), visibleWord(strings.Join(accounts, ", "))
	switch {
	case len(accounts) == 0:
		return nil, fmt.Errorf("%s has no streams or buckets", c.path)
	case chosen == "" && len(accounts) == 1:
		chosen = accounts[0]
	case chosen == "":
		return nil, fmt.Errorf("the account of this login is not known. Choose one with --account: %s", all)
	case !slices.Contains(accounts, chosen):
		return nil, fmt.Errorf("the file has no streams of account %s. Log in to one of these, or name it with --account: %s", visibleWord(chosen), all)
	case chosen != own && slices.ContainsFunc(c.file.Accounts, func(a config.Account) bool { return a.Name == own }):
		return nil, fmt.Errorf("this login is a user of account %s, and not of %s", visibleWord(own), visibleWord(chosen))
	case len(accounts) > 1:
		fmt.Fprintf(c.stderr, "This is only for account %s. The file has streams of: %s.\n", visibleWord(chosen), all)
	}
	return slices.DeleteFunc(slices.Clone(c.file.JetStream.Streams), func(s config.Stream) bool { return s.Account != chosen }), nil
}

// changeSum sums up the printed changes.
type changeSum struct {
	created, changed, refused int
	warning                   string
}

func (c *applyCommand) printChanges(changes []configured.Change) (sum changeSum) {
	for _, x := range changes {
		verb := "  keep"
		switch {
		case x.Refused != nil:
			verb = "! cannot apply"
			sum.refused++
		case x.Creates:
			verb = "+ create"
			sum.created++
		case slices.ContainsFunc(x.Differences, func(d configured.Difference) bool { return !d.Unnamed }):
			verb = "~ change"
			sum.changed++
		}
		fmt.Fprintln(c.stdout, verb, visibleWord(x.Title))
		for _, d := range x.Differences {
			text := d.Is + " -> " + d.Want
			switch {
			case x.Creates:
				text = d.Want
			case d.Unnamed:
				text = d.Is + " (stays, because the file does not name it)"
			}
			if d.Deletes {
				text, sum.warning = text+" (can delete messages)", "This can delete messages."
			}
			fmt.Fprintf(c.stdout, "    %s: %s\n", visibleWord(d.Key), visibleWord(text))
		}
		if x.Refused != nil {
			fmt.Fprintf(c.stdout, "    Refused: %s\n", visibleWord(x.Refused.Error()))
		}
		fmt.Fprintln(c.stdout)
	}
	return sum
}

// send ends at the first refusal, because later steps rely on earlier ones.
func (c *applyCommand) send(steps []configured.Step) error {
	for i, s := range steps {
		if err := c.ask(strings.TrimPrefix(s.Subject, api.Prefix), json.RawMessage(s.Body), nil); err != nil {
			return fmt.Errorf("%s: %w. Remove the cause, and run the command again for the rest", visibleWord(s.Title), err)
		}
		if !slices.ContainsFunc(steps[i+1:], func(later configured.Step) bool { return later.Title == s.Title }) {
			fmt.Fprintf(c.stdout, "Applied %s.\n", visibleWord(s.Title))
		}
	}
	return nil
}
