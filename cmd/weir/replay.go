package main

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/protocol/wire"
	"weir/internal/state/stream"
)

const replayUsage = `Publishes the messages of a stream again, to their subjects. That brings back a purged
queue from a restored backup, or runs jobs again from an archive. Consumers and
subscribers get them as new messages. If the command is interrupted, run it again: it
continues, and publishes no message twice. Log in as a user of the streams' account.

Usage:
    weir replay STREAM --to STREAM [flags]

Flags:
        --to STREAM          the stream that takes the subjects
        --subject SUBJECT    only these subjects; it may have wildcards
        --since, --until TIME   when it was stored: 2h or 1d ago, or "2030-01-31 08:00"
        --from-seq, --to-seq N   the first and the last sequence
        --schedules          also publish schedules, unless their subjects have a message
        --dry-run            only count the messages
    -f, --force              publish without asking
        --again              begin anew, although the same command has begun or finished
        --state-file FILE    where to note the progress (in your cache directory)
` + loginUsage

type replayCommand struct {
	*session
	source, target, filter, statePath string
	since, until                      time.Time
	fromSeq, toSeq                    uint64
	schedules, dryRun, force, again   bool

	targetConfig *api.StreamConfig
	command      string // see replayState.Command
	state        replayState
	fired        map[string]map[string]uint64 // by target subject; see hasRun
}

func (env *environment) replay(args []string) error {
	c := &replayCommand{session: env.newSession("weir replay", ofAccount)}
	c.define()
	ok, err := env.parse(c.flags, args, replayUsage)
	switch {
	case !ok:
		return err
	case c.flags.NArg() != 1 || c.target == "":
		return errors.New("replay takes a stream to read, and with --to the stream to publish to; see weir replay -h")
	case !subject.Valid(c.filter):
		return fmt.Errorf("%q is not a subject", c.filter)
	}
	c.source, c.changes = c.flags.Arg(0), !c.dryRun
	return c.connected([]string{c.source, c.target}, c.work)
}

func (c *replayCommand) define() {
	set := c.flags
	set.StringVar(&c.target, "to", "", "")
	set.StringVar(&c.filter, "subject", ">", "")
	set.StringVar(&c.statePath, "state-file", "", "")
	for name, to := range map[string]*time.Time{"since": &c.since, "until": &c.until} {
		set.Var(&typedTime{to: to}, name, "")
	}
	set.Uint64Var(&c.fromSeq, "from-seq", 1, "")
	set.Uint64Var(&c.toSeq, "to-seq", math.MaxUint64, "")
	set.BoolVar(&c.schedules, "schedules", false, "")
	set.BoolVar(&c.dryRun, "dry-run", false, "")
	set.BoolVar(&c.force, "force", false, "")
	set.BoolVar(&c.force, "f", false, "")
	set.BoolVar(&c.again, "again", false, "")
}

// typedTime is a flag that keeps its text, because "1h" names the same run a minute later.
type typedTime struct {
	to   *time.Time
	text string
}

func (t *typedTime) String() string { return t.text }

func (t *typedTime) Set(text string) (err error) {
	t.text = text
	*t.to, err = parseTime(text)
	return err
}

func (c *replayCommand) work() error {
	var source, target api.StreamInfo
	if err := c.ask("STREAM.INFO."+c.source, struct{}{}, &source); err != nil {
		return fmt.Errorf("stream %s: %w", visibleWord(c.source), err)
	}
	if err := c.ask("STREAM.INFO."+c.target, struct{}{}, &target); err != nil {
		return fmt.Errorf("stream %s: %w", visibleWord(c.target), err)
	}
	c.targetConfig = &target.Config
	continues, err := c.loadState(&source, &target)
	switch {
	case err != nil:
		return err
	case continues && !c.state.Ended.IsZero():
		fmt.Fprintf(c.stdout, "Nothing was published, because the same command has finished at %s. To repeat it, add --again.\n", localTime(c.state.Ended))
		return nil
	case continues:
		fmt.Fprintf(c.stderr, "Continuing the run of %s. To begin anew, add --again.\n", localTime(c.state.Began))
		c.settleDoubts()
	default:
		err = c.begin(&source)
	}
	if err != nil {
		return err
	}
	if !continues && !c.dryRun && !c.force && !c.confirmReplay() {
		return errors.New("nothing was published; --force does not ask")
	}
	err = c.publishAll()
	c.printCounts()
	return err
}

// begin fixes the sequences of the run, so that it never reads what it has published itself.
func (c *replayCommand) begin(source *api.StreamInfo) error {
	first, err := c.firstSeqAt(c.since, source.State.FirstSeq)
	if err != nil {
		return err
	}
	end, err := c.firstSeqAt(c.until, math.MaxUint64)
	c.state = newReplayState(max(first, c.fromSeq, 1), min(end-1, c.toSeq, source.State.LastSeq))
	return err
}

// firstSeqAt returns the sequence of the first message from a time on, or math.MaxUint64 if there
// is none. For the zero time it returns unset.
func (c *replayCommand) firstSeqAt(t time.Time, unset uint64) (uint64, error) {
	if t.IsZero() {
		return unset, nil
	}
	m, err := c.message(c.source, api.StreamMsgGetRequest{StartTime: &t})
	if m == nil {
		return math.MaxUint64, err
	}
	return m.Sequence, nil
}

