package server_test

import (
	"fmt"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// TestLeafHandshakeFirst tries all combinations of handshake_first on hub and leaf node. They
// connect only if both have the same setting.
func TestLeafHandshakeFirst(t *testing.T) {
	for _, hubFirst := range []bool{false, true} {
		for _, leafFirst := range []bool{false, true} {
			virtualtest.Case(t, fmt.Sprintf("hub %t, leaf %t", hubFirst, leafFirst), func(t *testing.T) {
				ca := tlstest.NewCA(t, "ca")
				cert := ca.Server(t)
				hub := startHub(t, fmt.Sprintf("tls { cert_file: %q, key_file: %q, handshake_first: %t, timeout: 1 }", cert.CertFile, cert.KeyFile, hubFirst), "")
				leaf := servertest.StartReloaded(t, fmt.Sprintf("listen: '127.0.0.1:-1', server_name: leaf\nleafnodes { reconnect: '10ms', remotes: [ { url: 'tls://%s', tls { ca_file: %q, handshake_first: %t, timeout: 1 } } ] }",
					hub.Leaves().Addr(), ca.File, leafFirst))
				if hubFirst == leafFirst {
					linked(t, 1, leaf.Server, hub)
					return
				}
				basetest.Until(t, "the leaf is refused", func() bool { return leaf.Log.HasLevel("ERR") })
				if n := len(hub.Leaves().Links()); n > 0 {
					t.Errorf("%d links", n)
				}
			})
		}
	}
}
