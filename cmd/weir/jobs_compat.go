package main

import (
	"errors"
	"slices"
	"sync"

	"weir/internal/protocol/api"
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
