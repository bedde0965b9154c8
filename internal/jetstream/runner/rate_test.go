package runner

import (
	"testing"
	"time"

	"weir/internal/state/consumer"
)

func TestBucket(t *testing.T) {
	const now, ms = time.Hour, time.Millisecond
	for _, c := range []struct {
		name           string
		interval       time.Duration
		sent, reserved int
		want           time.Duration // from now
	}{
		{"no rate", 0, 1000, 0, 0},
		{"a tenth of a second is saved up", 5 * ms, 19, 0, 0},
		{"and no more", 5 * ms, 20, 0, 5 * ms},
		{"a low rate saves up one message", time.Minute, 0, 0, 0},
		{"and then waits", time.Minute, 1, 0, time.Minute},
		{"reserved deliveries count", 5 * ms, 10, 10, 5 * ms},
		{"and must be sent before more are decided", 5 * ms, 0, 20, forever - now},
	} {
		rate, b := consumer.Rate{Interval: c.interval}, bucket{reserved: c.sent + c.reserved}
		for range c.sent {
			b.end(rate, now, true)
		}
		if got := b.readyAt(rate, now) - now; got != c.want {
			t.Errorf("%s: ready after %v, want %v", c.name, got, c.want)
		}
	}
	hourly, fast := consumer.Rate{Interval: time.Hour}, consumer.Rate{Interval: time.Second}
	b := bucket{full: now + time.Hour/2}
	b.change(hourly, fast, now)
	if b.readyAt(fast, now) != now+500*ms {
		t.Errorf("a rate that was raised is ready after %v", b.readyAt(fast, now)-now)
	}
}
