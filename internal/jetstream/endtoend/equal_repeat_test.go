package endtoend

import (
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
)

// A program publishes its repeat at each start, and starts more often than the repeat runs.
func TestEqualRepeatKeepsItsNextRun(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startScheduling(t)
		for range 5 {
			q.schedule("report", "@every 10s")
			time.Sleep(7 * time.Second)
		}
		q.holds(1 + 3)

		q.schedule("report", "@every 20s") // another interval begins anew
		time.Sleep(19 * time.Second)
		q.holds(1 + 3)
		time.Sleep(2 * time.Second)
		q.holds(1 + 4)
	})
}
