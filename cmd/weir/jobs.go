package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/runner"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

const jobsUsage = `Shows, retries and cancels the jobs of queues. A queue is a durable consumer, and JOB a
job's sequence in its stream. Log in as a user of the stream's account.

Usage:
    weir jobs [flags]                              all queues, with their jobs by state
    weir jobs list STREAM [flags]                  the same for one stream
    weir jobs list STREAM CONSUMER [flags]         jobs that were delivered and are not finished
    weir jobs show STREAM CONSUMER JOB [flags]     what has become of one job
    weir jobs retry STREAM CONSUMER [JOB] [flags]  retry one failed job now, or all
    weir jobs cancel STREAM CONSUMER JOB [flags]   delete a job that no worker has

Flags:
        --state STATE        list the jobs that are waiting, delayed, running, retrying, dead or
                             abandoned, or have a state that --json prints
        --subject SUBJECT    list only the jobs of this subject; it may have wildcards
        --limit N            list at most N jobs (100 with --state; 0 means all)
    -f, --force              cancel without asking
        --json               print JSON, one object on each line
` + loginUsage

type jobsCommand struct {
	*session
	stream, consumer string
	seq              uint64
	choice           jobChoice
	force            bool
}

func (env *environment) jobs(args []string) error {
	c := jobsCommand{session: env.newSession("weir jobs", ofAccount).withJSON()}
	c.choice.define(c.flags)
	c.flags.BoolVar(&c.force, "force", false, "")
	c.flags.BoolVar(&c.force, "f", false, "")
	ok, err := env.parse(c.flags, args, jobsUsage)
	if !ok {
		return err
	}
	var work func() error
	verb, n := c.flags.Arg(0), c.flags.NArg()
	switch {
	case n == 0, verb == "list" && n < 3:
		work = c.listQueues
	case verb == "list" && n == 3:
		work = c.list
	case verb == "show" && n == 4:
		work = c.show
	case verb == "retry" && (n == 3 || n == 4):
		work, c.changes = c.retry, true
	case verb == "cancel" && n == 4:
		work, c.changes = c.cancel, true
	case suggest([]string{"jobs", verb}) != "":
		return unknownCommand([]string{"jobs", verb})
	default:
		return errors.New("jobs takes list, show, retry or cancel, with a stream and a consumer; see weir jobs -h")
	}
	if c.choice != (jobChoice{}) && (verb != "list" || n != 3) {
		return errors.New("--state, --subject and --limit are only for weir jobs list STREAM CONSUMER")
	}
	c.stream, c.consumer = c.flags.Arg(1), c.flags.Arg(2)
	c.seq, err = parseSeq(c.flags.Args()[min(n, 3):])
	if err != nil {
		return err
	}
	return c.connected(c.flags.Args()[min(n, 1):min(n, 3)], work)
}

func (c *jobsCommand) askConsumer(request string, body, answer any) error {
	return c.ask("CONSUMER."+request+"."+c.stream+"."+c.consumer, body, answer)
}

func (c *jobsCommand) retry() error {
	var answer api.ConsumerRetryResponse
	if err := c.askConsumer("RETRY", api.ConsumerRetryRequest{Seq: c.seq}, &answer); err != nil {
		return err
	}
	if c.seq > 0 && answer.Retried == 0 {
		return fmt.Errorf("job %d is not waiting for a retry; see weir jobs show", c.seq)
	}
	return c.printResult("%s will be retried now.", "retried", answer.Retried, "job")
}

// cancel deletes a job's message. It looks at the job for its question, and the server decides.
func (c *jobsCommand) cancel() error {
	fate, err := c.fate()
	if err != nil {
		return err
	}
	if !slices.Contains([]api.PendingState{jobWaiting, jobDelayed, api.PendingRetry, api.PendingDue}, fate.State) {
		return fmt.Errorf("job %d cannot be cancelled. %s", c.seq, fate.Meaning)
	}
	stored, err := c.message(c.stream, api.StreamMsgGetRequest{Seq: c.seq})
	if err != nil {
		return err
	}
	if d := asDelayed(stored); d != nil && d.repeats() != "" && !(c.force && c.json) {
		fmt.Fprintf(c.stderr, "Job %d is the schedule %q. Cancelling it ends all its repeats.\n", c.seq, d.Schedule)
	}
	if !c.force {
		action := fmt.Sprintf("Cancel job %d of %s (%s, %s)", c.seq, visibleWord(c.stream), visibleWord(fate.Subject), stateOf(fate.State))
		if !c.confirm(action, "This deletes its message, for all consumers of the stream.") {
			return errors.New("nothing was cancelled; --force does not ask")
		}
	}
	if err := c.askToCancel(); err != nil {
		return err
	}
	return c.printResult("Cancelled %s.", "cancelled", 1, "job")
}

// askToCancel repeats its request for as long as a consumer that has moved may need.
func (c *jobsCommand) askToCancel() error {
	request := api.StreamMsgDeleteRequest{Cancel: &api.JobToCancel{Consumer: c.consumer, Seq: c.seq}, NoErase: true}
	end := clock.Now().Add(runner.InheritTime + 5*time.Second)
	for attempt := 0; ; attempt++ {
		err := c.ask("STREAM.MSG.DELETE."+c.stream, request, nil)
		switch {
		case !errors.Is(err, apierr.WeirCancelLater("")) || clock.Now().After(end):
			return err
		case attempt == 1 && (c.terminal || !c.json):
			fmt.Fprintf(c.stderr, "Waiting, because %v.\n", err)
		}
		if !base.Sleep(clock, 500*time.Millisecond, c.ctx.Done()) {
			return err
		}
	}
}
