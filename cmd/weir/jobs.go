package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/nats-io/nats.go"

	"weir/internal/jetstream/jobs"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

const jobsUsage = `Shows, retries and cancels the jobs of queues. QUEUE is the name that an application has
declared. Any durable consumer is a queue, too. JOB is a job's ref, or its sequence in its
stream. Log in as a user of the stream's account.

Usage:
    weir jobs [flags]                              all queues, with their jobs by state
    weir jobs list QUEUE [flags]                   unfinished and dead jobs, with their refs
    weir jobs show QUEUE JOB [flags]               what has become of one job
    weir jobs retry QUEUE [JOB] [flags]            run a failed, dead or delayed job, or all failed ones
    weir jobs cancel QUEUE JOB [flags]             end an unfinished job, also if it runs
    weir jobs remove QUEUE JOB [flags]             delete a job that no worker has, also a dead one

    weir jobs list STREAM [flags]                  the queues of one stream
    weir jobs list STREAM CONSUMER [flags]         jobs that were delivered and are not finished
    weir jobs show STREAM CONSUMER JOB [flags]     as above
    weir jobs retry STREAM CONSUMER [JOB] [flags]  retry a failed or dead job, or all failed ones
    weir jobs cancel STREAM CONSUMER JOB [flags]   delete an unfinished job that no worker has
    weir jobs remove STREAM CONSUMER JOB [flags]   as above

Flags:
        --state STATE        list the jobs that are waiting, delayed, waiting_for_children,
                             running, retrying, given_up, dead, ended or abandoned, or the
                             repeats; retry all that are dead
        --tenant, --kind NAME   list only the jobs of this tenant, or of this kind
        --subject SUBJECT    list only the jobs of this subject; it may have wildcards
        --limit N            list at most N jobs (100 with QUEUE or --state; 0 means all)
        --prefixes LIST      those of an operator's queue, if not jobs,later,tracked
    -f, --force              cancel or remove without asking
        --json               print JSON, one object on each line
` + loginUsage

type jobsCommand struct {
	jobQueue
	name   string         // of a declared queue; empty after STREAM CONSUMER
	job    api.JobRequest // has the ref or the sequence of the command's job
	choice jobChoice
	force  bool
}

func (env *environment) jobs(args []string) error {
	c := new(jobsCommand)
	c.session = env.newSession("weir jobs", ofAccount).withJSON()
	c.choice.define(c.flags)
	c.flags.Func("prefixes", "", c.setPrefixes)
	c.flags.BoolVar(&c.force, "force", false, "")
	c.flags.BoolVar(&c.force, "f", false, "")
	if ok, err := env.parse(c.flags, args, jobsUsage); !ok {
		return err
	}
	verb := c.flags.Arg(0)
	work := map[string]func() error{"": c.list, "list": c.list, "show": c.show, "retry": c.retry, "cancel": c.cancel, "remove": c.remove}[verb]
	if work == nil && suggest([]string{"jobs", verb}) != "" {
		return unknownCommand([]string{"jobs", verb})
	}
	if work == nil {
		return errJobsUsage
	}
	names, err := c.readArguments(verb, c.flags.Args()[min(c.flags.NArg(), 1):])
	if err != nil {
		return err
	}
	if err := c.checkChoice(verb); err != nil {
		return err
	}
	c.changes = verb == "retry" || verb == "cancel" || verb == "remove"
	return c.connected(names, work)
}

var errJobsUsage = errors.New("jobs takes list, show, retry, cancel or remove, with a queue, or a stream and a consumer; see weir jobs -h")

func (c *jobsCommand) setPrefixes(list string) error {
	if strings.Count(list, ",") != 2 {
		return errors.New("want three, such as jobs,later,tracked")
	}
	c.layout = nats.Header{api.JobLayoutHeader: {strings.ReplaceAll(list, ",", " ")}}
	return nil
}

