package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream/configured"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

const applyUsage = `Creates and changes streams, consumers and buckets, so that they are as a file says.
It shows the plan and asks. It deletes none of them, and leaves settings alone that
the file does not name. The exit status is 1 if a change is refused or left undone.

Usage:
    weir apply -c FILE [flags]

Log in as a user of the streams' account.

Flags:
    -c, --config FILE        a server's file, or a file with only a jetstream block
        --dry-run            only show the plan
        --safe               change without asking, but only if all steps are known to be harmless
    -f, --force              change without asking, also if that can delete or lose messages
        --wait TIME          how long a step waits for mirrors and sources to catch up (10m)
        --json               print the plan as JSON
        --exit-code          exit with status 2 if the plan has steps
        --account NAME       the account in the file whose streams you mean (that of the login)
` + loginUsage

// changesStatus is the exit status for --exit-code.
const changesStatus = exitStatus(2)

type applyCommand struct {
	*session
	path, account                 string
	dryRun, safe, force, exitCode bool
	wait                          time.Duration
	file                          *config.Config
}

func (env *environment) apply(args []string) error {
	c := &applyCommand{session: env.newSession("weir apply", ofAccount).withJSON()}
	c.flags.Func("c", "", c.setPath)
	c.flags.Func("config", "", c.setPath)
	c.flags.StringVar(&c.account, "account", "", "")
	c.flags.BoolVar(&c.dryRun, "dry-run", false, "")
	c.flags.BoolVar(&c.safe, "safe", false, "")
	c.flags.BoolVar(&c.force, "force", false, "")
	c.flags.BoolVar(&c.force, "f", false, "")
	c.flags.BoolVar(&c.exitCode, "exit-code", false, "")
	c.flags.DurationVar(&c.wait, "wait", 10*time.Minute, "")
	ok, err := env.parse(c.flags, args, applyUsage)
	switch {
	case !ok:
		return err
	case c.path == "" || c.flags.NArg() > 0:
		return errors.New("apply takes a configuration file with -c; see weir apply -h")
	case c.safe && c.force:
		return errors.New("choose either --safe or --force")
	}
	c.file, err = loadStreams(c.path)
	if err != nil {
		return err
	}
	env.printWarnings(c.file)
	c.changes = !c.dryRun
	return c.connected(nil, c.work)
}

func (c *applyCommand) setPath(path string) error {
	if c.path != "" && c.path != path {
		return errors.New("apply takes one file. Run it for each, or write a file that includes both")
	}
	c.path = path
	return nil
}

// loadStreams loads a file for its streams. That may be a part of a server's file, so it needs no
// store_dir, and its jetstream block may have the limits of an account.
func loadStreams(path string) (*config.Config, error) {
	file, err := config.Load(path, withoutStore)
	if err == nil {
		return file, nil
	}
	part, ofPart := loadPart(path)
	if part != nil {
		return part, nil
	}
	return nil, likelier(err, ofPart)
}

func withoutStore(c *config.Config) { c.JetStream.Enabled, c.JetStream.InMemory = true, true }

// loadPart loads a file as an account would include it. It returns nil unless the file is valid
// there, and declares streams.
func loadPart(path string) (*config.Config, error) {
	part, err := config.Parse(fmt.Sprintf("accounts { APP { include %q } }", filepath.Base(path)), path+" in an account", withoutStore)
	if err != nil || len(part.JetStream.Streams) == 0 {
		return nil, err
	}
	part.Accounts = nil
	return part, nil
}

// likelier returns the faults that a file has as a server's file. If it has only some of these as a
// part of an account, it is such a part, and the others blame valid keys.
func likelier(ofServer, ofPart error) error {
	asServer, _ := errors.AsType[config.Errors](ofServer)
	asPart, _ := errors.AsType[config.Errors](ofPart)
	for _, fault := range asPart {
		if !slices.Contains(asServer, fault) {
			return ofServer
		}
	}
	return cmp.Or(asPart.Err(), ofServer)
}

