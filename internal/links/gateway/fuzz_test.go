package gateway

import (
	"io"
	"strings"
	"testing"

	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
)

// FuzzPeer sends arbitrary text on a gateway connection of either direction, and then closes it.
// The server must close it, too. The network is virtual, so no URL in the text is reached.
func FuzzPeer(f *testing.F) {
	f.Add(false, helloB+infoB+"RMSG A x.1 r 2\nhi\nRMSG A x.1 | q 2\nhi\nPING\n")
	f.Add(false, helloB+infoB+`INFO {"gateway":"CC","gateway_cmd":1,"gateway_urls":["127.0.0.1:1"]}`+"\n")
	f.Add(true, infoB+"PONG\n"+accountInfo(interestAll, "A")+"\nRS+ A x.* q 2\n"+accountInfo(interestDone, "A")+"\nRS- A x.* q\nA- A\n")
	f.Fuzz(func(t *testing.T, dials bool, text string) {
		virtualtest.Run(t, func(t *testing.T) {
			remote := listenAsRemote(t)
			x := startSite(t, func(cfg *Config) { cfg.Settings.Remotes = []config.GatewayRemote{remote.configured("CB")} })
			x.subscribe("x.1", "q")
			p := remote.accept()
			if !dials {
				p = dialSite(x)
			}
			io.WriteString(p, strings.ReplaceAll(text, "\n", "\r\n"))
			p.Conn.(interface{ CloseWrite() error }).CloseWrite()
			for line := ""; line != "closed"; line = p.line() {
				if line == "nothing" {
					t.Fatal("the connection stays open")
				}
			}
		})
	})
}
