package main

import (
	"strings"
	"testing"
	"time"

	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// The faults follow each other in one cluster. A text that begins with "!" must not be printed.
func TestCommonFaultsByEachWayToAsk(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartClusterWith(t, 3, `http: "127.0.0.1:-1"
			accounts {
				$SYS { users: [{user: sys, password: sys}] }
				APP { users: [{user: app, password: app}], jetstream { streams { JOBS { replicas: 3 } } } }
				OTHER { users: [{user: other, password: other}] }
			}`)
		reload := func(more string) func() {
			return func() {
				load := func() (*config.Config, error) { return config.Parse(c.Configs[1]+more, "test") }
				c.Servers[1].ReloadWith(server.Process{Load: load, Update: func(*config.Config) error { return nil }})
				if err := c.Servers[1].Reload(); (err == nil) != (more == "") {
					t.Fatal(err)
				}
			}
		}
		startAnew := func() {
			c.Stop(0)
			for i := range 2 {
				c.LoseStore(i)
				c.Start(i)
			}
		}
		const allOK, appOK = "OK: nothing needs attention on 3 servers", "OK: nothing needs attention in account APP"
		for _, row := range []struct {
			fault             string
			cause             func()
			operator, app     string
			status, appStatus int
		}{
			{"none", func() {}, allOK, appOK, 0, 0},
			{"a failed reload", reload("\nprot: 1"), `n2 could not reload|unknown key "prot"`, "n2 could not reload|!prot", 0, 0},
			{"a corrected file", reload(""), allOK, appOK, 0, 0},
			{"one dead server", func() { c.Kill(2) }, "n3 is offline|n3 cannot be replaced|!is replaced in", "JOBS lacks 1 of 3 replicas|Checked account APP", 0, 0},
			{"two dead servers", func() { c.Kill(1) }, "n2 and n3 are offline", "JOBS lacks 2 of 3 replicas", 1, 1},
			{"a first start", startAnew, "The first start needs all servers|!scrub", "The first start needs all servers|!scrub", 1, 0},
		} {
			row.cause()
			time.Sleep(8 * time.Second)
			as := func(user string) []string {
				return []string{"--server", c.Servers[0].ClientURL(), "--user", user, "--password", user}
			}
			for _, way := range []struct {
				args   []string
				want   string
				status int
			}{
				{[]string{monitorURL(c.Servers[0])}, row.operator, row.status},
				{as("sys"), row.operator, row.status},
				{as("app"), row.app, row.appStatus},
				{as("other"), "in account OTHER|!JOBS|!n2", 0},
			} {
				status, out := weirStatus(t, way.args...)
				for want := range strings.SplitSeq(way.want, "|") {
					if text, not := strings.CutPrefix(want, "!"); status != way.status || strings.Contains(oneLine(out), text) == not {
						t.Errorf("%s, %v: want %q and status %d, got %d:\n%s", row.fault, way.args, want, way.status, status, out)
					}
				}
			}
		}
	})
}
