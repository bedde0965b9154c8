package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"weir/internal/protocol/api"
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
        --state STATE        list the jobs that are waiting, delayed, running, retrying or dead,
                             or have a state that the list prints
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

// cancel deletes a job's message. No request does that only if no worker has the job, so it looks
// again after its question.
func (c *jobsCommand) cancel() error {
	fate, err := c.cancellable()
	if err != nil {
		return err
	}
	stored, err := c.message(c.stream, api.StreamMsgGetRequest{Seq: c.seq})
	if err != nil {
		return err
	}
	if d := asDelayed(stored); d != nil && !strings.HasPrefix(d.Schedule, "@at") && !(c.force && c.json) {
		fmt.Fprintf(c.stderr, "Job %d is the schedule %q. Cancelling it ends all its repeats.\n", c.seq, d.Schedule)
	}
	if !c.force {
		action := fmt.Sprintf("Cancel job %d of %s (%s, %s)", c.seq, visibleWord(c.stream), visibleWord(fate.Subject), fate.State)
		if !c.confirm(action, "This deletes its message, for all consumers of the stream.") {
			return errors.New("nothing was cancelled; --force does not ask")
		}
		if _, err := c.cancellable(); err != nil {
			return err
		}
	}
	if err := c.ask("STREAM.MSG.DELETE."+c.stream, api.StreamMsgDeleteRequest{Seq: c.seq, NoErase: true}, nil); err != nil {
		return err
	}
	return c.printResult("Cancelled %s.", "cancelled", 1, "job")
}

func (c *jobsCommand) cancellable() (*jobFate, error) {
	fate, err := c.fate()
	if err != nil {
		return nil, err
	}
	if !slices.Contains([]api.PendingState{jobWaiting, jobDelayed, api.PendingRetry, api.PendingDue}, fate.State) {
		return nil, fmt.Errorf("job %d cannot be cancelled. %s", c.seq, fate.Meaning)
	}
	return fate, c.checkNoWorkerHasIt()
}

// checkNoWorkerHasIt asks all consumers of the stream, because they share the job's message.
func (c *jobsCommand) checkNoWorkerHasIt() error {
	consumers, missing, err := c.consumersWithAcks(c.stream)
	if err != nil {
		return err
	}
	if len(missing) > 0 {
		return fmt.Errorf("job %d cannot be cancelled now: consumer %s does not say whether a worker has it", c.seq, visibleWord(missing[0]))
	}
	for _, q := range consumers {
		if q.Delivered.Stream < c.seq || q.AckFloor.Stream >= c.seq {
			continue
		}
		page, err := q.pending(api.ConsumerPendingRequest{From: c.seq, Limit: 1})
		if err != nil {
			return err
		}
		if len(page.Messages) > 0 && page.Messages[0].Seq == c.seq && !wasHandedBack(&page.Messages[0]) {
			return fmt.Errorf("job %d cannot be cancelled. A worker of consumer %s got it, and may still run it. To delete it anyway, use nats stream rmm", c.seq, visibleWord(q.Name))
		}
	}
	return nil
}

// wasHandedBack reports whether a job's last delivery ended with a nak. After a timeout, a slow
// worker may still run it.
func wasHandedBack(m *api.PendingMessage) bool {
	if n := len(m.Attempts); n > 0 && uint64(m.Attempts[n-1].Delivery) == uint64(m.Deliveries) {
		return stateOf(m.State) == "retrying" && strings.HasPrefix(m.Attempts[n-1].Ended, "nak")
	}
	return m.State == api.PendingRetry // not all consumers record attempts
}