// isRef tells a ref from a sequence and from the name of a consumer, which have no dot.
func isRef(word string) bool { return strings.Contains(word, ".") }

func isSeq(word string) bool { return word != "" && strings.Trim(word, "0123456789") == "" }

func mayNameStream(word string) bool { return !strings.ContainsAny(word, ".*> \t\r\n") }

// readArguments finds the queue and the job, and returns the stream and the consumer among args.
func (c *jobsCommand) readArguments(verb string, args []string) (names []string, err error) {
	takesJob := verb != "" && verb != "list"
	needsJob := takesJob && verb != "retry"
	endsWithSeq := len(args) == 2 && isSeq(args[1]) && (needsJob || !mayNameStream(args[0]))
	switch last := len(args) - 1; {
	case takesJob && last > 0 && isRef(args[last]):
		c.job.Ref = args[last]
		args = args[:last]
	case takesJob && (last == 2 || endsWithSeq):
		c.job.Seq, err = parseSeq(args[last:])
		args = args[:last]
	case needsJob:
		return nil, errJobsUsage
	}
	switch {
	case len(args) > 2, len(args) == 0 && takesJob, len(args) == 1 && args[0] == "":
		return nil, errJobsUsage
	case len(args) == 2:
		c.stream, c.consumer = args[0], args[1]
		return args, err
	case len(args) == 1:
		c.chooseQueue(args[0])
	}
	return nil, err
}

func (c *jobsCommand) chooseQueue(name string) {
	c.name = name
	c.stream = jobs.StreamOf(name)
	c.consumer = api.QueueConsumer
}

// checkChoice refuses flags that the command would ignore.
func (c *jobsCommand) checkChoice(verb string) error {
	lists := verb == "list" && c.stream != ""
	retriesAll := verb == "retry" && c.job.Ref == "" && c.job.Seq == 0
	isRetried := c.choice == jobChoice{state: "dead"} || c.choice == jobChoice{state: "retrying"}
	if c.choice == (jobChoice{}) || lists || (retriesAll && isRetried) {
		return nil
	}
	return errors.New("--state, --tenant, --kind, --subject and --limit are only for weir jobs list with a queue, and --state dead for a retry of all")
}

// jobName returns the command's job as the user has named it.
func (c *jobsCommand) jobName() string {
	if c.job.Ref != "" {
		return visibleWord(c.job.Ref)
	}
	return fmt.Sprint(c.job.Seq)
}

// retry takes a word and a number for a stream and its consumer if these exist, and else for a
// declared queue and a job.
func (c *jobsCommand) retry() error {
	isOpen := isSeq(c.consumer) && c.job.Ref == "" && c.job.Seq == 0 && c.choice == jobChoice{}
	if !isOpen {
		return c.retryChosen()
	}
	c.surviveRefusals()
	asConsumer := c.retryChosen()
	isMissing := errors.Is(asConsumer, apierr.JSStreamNotFoundErr) || errors.Is(asConsumer, apierr.JSConsumerNotFoundErr)
	if !isMissing && !isRefusal(asConsumer) {
		return asConsumer
	}
	seq, err := parseSeq([]string{c.consumer})
	if err != nil {
		return err
	}
	c.job.Seq = seq
	c.chooseQueue(c.stream)
	asQueue := c.retryChosen()
	if errors.Is(asQueue, apierr.JSStreamNotFoundErr) || isRefusal(asQueue) {
		return errors.Join(asConsumer, asQueue)
	}
	return asQueue
}

func (c *jobsCommand) retryChosen() error {
	req := c.job
	isOne := req.Ref != "" || req.Seq != 0
	req.OnlyFailed = isOne && c.name == ""
	switch {
	case c.choice.state == "dead":
		req.State = api.JobDead
	case !isOne:
		req.State = api.JobRetrying
	}
	for retried := 0; ; {
		answer, err := c.askJobs("ADMIN.RETRY", req)
		retried += answer.Changed
		switch {
		case err != nil:
			return stoppedAfter(retried, err)
		case isOne && retried == 0:
			return c.whyNotRetried()
		case answer.Next == "":
			return c.printResult("%s will be retried now.", "retried", retried, "job")
		}
		req.From = answer.Next
	}
}

