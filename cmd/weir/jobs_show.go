package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// jobFate is what has become of a job.
type jobFate struct {
	api.PendingMessage
	Meaning string `json:"meaning"`
	jobSchedule
	// LetterStream and LetterSeq say where its dead letter is.
	LetterStream string `json:"letter_stream,omitempty"`
	LetterSeq    uint64 `json:"letter_seq,omitempty"`
}

// These are the states of jobs before their first delivery.
const jobWaiting, jobDelayed, jobParent api.PendingState = "waiting", "delayed", "waiting_for_children"

// jobStates explains the states of a jobFate. Servers keep no record of a finished job.
var jobStates = map[api.PendingState]string{
	api.PendingInFlight: "A worker has it.",
	api.PendingRetry:    "It waits for its retry.",
	api.PendingDue:      "It is delivered again when a worker asks.",
	api.PendingGivenUp:  "It was given up, and its dead letter is not stored yet.",
	jobDelayed:          "It is a schedule, which adds the job when it is due.",
	jobParent:           "It runs when its children have ended.",
	jobWaiting:          "It waits for its first delivery.",
	"dead_letter":       "It was given up, and has a dead letter.",
	"filtered":          "The consumer's filter does not match it.",
	"abandoned":         "It has reached max_deliver, or was skipped. It stays in the work queue, and the consumer will not deliver it. weir status says what to do.",
	"ended":             "The consumer is done with it, and there is no dead letter. Servers keep no record of whether it was acknowledged, given up (at max_deliver or by a worker), skipped, deleted or sent back.",
}

// get returns the command's job, or an error if the queue knows none.
func (c *jobsCommand) get() (*api.Job, error) {
	answer, err := c.askJobs("READ.GET", c.job)
	if err == nil && answer.Job == nil {
		err = fmt.Errorf("the queue does not know job %s. It forgets a job that has ended, unless that is tracked", c.jobName())
	}
	return answer.Job, err
}

// fate describes the command's job in the terms of a consumer.
func (c *jobsCommand) fate() (*jobFate, error) {
	fate := &jobFate{PendingMessage: api.PendingMessage{Seq: c.job.Seq}}
	if c.job.Ref != "" {
		job, err := c.get()
		if err != nil {
			return nil, err
		}
		fate.Seq = job.Seq
	}
	var page api.ConsumerPendingResponse
	if err := c.askConsumer("PENDING", api.ConsumerPendingRequest{From: fate.Seq, Limit: 1}, &page); err != nil {
		return nil, err
	}
	if len(page.Messages) > 0 && page.Messages[0].Seq == fate.Seq {
		fate.PendingMessage = page.Messages[0]
	} else if err := c.describeUndelivered(fate); err != nil {
		return nil, err
	}
	fate.Meaning = jobStates[fate.State]
	return fate, nil
}

// describeUndelivered completes the fate of a job that is not pending.
func (c *jobsCommand) describeUndelivered(fate *jobFate) error {
	answer, err := c.askJobs("READ.GET", api.JobRequest{Ref: c.job.Ref, Seq: fate.Seq})
	if err != nil {
		return err
	}
	q, err := c.queue(c.stream, c.consumer)
	if err != nil {
		return err
	}
	job := answer.Job
	if job == nil {
		return q.describeUnknown(fate)
	}
	fate.Subject = job.Subject
	switch {
	case job.State == api.JobDead:
		fate.State, fate.Deliveries, fate.Attempts = "dead_letter", uint64(job.Attempts), job.Failures
		fate.LetterStream, fate.LetterSeq = job.Stream, job.StreamSeq
	case !q.takes(job.Subject):
		fate.State = "filtered"
	case job.State == api.JobDelayed:
		d := delayedOf(job)
		fate.State, fate.Due, fate.jobSchedule = jobDelayed, d.Due, d.jobSchedule
	default:
		fate.State = cmp.Or(pendingStates[job.State], "ended")
	}
	return nil
}

// pendingStates has the states of unfinished jobs that were not pending a moment ago.
var pendingStates = map[api.JobState]api.PendingState{
	api.JobWaiting: jobWaiting, api.JobRunning: api.PendingInFlight, api.JobRetrying: api.PendingRetry, api.JobGivenUp: api.PendingAbandoned,
	api.JobWaitingForChildren: jobParent,
}

// describeUnknown completes the fate of a sequence at which the queue has no job.
func (q *queue) describeUnknown(fate *jobFate) error {
	var stream api.StreamInfo
	stored, err := q.message(q.Stream, api.StreamMsgGetRequest{Seq: fate.Seq})
	if err := cmp.Or(err, q.ask("STREAM.INFO."+q.Stream, struct{}{}, &stream)); err != nil {
		return err
	}
	if fate.Seq > stream.State.LastSeq {
		return fmt.Errorf("the stream ends at sequence %d", stream.State.LastSeq)
	}
	fate.State = "ended"
	if stored != nil {
		fate.Subject = stored.Subject
	}
	if stored != nil && !q.takes(stored.Subject) {
		fate.State = "filtered"
	}
	return nil
}

// getWhole is get with the parts that do not fit into one answer.
func (c *jobsCommand) getWhole() (*api.Job, error) {
	job, err := c.get()
	if err != nil {
		return nil, err
	}
	for _, name := range job.Omitted {
		answer, err := c.askJobs("READ.GET", api.JobRequest{Ref: job.Ref, Seq: job.Seq, Part: name})
		if err == nil && answer.Job != nil {
			err = json.Unmarshal(base.JSON(answer.Job), job) // it has no other field
		}
		if err != nil {
			return nil, err
		}
	}
	job.Omitted = nil
	return job, nil
}

