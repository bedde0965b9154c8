package main

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

// jobFate is what has become of a job.
type jobFate struct {
	api.PendingMessage
	Meaning string `json:"meaning"`
	// LetterStream and LetterSeq say where its dead letter is.
	LetterStream string `json:"letter_stream,omitempty"`
	LetterSeq    uint64 `json:"letter_seq,omitempty"`
}

// jobStates explains the states of a jobFate. Servers keep no record of a finished job.
var jobStates = map[api.PendingState]string{
	api.PendingInFlight: "A worker has it.",
	api.PendingRetry:    "It waits for its retry.",
	api.PendingDue:      "It is delivered again when a worker asks.",
	api.PendingGivenUp:  "It was given up, and its dead letter is not stored yet.",
	"waiting":           "It waits for its first delivery.",
	"dead_letter":       "It was given up, and has a dead letter.",
	"filtered":          "The consumer's filter does not match it.",
	"abandoned":         "It stays in the work queue without an ack, and is not delivered again.",
	"ended":             "The consumer is done with it, and there is no dead letter.",
}

func (c *jobsCommand) show() error {
	var page api.ConsumerPendingResponse
	if err := c.askConsumer("PENDING", api.ConsumerPendingRequest{From: c.seq, Limit: 1, Trace: true}, &page); err != nil {
		return err
	}
	fate := jobFate{PendingMessage: api.PendingMessage{Seq: c.seq}}
	if len(page.Messages) > 0 && page.Messages[0].Seq == c.seq {
		fate.PendingMessage = page.Messages[0]
	} else if err := c.trace(&fate, page.Undelivered); err != nil {
		return err
	}
	fate.Meaning = jobStates[fate.State] + fate.Meaning
	if c.json {
		return printLine(c.stdout, fate)
	}
	t := newTable(c.stdout)
	t.row("Job", fate.Seq)
	t.row("Subject", fate.Subject)
	t.row("State", string(fate.State)+": "+fate.Meaning)
	if fate.Client != nil {
		t.row("Worker", workerName(fate.Client))
	}
	if fate.Due != nil {
		t.row("Due again", fate.Due)
	}
	if fate.LetterSeq > 0 {
		t.row("Letter", fmt.Sprint(fate.LetterStream, " ", fate.LetterSeq))
	}
	t.attempts(fate.Attempts)
	return t.Flush()
}

// trace finds the fate of a job that is not pending.
func (c *jobsCommand) trace(fate *jobFate, undelivered bool) error {
	var stream api.StreamInfo
	var info api.ConsumerInfo
	var stored api.StreamMsgGetResponse
	err := c.ask("STREAM.MSG.GET."+c.stream, api.StreamMsgGetRequest{Seq: c.seq}, &stored)
	if err == nil || errors.Is(err, apierr.JSNoMessageFoundErr) {
		err = cmp.Or(c.ask("STREAM.INFO."+c.stream, struct{}{}, &stream), c.askConsumer("INFO", struct{}{}, &info))
	}
	exists := stored.Message != nil
	if exists {
		fate.Subject = stored.Message.Subject
	}
	switch {
	case err != nil:
		return err
	case c.seq > stream.State.LastSeq:
		return fmt.Errorf("the stream ends at sequence %d", stream.State.LastSeq)
	case undelivered:
		fate.State = "waiting"
		return nil
	case exists && !subject.NewFilter(info.Config.Filters()...).Match(fate.Subject):
		fate.State = "filtered"
		return nil
	case exists && stream.Config.Retention == api.WorkQueueRetention:
		fate.State = "abandoned"
	default:
		fate.State, fate.Meaning = "ended", " Servers keep no record of whether it was acknowledged, skipped, deleted or sent back."
	}
	return c.findLetter(fate, info.Config.Metadata[consumer.DeadLetterOption], stream.Created)
}

// findLetter looks for a job's letter on a subject. Letters from before the stream's creation
// belong to an earlier stream.
func (c *jobsCommand) findLetter(fate *jobFate, on string, since time.Time) error {
	if on == "" {
		return nil
	}
	var taking api.StreamNamesResponse
	if err := c.ask("STREAM.NAMES", map[string]string{"subject": on}, &taking); err != nil || len(taking.Streams) == 0 {
		return err
	}
	req := api.LettersRequest{Filter: on, Letters: &api.LetterSelection{Stream: c.stream, Consumer: c.consumer, Seq: c.seq, Since: since}}
	return c.eachPageOfLetters(taking.Streams[0], &req, func(page []api.Letter) error {
		for _, l := range page {
			fate.State, fate.Meaning, fate.Subject, fate.Deliveries, fate.Attempts = "dead_letter", "", l.Subject, l.Deliveries, l.Attempts
			fate.LetterStream, fate.LetterSeq = taking.Streams[0], l.Seq
		}
		return nil
	})
}
