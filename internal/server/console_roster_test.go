package server_test

import (
	"strings"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// A new login has heard from no server yet. It still waits for the slow servers of its cluster, and
// names those that do not answer.
func TestConsoleExpectsAllServers(t *testing.T) {
	for user, subject := range map[string]string{"sys": "$SYS.REQ.SERVER.PING.STREAMZ", "app": "$SYS.REQ.ACCOUNT.PING.STREAMZ"} {
		virtualtest.Run(t, func(t *testing.T) {
			_, accounts, _ := strings.Cut(consoleAccounts, "jetstream: enabled\n")
			c := servertest.StartClusterWith(t, 3, "http: \"127.0.0.1:-1\"\n"+accounts)
			login := func() *browser {
				b := newBrowser(t, c.Servers[0])
				b.want("api/login", `{"user":"`+user+`","password":"pw"}`, "200")
				return b
			}
			question := `{"login":1,"all":true,"fresh":true,"subject":"` + subject + `"}`
			slow := c.Host(2).Clock()

			b := login()
			slow.Suspend()
			base.SystemClock.AfterFunc(time.Second, slow.Resume)
			b.want("api/ask", question, `"name":"n3"`)

			b = login()
			slow.Suspend()
			b.want("api/ask", question, `"name":"n2"`, `"missing":["n3"]`)
			slow.Resume()

			c.Stop(2)
			login().want("api/ask", question, `"missing":["n3"]`)
		})
	}
}
