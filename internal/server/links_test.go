package server_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/config"
	"weir/internal/config/tlsconf/tlstest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// clusterTLS is a tls block for the links of a node.
func clusterTLS(ca *tlstest.CA, cert *tlstest.Cert) string {
	return fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q }", cert.CertFile, cert.KeyFile, ca.File)
}

// TestClusterGetsTLSWhileItRuns enables TLS on each node by a reload, which closes no link, and
// then restarts the nodes one by one. A replicated stream accepts messages throughout.
func TestClusterGetsTLSWhileItRuns(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c, ca := servertest.StartCluster(t, 3), tlstest.NewCA(t, "ca")
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		_, js := c.Connect(0)
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Replicas: 3}); err != nil {
			t.Fatal(err)
		}
		sent := uint64(0)
		publish := func(i int) {
			t.Helper()
			_, js := c.Connect(i)
			ack, err := js.Publish(ctx, "s", nil)
			sent++
			if err != nil || ack.Sequence != sent {
				t.Fatalf("message %d through n%d: %+v, %v", sent, i+1, ack, err)
			}
		}
		began := linkStarts(c)
		for i, s := range c.Servers {
			c.Configs[i] = strings.Replace(c.Configs[i], "cluster {", "cluster { "+clusterTLS(ca, ca.Server(t))+",", 1)
			cfg, err := config.Parse(c.Configs[i], "")
			if err != nil {
				t.Fatal(err)
			}
			s.Adopt(cfg)
			s.UpdateCluster()
			publish(i)
		}
		if now := linkStarts(c); now != began {
			t.Errorf("links began anew:\n%s\n%s", began, now)
		}
		for i := range c.Servers {
			c.Stop(i)
			publish((i + 1) % 3)
			c.Start(i)
			c.Ready(i)
			publish(i)
		}
		if n := c.Servers[0].Monitor().Varz().Cluster; !n.TLSRequired || !n.TLSVerify || n.TLSTimeout != 2 || n.TLSCertNotAfter.Before(time.Now()) {
			t.Errorf("/varz: %+v", n)
		}
	})
}

// linkStarts returns the start times of the links of all nodes as text.
func linkStarts(c *servertest.Cluster) string {
	var text strings.Builder
	for _, s := range c.Servers {
		for _, l := range s.Mesh().Stats() {
			fmt.Fprintln(&text, s.Name(), l.Peer.Name, l.Kind, l.Start)
		}
	}
	return text.String()
}