func (c *jobsCommand) whyNotRetried() error {
	c.surviveRefusals() // a user who may not read jobs gets the general answer
	if job, err := c.getWhole(); err == nil && job.State == api.JobWaitingForChildren {
		return fmt.Errorf("job %s stays. %s", c.jobName(), whyParentStays(job))
	}
	return fmt.Errorf("job %s is not waiting for a retry, and is not dead; see weir jobs show", c.jobName())
}

// cancel is the libraries' cancel for a declared queue. After STREAM CONSUMER it spares a job that
// a worker has. It looks at the job for its question, and the server decides.
func (c *jobsCommand) cancel() error {
	if c.name != "" {
		return c.delete("ADMIN.CANCEL", "Cancel", "cancelled", "A worker that has it is told to stop.")
	}
	fate, err := c.fate()
	if err != nil {
		return err
	}
	if !slices.Contains([]api.PendingState{jobWaiting, jobDelayed, jobParent, api.PendingRetry, api.PendingDue}, fate.State) {
		return fmt.Errorf("job %s cannot be cancelled. %s", c.jobName(), fate.Meaning)
	}
	if fate.repeats() != "" && !(c.force && c.json) {
		fmt.Fprintf(c.stderr, "Job %s is the schedule %q. Cancelling it ends all its repeats.\n", c.jobName(), fate.Schedule)
	}
	if !c.force {
		action := fmt.Sprintf("Cancel job %s of %s (%s, %s)", c.jobName(), visibleWord(c.stream), visibleWord(fate.Subject), stateOf(fate.State))
		if !c.confirm(action, "This deletes its message, for all consumers of the stream.") {
			return errors.New("nothing was cancelled; --force does not ask")
		}
	}
	answer, err := c.askJobs("ADMIN.REMOVE", api.JobRequest{Ref: c.job.Ref, Seq: c.job.Seq, State: api.JobUnfinished})
	switch {
	case errors.Is(err, apierr.WeirJobRunning):
		return fmt.Errorf("job %s cannot be cancelled. A worker got it, and may still run it. To delete it anyway, use nats stream rmm", c.jobName())
	case err != nil:
		return err
	}
	return c.printDeleted("cancelled", answer)
}

func (c *jobsCommand) remove() error {
	return c.delete("ADMIN.REMOVE", "Remove", "removed", "This deletes its message, its dead letter or its record.")
}

// delete asks the user, and then sends a request that cancels or removes the job.
func (c *jobsCommand) delete(verb, action, done, consequence string) error {
	req := c.job
	if !c.force {
		job, err := c.get()
		if err != nil {
			return err
		}
		if !c.confirm(fmt.Sprintf("%s job %s (%s, %s)", action, c.jobName(), visibleWord(job.Subject), job.State), consequence) {
			return fmt.Errorf("nothing was %s; --force does not ask", done)
		}
		if req.Ref != "" {
			req.Ref = job.Ref // another job may have taken its key meanwhile
		}
	}
	answer, err := c.askJobs(verb, req)
	if err != nil {
		return err
	}
	return c.printDeleted(done, answer)
}

func (c *jobsCommand) printDeleted(done string, answer *api.JobResponse) error {
	if answer.Changed == 0 {
		return fmt.Errorf("job %s was not %s: it has ended, or the queue does not have it; see weir jobs show", c.jobName(), done)
	}
	if answer.Lost != "" {
		fmt.Fprintf(c.stderr, "The job's record is not kept: %s\n", visibleWord(answer.Lost))
	}
	return c.printResult(strings.ToUpper(done[:1])+done[1:]+" %s.", done, answer.Changed, "job")
}
