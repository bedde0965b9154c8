package runner

import (
	"time"

	"weir/internal/base"
)

// turnClock holds the times of the current turn.
//
// Deadlines are times of day, because the next runner needs them on another server. They are in the
// cluster's time, so one wrong clock among three neither moves them nor reaches the log. When the
// cluster's time itself jumps, the runner shifts them, so that clients keep the time that they had
// left. For a stream with a single replica, this server's clock stands for the cluster's time.
type turnClock struct {
	// now is the time of this server's clock. Its monotonic reading serves all waits that are not
	// replicated.
	now time.Time
	// wall is the cluster's time, without a monotonic reading. It serves deadlines and all times
	// that are replicated.
	wall    time.Time
	elapsed time.Duration
	zero    time.Duration // the cluster's time at elapsed time 0; 0 before the first turn
	// wasAgreed means that most clocks have agreed on wall in some turn. Until then wall is only
	// this server's time.
	wasAgreed bool
}

// clockTolerance is the largest jump of the time that does not shift ack deadlines.
const clockTolerance = time.Second

// begin reads the clock, and returns by how much the cluster's time has jumped since the last turn.
// isFirstOutvoted means that the first majority of clocks has caused the jump. The cluster's time
// has not moved then, so the times that earlier runners have stored are right as they are.
func (c *turnClock) begin(env *Env) (by time.Duration, isFirstOutvoted bool) {
	c.now, c.elapsed = env.Clock.Now(), env.Clock.Elapsed()
	wall, isAgreed := c.now, false
	if env.Agreed != nil {
		wall, isAgreed = env.Agreed(c.now)
	}
	isFirstOutvoted = !c.wasAgreed && !wall.Equal(c.now)
	c.wall, c.wasAgreed = wall.Round(0), c.wasAgreed || isAgreed
	zero := time.Duration(c.wall.UnixNano()) - c.elapsed
	if by = zero - c.zero; by.Abs() < clockTolerance {
		return 0, false
	}
	c.zero = zero
	return by, isFirstOutvoted
}

// toLocal converts a time of the cluster to one that can be compared with now.
func (c *turnClock) toLocal(t time.Time) time.Time { return c.now.Add(t.Sub(c.wall)) }

// toWall converts a time of this server's clock to the cluster's time, in Unix nanoseconds.
func (c *turnClock) toWall(t time.Time) int64 { return base.After(t.UnixNano(), c.wall.Sub(c.now)) }
