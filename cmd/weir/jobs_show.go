package main

import (
	"cmp"
	"fmt"
	"time"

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
const jobWaiting, jobDelayed api.PendingState = "waiting", "delayed"

// jobStates explains the states of a jobFate. Servers keep no record of a finished job.
var jobStates = map[api.PendingState]string{
	api.PendingInFlight: "A worker has it.",
	api.PendingRetry:    "It waits for its retry.",
	api.PendingDue:      "It is delivered again when a worker asks.",
	api.PendingGivenUp:  "It was given up, and its dead letter is not stored yet.",
	jobDelayed:          "It is a schedule, which adds the job when it is due.",
	jobWaiting:          "It waits for its first delivery.",
	"dead_letter":       "It was given up, and has a dead letter.",
	"filtered":          "The consumer's filter does not match it.",
	"abandoned":         "It has reached max_deliver, or was skipped. It stays in the work queue, and the consumer will not deliver it. weir status says what to do.",
	"ended":             "The consumer is done with it, and there is no dead letter. Servers keep no record of whether it was acknowledged, given up (at max_deliver or by a worker), skipped, deleted or sent back.",
}

func (c *jobsCommand) fate() (*jobFate, error) {
	var page api.ConsumerPendingResponse
	if err := c.askConsumer("PENDING", api.ConsumerPendingRequest{From: c.seq, Limit: 1, Trace: true}, &page); err != nil {
		return nil, err
	}
	fate := &jobFate{PendingMessage: api.PendingMessage{Seq: c.seq}}
	if len(page.Messages) > 0 && page.Messages[0].Seq == c.seq {
		fate.PendingMessage = page.Messages[0]
	} else if err := c.trace(fate, page.Undelivered); err != nil {
		return nil, err
	}
	fate.Meaning = cmp.Or(fate.Meaning, jobStates[fate.State])
	return fate, nil
}

func (c *jobsCommand) show() error {
	fate, err := c.fate()
	if err != nil {
		return err
	}
	if c.json {
		return printLine(c.stdout, fate)
	}
	t := newTable(c.stdout)
	t.row("Job", fate.Seq)
	t.row("Subject", fate.Subject)
	t.row("State", stateOf(fate.State)+": "+fate.Meaning)
	if why := c.whyItWaits(fate); why != "" {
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
	const shown = 400
	stream, seq := c.stream, c.seq
	if fate.State == "dead_letter" {
		stream, seq = fate.LetterStream, fate.LetterSeq
	}
	var stored api.StreamMsgGetResponse
	if !c.askIfAllowed(c.login.apiSubject("STREAM.MSG.GET."+stream), api.StreamMsgGetRequest{Seq: seq}, &stored) || stored.Message == nil {
		return ""
	}
	data := stored.Message.Data
	start := fmt.Sprintf("%.*s", shown, data) // counts whole characters
	if len(start) < len(data) {
		return fmt.Sprintf("%s... (%s in all)", visibleWord(start), base.Size(int64(len(data))))
	}
	return start
}

// whyItWaits says why a job that could run now does not, or returns "".
func (c *jobsCommand) whyItWaits(fate *jobFate) string {
	const busy = "All workers are busy."
	var info api.ConsumerInfo
	if fate.State != jobWaiting && fate.State != api.PendingDue {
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
	var page api.ConsumerPendingResponse
	if c.askConsumer("PENDING", api.ConsumerPendingRequest{Limit: 1, Count: true}, &page) == nil && page.Counts != nil && page.Counts.Running > 0 {
		return busy
	}
	return "No worker asks for a job."
}

// trace finds the fate of a job that is not pending.
func (c *jobsCommand) trace(fate *jobFate, undelivered bool) error {
	var stream api.StreamInfo
	stored, err := c.message(c.stream, api.StreamMsgGetRequest{Seq: c.seq})
	if err != nil {
		return err
	}
	q, err := c.queue(c.stream, c.consumer)
	if err := cmp.Or(err, c.ask("STREAM.INFO."+c.stream, struct{}{}, &stream)); err != nil {
		return err
	}
	if stored != nil {
		fate.Subject = stored.Subject
	}
	switch d := asDelayed(stored); {
	case c.seq > stream.State.LastSeq:
		return fmt.Errorf("the stream ends at sequence %d", stream.State.LastSeq)
	case undelivered:
		fate.State = jobWaiting
		return nil
	case d != nil && stream.Config.AllowMsgSchedules && q.takes(d.Subject):
		fate.State, fate.Subject, fate.Due, fate.jobSchedule = jobDelayed, d.Subject, d.Due, d.jobSchedule
		return nil
	case stored != nil && !q.takes(fate.Subject):
		fate.State = "filtered"
		return nil
	case stored != nil && stream.Config.Retention == api.WorkQueueRetention:
		fate.State = "abandoned"
	default:
		fate.State = "ended"
	}
	return q.findLetter(fate, &stream, stored)
}

// findLetter looks for the latest letter of a job. stored is the job's message, or nil.
func (q *queue) findLetter(fate *jobFate, stream *api.StreamInfo, stored *api.StoredMsg) error {
	store, err := q.letterStream()
	if err != nil || store == "" {
		return err
	}
	var l api.Letter
	req := api.LettersRequest{Filter: q.letterSubject(), Letters: &api.LetterSelection{Stream: q.Stream, Consumer: q.Name, Seq: fate.Seq}}
	err = q.eachPageOfLetters(store, &req, func(page []api.Letter) error {
		if len(page) > 0 {
			l = page[len(page)-1]
		}
		return nil
	})
	if err != nil || l.Seq == 0 || stored != nil && l.Time.Before(stored.Time) && l.Time.Before(stream.Created) {
		return err
	}
	fate.LetterStream, fate.LetterSeq = store, l.Seq
	// A letter from before the stream's creation is of an earlier stream with that name, unless a
	// restore has renewed that time. Only a message that is older than its stream shows a restore.
	isOlder := func(t time.Time) bool { return t.Unix() > 0 && t.Before(stream.Created) }
	if isOlder(l.Time) && !isOlder(stream.State.FirstTime) && !isOlder(stream.State.LastTime) {
		fate.Meaning = "The consumer is done with it. A dead letter has its sequence, but is older than the stream: it is this job's only if the stream was restored."
		return nil
	}
	fate.State, fate.Meaning, fate.Subject, fate.Deliveries, fate.Attempts = "dead_letter", "", l.Subject, l.Deliveries, l.Attempts
	return nil
}