func (c *replayCommand) confirmReplay() bool {
	warning := "Its consumers get them as new messages."
	if c.targetConfig.MaxMsgsPer > 0 {
		warning += " They can replace newer values there."
	}
	return c.confirm(fmt.Sprintf("Publish the messages of %s again to %s", visibleWord(c.source), visibleWord(c.target)), warning)
}

// publishAll publishes the messages in groups. The state names each group before it is sent.
func (c *replayCommand) publishAll() error {
	state, progress := &c.state, c.newProgress()
	group, err := c.readEach(state.Open)
	for err == nil && (len(group) > 0 || state.Next <= state.Last) {
		if len(group) == 0 {
			group, state.Next, err = c.readFrom(state.Next)
		}
		if err == nil {
			err = c.publishGroup(group)
		}
		group = nil
		progress.show("Replaying "+visibleWord(c.source), state.Next-state.First, state.Last+1-state.First)
	}
	if err != nil && len(state.Open) > 0 && state.Next <= state.Last {
		return fmt.Errorf("%w. To continue, run the same command again. To leave out the sequences %v, select --from-seq %d --to-seq %d in place of any times",
			err, state.Open, state.Next, state.Last)
	}
	if err != nil {
		return fmt.Errorf("%w. To continue, run the same command again", err)
	}
	state.Open, state.Ended = nil, clock.Now()
	return c.saveState()
}

// readEach returns the messages that the source still has under some sequences.
func (c *replayCommand) readEach(seqs []uint64) (list []*api.StoredMsg, err error) {
	for _, seq := range seqs {
		m, err := c.message(c.source, api.StreamMsgGetRequest{Seq: seq})
		if err != nil {
			return nil, err
		}
		if m != nil {
			list = append(list, m)
		}
	}
	return list, nil
}

// readFrom returns the next messages of the run, and the sequence after them. It asks for the first
// match from several sequences at once, so that a distant server costs one round trip for them.
func (c *replayCommand) readFrom(from uint64) (list []*api.StoredMsg, next uint64, err error) {
	found, errs := make([]*api.StoredMsg, requestsAtOnce), make([]error, requestsAtOnce)
	base.Parallel(requestsAtOnce, requestsAtOnce, func(i int) {
		found[i], errs[i] = c.message(c.source, api.StreamMsgGetRequest{Seq: from + uint64(i), NextFor: c.filter})
	})
	if i := slices.IndexFunc(errs, func(err error) bool { return err != nil }); i >= 0 {
		return nil, from, errs[i]
	}
	next = from
	for _, m := range found {
		if m == nil || m.Sequence > c.state.Last {
			return list, c.state.Last + 1, nil
		}
		if m.Sequence >= next {
			list, next = append(list, m), m.Sequence+1
		}
	}
	return list, next, nil
}

// isOutdated reports whether the source shows that a schedule was replaced, or has added its only
// job. An archive keeps such schedules.
func (c *replayCommand) isOutdated(schedule *api.StoredMsg) (bool, error) {
	last, err := c.message(c.source, api.StreamMsgGetRequest{LastFor: schedule.Subject})
	if err != nil || last == nil || last.Sequence != schedule.Sequence {
		return true, err
	}
	pattern, _ := wire.GetHeader(schedule.Header, "Nats-Schedule")
	if due, err := time.Parse("@at "+time.RFC3339, string(pattern)); err == nil && due.Before(clock.Now()) {
		return c.hasRun(schedule)
	}
	return false, nil
}

// hasRun reports whether the source has the last job of a schedule. It reads the jobs of each
// subject once, from the first schedule on that asks.
func (c *replayCommand) hasRun(schedule *api.StoredMsg) (bool, error) {
	target := stream.ScheduleTarget(schedule.Header)
	if c.fired[target] == nil {
		lastJobs := map[string]uint64{} // by the subject of their schedule
		for from := schedule.Sequence; ; {
			job, err := c.message(c.source, api.StreamMsgGetRequest{Seq: from + 1, NextFor: target})
			if err != nil {
				return false, err
			} else if job == nil {
				break
			}
			from = job.Sequence
			if stream.EndsSchedule(job.Header) {
				lastJobs[stream.Scheduler(job.Header)] = from
			}
		}
		base.Put(&c.fired, target, lastJobs)
	}
	return c.fired[target][schedule.Subject] > schedule.Sequence, nil
}

func (c *replayCommand) printCounts() {
	n, verb := &c.state.Counts, "Published"
	if c.dryRun {
		verb = "Would publish"
	}
	fmt.Fprintf(c.stdout, "%s %s and %s to %s.\n", verb, base.Counted(n.Messages, "message"), base.Counted(n.Schedules, "schedule"), visibleWord(c.target))
	for _, left := range []struct {
		count int
		why   string
	}{
		{n.NotAsked, ". To publish only them, add --schedules, and name their subjects with --subject"},
		{n.Existing, ", because their subjects have a message"},
		{n.Outdated, ", because they were replaced or have run"},
	} {
		if left.count > 0 {
			fmt.Fprintf(c.stdout, "Left out %s%s.\n", base.Counted(left.count, "schedule"), left.why)
		}
	}
	if n.Parked > 0 {
		fmt.Fprintf(c.stdout, "Left out %s of parents that waited for their children. Only a restore of the queue brings such parents back.\n",
			base.Counted(n.Parked, "message"))
	}
	if len(n.InDoubt) > 0 {
		fmt.Fprintf(c.stdout, "These sequences of %s were sent once and got no answer, so they may be missing: %v. --from-seq and --to-seq send them again.\n",
			visibleWord(c.source), n.InDoubt)
	}
}
