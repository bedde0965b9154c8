package jobs

import (
	"context"
)

// Counts has the number of jobs in each state.
type Counts struct {
	Waiting  int  `json:"waiting"`
	Delayed  int  `json:"delayed"` // without the repeats
	Running  int  `json:"running"` // with those that workers have taken ahead
	Retrying int  `json:"retrying"`
	Dead     int  `json:"dead"`
	Ended    int  `json:"ended"` // tracked jobs that are done or cancelled, and still known
	Paused   bool `json:"paused"`
}

// Count counts the jobs by their states. It is no snapshot: jobs move while it counts.
func (q *Queue) Count(ctx context.Context) (Counts, error) {
	consumer, err := q.readConsumer(ctx)
	if err != nil {
		return Counts{}, err
	}
	c := Counts{Paused: consumer.paused}
	for _, count := range []func(context.Context, *Counts) error{q.countUnfinished, q.countDead, q.countEnded} {
		if err := count(ctx, &c); err != nil {
			return Counts{}, err
		}
	}
	return c, nil
}

func (q *Queue) countUnfinished(ctx context.Context, c *Counts) error {
	schedules, err := q.countSubjects(ctx, q.config.Stream, q.config.Later+".>")
	if err != nil {
		return err
	}
	a, err := q.ask(ctx, q.consumerAPI("PENDING"), fields{"count": true, "limit": 1})
	if err != nil {
		return err
	}
	c.Running, c.Retrying = a.Counts.Running, a.Counts.Retrying
	// The consumer counts a removed job as waiting until its turn comes.
	c.Waiting = min(a.Counts.Waiting, max(schedules.State.Messages-schedules.Total-c.Running-c.Retrying, 0))
	if schedules.Total == 0 {
		return nil
	}
	repeats, err := q.countSubjects(ctx, q.config.Stream, q.config.Later+".*.*")
	c.Delayed = max(schedules.Total-repeats.Total, 0)
	return err
}

func (q *Queue) countDead(ctx context.Context, c *Counts) error {
	stream, subject, err := q.deadLetters(ctx)
	if stream == "" {
		return err
	}
	a, err := q.api(ctx, "STREAM.INFO", stream, fields{"subjects_filter": subject})
	c.Dead = a.State.Subjects[subject]
	return err
}

func (q *Queue) countEnded(ctx context.Context, c *Counts) error {
	stream, err := q.trackedStream(ctx)
	if stream == "" {
		return err
	}
	a, err := q.countSubjects(ctx, stream, q.config.Tracked+".*.*.*.*."+recordEnd)
	c.Ended = a.Total
	return err
}
