package main

import (
	"cmp"
	"errors"
	"fmt"

	"weir/internal/protocol/api"
)

const jobsUsage = `Shows and retries the jobs of a consumer. SEQ is a job's sequence in its stream. Log in
as a user of the stream's account.

Usage:
    weir jobs list STREAM CONSUMER [flags]         jobs that were delivered and are not finished
    weir jobs show STREAM CONSUMER SEQ [flags]     what has become of one job
    weir jobs retry STREAM CONSUMER [SEQ] [flags]  end the wait of one retry, or of all

Flags:
        --json               print JSON, one object on each line
` + loginUsage

type jobsCommand struct {
	*session
	stream, consumer string
	seq              uint64
}

func (env *environment) jobs(args []string) error {
	c := jobsCommand{session: env.newSession("weir jobs", ofAccount).withJSON()}
	ok, err := env.parse(c.flags, args, jobsUsage)
	if !ok {
		return err
	}
	var work func() error
	switch verb, n := c.flags.Arg(0), c.flags.NArg(); {
	case verb == "list" && n == 3:
		work = c.list
	case verb == "show" && n == 4:
		work = c.show
	case verb == "retry" && (n == 3 || n == 4):
		work, c.changes = c.retry, true
	default:
		return errors.New("jobs takes list, show or retry, with a stream and a consumer; see weir jobs -h")
	}
	c.stream, c.consumer = c.flags.Arg(1), c.flags.Arg(2)
	c.seq, err = parseSeq(c.flags.Args()[3:])
	if err != nil {
		return err
	}
	return c.connected([]string{c.stream, c.consumer}, work)
}

func (c *jobsCommand) askConsumer(request string, body, answer any) error {
	return c.ask("CONSUMER."+request+"."+c.stream+"."+c.consumer, body, answer)
}

func (c *jobsCommand) list() error {
	t := newTable(c.stdout)
	if !c.json {
		t.row("SEQ", "SUBJECT", "STATE", "DELIVERIES", "DUE", "WORKER", "LAST FAILURE")
	}
	for from := uint64(1); from > 0; {
		var page api.ConsumerPendingResponse
		if err := c.askConsumer("PENDING", api.ConsumerPendingRequest{From: from, Limit: 200}, &page); err != nil {
			return err
		}
		for _, m := range page.Messages {
			failure := ""
			if n := len(m.Attempts); n > 0 {
				failure = m.Attempts[n-1].Ended
			}
			if !c.json {
				t.row(m.Seq, m.Subject, m.State, m.Deliveries, m.Due, workerName(m.Client), failure)
			} else if err := printLine(c.stdout, m); err != nil {
				return err
			}
		}
		if err := t.Flush(); err != nil {
			return err
		}
		from = page.Next
	}
	return nil
}

func workerName(c *api.PendingClient) string {
	if c == nil {
		return ""
	}
	return cmp.Or(c.Name, fmt.Sprint("connection ", c.ID)) + " on " + c.Server
}

func (c *jobsCommand) retry() error {
	var answer api.ConsumerRetryResponse
	if err := c.askConsumer("RETRY", api.ConsumerRetryRequest{Seq: c.seq}, &answer); err != nil {
		return err
	}
	if c.seq > 0 && answer.Retried == 0 {
		return fmt.Errorf("job %d waits for no retry; see weir jobs show", c.seq)
	}
	return c.printResult("Ended the wait of", "retried", answer.Retried, "job")
}
