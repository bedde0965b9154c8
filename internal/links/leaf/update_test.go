package leaf

import (
	"strings"
	"sync/atomic"
	"testing"

	"weir/internal/host/virtual/virtualtest"
)

// TestClusterChangesDuringHandshake lets a server join the hub's cluster after a leaf has got the
// first INFO. The leaf needs that server's address when this one fails.
func TestClusterChangesDuringHandshake(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		var urls atomic.Pointer[[]string]
		urls.Store(&[]string{"n1:7422"})
		s, _ := start(t, `leafnodes { listen: "127.0.0.1:-1" }`, func(cfg *Config) {
			cfg.URLs = func() (_, _ []string) { return *urls.Load(), nil }
		})
		s.Announce()
		p := dialPeer(t, s)
		p.hears("INFO")
		urls.Store(&[]string{"n1:7422", "n2:7422"})
		s.Announce()
		p.say(`CONNECT {"server_id":"NLEAF","name":"leaf"}`)
		for !strings.Contains(p.hears("INFO"), "n2:7422") {
		}
	})
}
