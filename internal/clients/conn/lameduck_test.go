package conn

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/config"
)

// TestLameDuckTakesNoLongerThanItsClientsNeed checks how long draining takes. A few clients are
// disconnected soon after the grace period and many clients within the duration. Without clients
// the server does not wait.
func TestLameDuckTakesNoLongerThanItsClientsNeed(t *testing.T) {
	const grace, duration = 10 * time.Second, 30 * time.Second
	for name, c := range map[string]struct {
		clients   int
		leave     time.Duration // when the clients disconnect by themselves; 0 means never
		from, til time.Duration
	}{
		"nobody":      {0, 0, 0, 0},
		"one":         {1, 0, grace, grace},
		"four":        {4, 0, grace + time.Second, grace + 2*time.Second},
		"many":        {300, 0, grace + 10*time.Second, duration - 5*time.Second},
		"all went":    {4, time.Second, time.Second, time.Second},
		"went in end": {40, grace + 2*time.Second, grace + 2*time.Second, grace + 2*time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := newServer(t, &config.Config{}, base.NopLogger{}, nil)
				for range c.clients {
					nc := must[net.Conn](t)(s.InProcessConn())
					go io.Copy(io.Discard, nc)
					if c.leave > 0 {
						time.AfterFunc(c.leave, func() { nc.Close() })
					}
				}
				begun := time.Now()
				if err := s.LameDuck(t.Context(), grace, duration, Leaving.End); err != nil {
					t.Fatal(err)
				}
				if d := time.Since(begun); d < c.from || d > c.til {
					t.Errorf("took %v, not %v to %v", d, c.from, c.til)
				}
			})
		})
	}
}