func (c *applyCommand) work() error {
	streams, err := c.chooseStreams(c.accountName())
	if err != nil {
		return err
	}
	have, err := c.readState(streams)
	if err != nil {
		return err
	}
	plan := configured.MakePlan(streams, have)
	if err := c.printPlan(plan, undeclared(streams, have)); err != nil || len(plan.Steps) == 0 {
		return err
	}
	if c.safe {
		if err := c.checkSafe(plan); err != nil {
			return err
		}
	}
	onlyShows := c.dryRun && !c.safe
	if len(plan.TwoRuns) > 0 && !c.force && !onlyShows {
		return errors.New("one run could lose messages, so nothing was changed. Make the two runs of the plan, or use --force")
	}
	if !c.dryRun && !c.force && !c.safe {
		err = c.confirmPlan(plan, streams)
	}
	if !c.dryRun && err == nil {
		err = c.send(plan.Steps)
	}
	if err == nil && c.exitCode {
		return changesStatus
	}
	return err
}

func canDelete(s configured.Step) bool { return s.Deletes != "" }

func (c *applyCommand) confirmPlan(plan *configured.Plan, streams []config.Stream) error {
	warning := ""
	for _, s := range plan.Steps {
		if canDelete(s) && !strings.Contains(warning, s.Deletes) {
			warning += "This " + s.Deletes + ". "
		}
	}
	if !c.confirm("Apply the file", warning) {
		return errors.New("nothing was changed; --safe and --force do not ask")
	}
	// An update sends all settings, so it would undo what others have changed meanwhile.
	have, err := c.readState(streams)
	isSame := func(a, b configured.Step) bool {
		return a.Request == b.Request && a.Deletes == b.Deletes && slices.Equal(a.Settings, b.Settings)
	}
	if err != nil {
		return err
	}
	now := configured.MakePlan(streams, have)
	if !slices.EqualFunc(plan.Steps, now.Steps, isSame) || len(now.Refused()) > 0 {
		return errors.New("the streams have changed since the question, so nothing was changed. Run the command again")
	}
	return nil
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
	case len(c.file.Accounts) == 0 && (c.account == "" || c.account == own || own == ""): // a part of a server's file
		chosen = accounts[0]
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

// send runs the steps. It puts off one that the servers refuse, with those that need it, and tries
// them again after the others, which may have made room.
func (c *applyCommand) send(steps []configured.Step) error {
	out := c.stdout
	if c.json {
		out = c.stderr
	}
	var left []configured.Step
	var failures []string
	for i, s := range steps {
		if slices.ContainsFunc(left, func(undone configured.Step) bool { return s.Needs(&undone) }) {
			left = append(left, s)
			continue
		}
		err := c.awaitCopies(&s)
		if err == nil {
			err = c.ask(strings.TrimPrefix(s.Subject, api.Prefix), json.RawMessage(s.Body), nil)
			err = adviseOnRemoval(err)
		}
		if err != nil {
			left, failures = append(left, s), append(failures, fmt.Sprintf("%s: %v", visibleWord(s.Title), err))
		}
		if err != nil && !errors.As(err, new(*apierr.Error)) {
			return errUndone(failures, len(left)+len(steps[i+1:]))
		}
		if !slices.ContainsFunc(slices.Concat(left, steps[i+1:]), func(later configured.Step) bool { return later.Title == s.Title }) {
			fmt.Fprintf(out, "Applied %s.\n", visibleWord(s.Title))
		}
	}
	switch len(left) {
	case 0:
		return nil
	case len(steps):
		if title := configured.LowerEarly(left); title != "" {
			if loss := configured.LossOfEarlyLimits(left, title); loss != "" && !c.force {
				fmt.Fprintf(c.stderr, "The account may refuse the old limits. %s Or use --force.\n", visibleWord(loss))
				return errUndone(failures, len(left))
			}
			fmt.Fprintf(c.stderr, "Trying %s with its lower limits first, in case the account refuses the old ones.\n", visibleWord(title))
			return c.send(left)
		}
		for _, s := range left {
			if canDelete(s) && slices.Contains(s.Settings, "max_bytes") {
				fmt.Fprintf(c.stderr, "Only if the lower max_bytes of %s lets the refused steps fit, first apply a file with only that change. That can delete messages.\n", visibleWord(s.Title))
			}
		}
		return errUndone(failures, len(left))
	}
	return c.send(left)
}

func errUndone(failures []string, steps int) error {
	return fmt.Errorf("%s. Remove the cause, and run the command again for the remaining %s", strings.Join(failures, "; "), base.Counted(steps, "step"))
}

// copyPoll is the longest pause between two looks at a copy.
const copyPoll = 100 * time.Millisecond

// awaitCopies waits for the copies of a step; see Step.After.
func (c *applyCommand) awaitCopies(s *configured.Step) error {
	if len(s.After) == 0 {
		return nil
	}
	var origin, after api.StreamInfo
	err := c.ask("STREAM.INFO."+s.Stream, struct{}{}, &origin)
	if !s.DeletesMessages() { // the stream keeps new messages for a copy that has reached it
		origin.State.LastSeq = 0
	}
	began, shown := clock.Now(), clock.Now()
	seen := positions{}
	for copies := s.After; err == nil && len(copies) > 0; {
		var info api.StreamInfo
		asked := clock.Now()
		err = c.ask("STREAM.INFO."+copies[0], struct{}{}, &info)
		behind := visibleWord(seen.lagBehind(&info, &origin, asked))
		switch now := clock.Now(); {
		case err != nil || behind == "":
			copies = copies[1:]
			continue
		case now.Sub(began) >= c.wait:
			return fmt.Errorf("after %v of --wait, %s", c.wait, behind)
		case now.Sub(shown) >= progressInterval:
			shown = now
			fmt.Fprintf(c.stderr, "Waiting: %s.\n", behind)
		}
		pause := min(copyPoll, time.Millisecond+clock.Now().Sub(began)/4)
		base.Sleep(clock, pause, c.ctx.Done()) // after a signal, the next request fails
	}
	if err == nil {
		err = c.ask("STREAM.INFO."+s.Stream, struct{}{}, &after)
	}
	if err == nil && !reflect.DeepEqual(origin.Config.Finished(), after.Config.Finished()) {
		return errors.New("it was changed during the wait for its mirrors and sources")
	}
	return err
}

// positions has the time at which each position of a copy was first seen.
type positions map[string]time.Time

// quietTime is how long a copy must hear from its origin without getting a message.
const quietTime = time.Second

// lagBehind says what a copy lacks of an origin, or returns "". A copy may never get the last
// sequence, as with a filter. Its lag is only what it has last heard, so it counts when heartbeats
// have come since.
func (p positions) lagBehind(copy, origin *api.StreamInfo, asked time.Time) string {
	from := copy.Sources
	if copy.Mirror != nil {
		from = []api.StreamSourceInfo{*copy.Mirror}
	}
	for i, f := range from {
		if copy.Mirror != nil && f.Error == nil { // a mirror has the sequences of its origin
			f.Sequence = copy.State.LastSeq
		}
		at := fmt.Sprintln(copy.Config.Name, i, f.Sequence)
		p[at] = cmp.Or(p[at], clock.Now())
		switch {
		case f.Name != origin.Config.Name || f.External != nil:
		case f.Active >= 0 && f.Sequence >= origin.State.LastSeq:
		case f.Error != nil:
			return fmt.Sprintf("%s cannot copy %s: %s", copy.Config.Name, f.Name, f.Error.Description)
		case f.Active < 0:
			return fmt.Sprintf("%s has not reached %s", copy.Config.Name, f.Name)
		case f.Lag > 0 || asked.Add(-f.Active).Sub(p[at]) < quietTime:
			return fmt.Sprintf("%s is at sequence %d of %d of %s", copy.Config.Name, f.Sequence, origin.State.LastSeq, f.Name)
		}
	}
	return ""
}

// adviseOnRemoval names the cure if a server has refused the empty value that removes an option.
// compat(0.10.0)
func adviseOnRemoval(err error) error {
	if err != nil && strings.Contains(err.Error(), `: "": `) {
		return fmt.Errorf("%w. To remove the option, upgrade all servers to 0.11.0 first", err)
	}
	return err
}
