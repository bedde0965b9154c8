package leaf

import (
	"strings"
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
)

// A leaf behind a slow line waits for the answer to CONNECT as long as for the hub's other answers.
func TestLateSecondInfo(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		waited := make(chan time.Duration, 1)
		address := fakeHub(t, func(n int, p *peer) {
			if n == 0 {
				p.say(fakeInfo)
				began := time.Now()
				p.hears("-ERR")
				waited <- time.Since(began)
			}
		})
		start(t, strings.Replace(remoteConfig(address, ""), "50ms", "5s", 1))
		if d := <-waited; d.Round(time.Second) != 5*time.Second {
			t.Errorf("the leaf waited %v", d)
		}
	})
}