// showByRef describes a job as the libraries do.
func (c *jobsCommand) showByRef() error {
	job, err := c.getWhole()
	if err != nil {
		return err
	}
	if c.json {
		return printLine(c.stdout, job)
	}
	t := newTable(c.stdout)
	row := func(title, text string) {
		if text != "" {
			t.row(title, text)
		}
	}
	row("Ref", job.Ref)
	t.row("Job", job.Seq)
	row("Subject", job.Subject)
	row("State", string(job.State))
	row("Why", c.whyItWaits(pendingStates[job.State]))
	row("Worker", workerName(job.Worker))
	row("Group", job.Group)
	if job.Parent != nil {
		row("Parent", job.Parent.Ref+" in "+job.Parent.Queue)
	}
	if !job.Added.IsZero() {
		t.row("Added", &job.Added)
	}
	if !job.Due.IsZero() {
		t.row("Due", &job.Due)
	}
	if job.State == api.JobDead {
		t.row("Dead letter", fmt.Sprint(job.Stream, " ", job.StreamSeq))
	}
	t.attempts(job.Failures)
	row("Data", startOf(job.Data))
	row("Progress", startOf(job.Progress))
	row("Output", startOf(job.Output))
	if err := t.Flush(); err != nil || len(job.Children) == 0 {
		return err
	}
	fmt.Fprintln(c.stdout)
	t = newTable(c.stdout)
	t.row("CHILD", "QUEUE", "STATE", "LAST FAILURE")
	for _, child := range job.Children {
		t.row(child.Ref, child.Queue, string(child.State), child.Reason)
	}
	return t.Flush()
}

// whyParentStays names a child for which a parent waits, a dead one first, and what would help.
func whyParentStays(parent *api.Job) string {
	open := slices.DeleteFunc(slices.Clone(parent.Children), func(child *api.JobChild) bool {
		return child.State == api.JobDone || child.State == api.JobCancelled || child.State == api.JobGone
	})
	if len(open) == 0 {
		return "Its children have just ended. Look at it again with weir jobs show"
	}
	child := open[max(slices.IndexFunc(open, func(child *api.JobChild) bool { return child.State == api.JobDead }), 0)]
	advice := "weir jobs show lists them all"
	if child.State == api.JobDead {
		advice = "Retry that child, or remove it"
	}
	return fmt.Sprintf("It runs when its children have ended, and %s in the queue %s is %s. %s", visibleWord(child.Ref), visibleWord(child.Queue), child.State, advice)
}

func (c *jobsCommand) show() error {
	if c.job.Ref != "" || c.name != "" {
		return c.showByRef()
	}
	fate, err := c.fate()
	if err != nil {
		return err
	}
	if fate.State == jobParent {
		return c.showByRef()
	}
	if c.json {
		return printLine(c.stdout, fate)
	}
	t := newTable(c.stdout)
	t.row("Job", fate.Seq)
	t.row("Subject", fate.Subject)
	t.row("State", stateOf(fate.State)+": "+fate.Meaning)
	if why := c.whyItWaits(fate.State); why != "" {
		t.row("Why", why)
	}
	if fate.Client != nil {
		t.row("Worker", workerName(fate.Client))
	}
	if fate.Schedule != "" {
		t.row("Next run", fate.NextRun)
	} else if fate.Due != nil {
		t.row("Due again", fate.Due)
	}
	if fate.repeats() != "" {
		t.row("Repeats", fate.Schedule)
	}
	if fate.Zone != "" {
		t.row("Zone", fate.Zone)
	}
	if fate.LetterSeq > 0 {
		t.row("Dead letter", fmt.Sprint(fate.LetterStream, " ", fate.LetterSeq))
	}
	t.attempts(fate.Attempts)
	if payload := c.payload(fate); payload != "" {
		t.row("Payload", payload)
	}
	return t.Flush()
}

// payload returns the start of a job's payload, or "" if it is gone or the user may not read it.
func (c *jobsCommand) payload(fate *jobFate) string {
	stream, seq := c.stream, fate.Seq
	if fate.State == "dead_letter" {
		stream, seq = fate.LetterStream, fate.LetterSeq
	}
	var stored api.StreamMsgGetResponse
	if !c.askIfAllowed(c.login.apiSubject("STREAM.MSG.GET."+stream), api.StreamMsgGetRequest{Seq: seq}, &stored) || stored.Message == nil {
		return ""
	}
	return startOf(stored.Message.Data)
}

func startOf(data []byte) string {
	const shown = 400
	start := fmt.Sprintf("%.*s", shown, data) // counts whole characters
	if len(start) < len(data) {
		return fmt.Sprintf("%s... (%s in all)", visibleWord(start), base.Size(int64(len(data))))
	}
	return start
}

// whyItWaits says why a job that could run now does not, or returns "".
func (c *jobsCommand) whyItWaits(state api.PendingState) string {
	const busy = "All workers are busy."
	var info api.ConsumerInfo
	if state != jobWaiting && state != api.PendingDue {
		return ""
	}
	if !c.askIfAllowed(c.login.apiSubject("CONSUMER.INFO."+c.stream+"."+c.consumer), struct{}{}, &info) || info.Config == nil {
		return ""
	}
	switch held := cmp.Or(info.Jobs, new(api.ConsumerJobs)).HeldBack; {
	case info.Paused:
		return "The consumer is paused."
	case held == api.HeldByWorkerInFlight:
		return busy
	case held != "":
		return "The consumer is held back: " + string(held) + "."
	case info.NumWaiting > 0 || info.PushBound:
		return ""
	}
	var n api.JobResponse
	if c.askIfAllowed(c.login.apiSubject("JOB.READ.COUNT."+c.stream+"."+c.consumer), struct{}{}, &n) && n.Counts != nil && n.Counts.Running > 0 {
		return busy
	}
	return "No worker asks for a job."
}
