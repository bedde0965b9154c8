package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// compat(0.7.0): this file does with general requests what later servers do themselves.

// olderCounter returns a function that counts the jobs of a stream's queue by listing them.
func (s *session) olderCounter(stream *api.StreamInfo, queues []*queue) func(*queue) (*api.ConsumerPendingResponse, error) {
	const atOnce = 1000
	targets := sync.OnceValues(func() (list []string, err error) {
		var filters []string
		for _, q := range queues {
			if !slices.Contains(q.Config.Filters(), ">") {
				filters = append(filters, q.Config.Filters()...)
			}
		}
		err = s.eachSchedule(stream, filters, atOnce, func(d *delayedJob) error {
			list = append(list, d.Subject)
			return nil
		})
		return list, err
	})
	return func(q *queue) (*api.ConsumerPendingResponse, error) {
		list, err := targets()
		n := &api.JobCounts{Waiting: q.NumPending, MoreDelayed: errors.Is(err, errEnough)}
		if err != nil && !n.MoreDelayed {
			return nil, err
		}
		n.Delayed = len(list) - len(slices.DeleteFunc(slices.Clone(list), q.takes))
		first, states := &api.ConsumerPendingResponse{Counts: n}, map[string]int{}
		for from := uint64(1); from > 0; {
			page, err := q.pending(api.ConsumerPendingRequest{From: from, Limit: atOnce})
			if err != nil {
				return nil, err
			}
			for _, m := range page.Messages {
				states[stateOf(m.State)]++
			}
			if from == 1 {
				first.Messages = page.Messages
			}
			from = page.Next
		}
		n.Running, n.Retrying = states["running"], states["retrying"]
		return first, nil
	}
}

// cannotCancel reports whether an error comes from a server that does not know how to cancel. One
// that ignores unknown fields finds no message with the sequence 0.
func cannotCancel(err error) bool {
	older := []error{errOlderServers, apierr.WeirNeedsUpgrade(""), apierr.JSStreamMsgDeleteFailedF(""), apierr.JSSequenceNotFoundErrF(0)}
	return slices.ContainsFunc(older, func(e error) bool { return errors.Is(err, e) })
}

// cancelOnOlder checks and then deletes.
func (c *jobsCommand) cancelOnOlder() error {
	if _, err := c.cancellable(); err != nil {
		return err
	}
	if err := c.checkNoWorkerHasIt(); err != nil {
		return err
	}
	if c.terminal || !c.json { // scripts may join both outputs
		fmt.Fprintln(c.stderr, "A server is older than Weir 0.8.0. A worker that takes the job in this moment still runs it.")
	}
	return c.ask("STREAM.MSG.DELETE."+c.stream, api.StreamMsgDeleteRequest{Seq: c.seq, NoErase: true}, nil)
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
