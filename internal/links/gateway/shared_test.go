package gateway

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/links/textlink"
	"weir/internal/router"
)

// leaderCame is a LeaderWatcher that calls f for each LeaderCame.
type leaderCame struct {
	router.LeaderWatcher
	f func()
}

func (l leaderCame) LeaderCame(base.NodeID, string, int32) { l.f() }
func (l leaderCame) LeaderLeft(base.NodeID, string)        {}

// TestConnectionEndsWhileGroupsAreRenamed loses a connection while its cluster's groups are
// renamed, because both clusters now share one meta group. The router must keep no interest for
// that connection.
func TestConnectionEndsWhileGroupsAreRenamed(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := listenAsRemote(t)
		var shares atomic.Bool
		x := startSite(t, func(c *Config) {
			c.Settings.Remotes = append(c.Settings.Remotes, r.configured("CB"))
			c.SharesStreams = func(string) bool { return shares.Load() }
		})
		p := r.welcome(infoB)
		const groups = 1000
		var interest strings.Builder
		theirs := textlink.NewGroups("CB")
		for i := range groups {
			fmt.Fprintf(&interest, "RS+ A x %s %d\n", theirs.Name(fmt.Sprint(router.LeaderGroup, i)), 1<<28+1)
		}
		p.send(interest.String() + "PING\n")
		p.expect("PONG")
		renamed := 0
		x.router.SetLeaderWatcher(leaderCame{f: func() {
			renamed++
			if renamed == 1 {
				p.Close()
				time.Sleep(virtual.Latency)
				// Time stands still from here on, as the connection waits for the renaming's mutex.
				for len(x.Connected()) > 0 {
					runtime.Gosched()
				}
			}
		}})
		shares.Store(true)
		x.SharingChanged()
		if renamed != groups {
			t.Errorf("%d groups got another name, not %d", renamed, groups)
		}
		basetest.Until(t, "the end of interest", func() bool { return x.log.has(`Gateway connection to "CB" closed`) })
		if x.router.HasInterest(x.acc, "x") {
			t.Error("messages go to a connection that has ended")
		}
	})
}
