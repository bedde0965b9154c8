package mqtt

import (
	"context"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"
	"time"

	"github.com/256dpi/gomqtt/packet"
	"github.com/256dpi/gomqtt/spec"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// mqttBlock is a listener for MQTT on a free port of this machine.
func mqttBlock(t *testing.T, more string) (block, addr string) {
	t.Helper()
	addr = procs.FreeAddress(t)
	return fmt.Sprintf("mqtt { listen: %q, %s }", addr, more), addr
}

// TestMQTTSpecification runs the broker tests of github.com/256dpi/gomqtt, whole, on one server.
func TestMQTTSpecification(t *testing.T) {
	block, addr := mqttBlock(t, "")
	trial.StartSpec(trial.Context(t), t, procs.Spec{Nodes: 1, Extra: block + "\nauthorization { user: u, password: p }"})
	addr = withoutResends(t, addr)
	config := spec.AllFeatures()
	config.URL, config.DenyURL = "tcp://u:p@"+addr, "tcp://u:wrong@"+addr
	config.ProcessWait, config.MessageRetainWait, config.NoMessageWait = 200*time.Millisecond, 300*time.Millisecond, 200*time.Millisecond
	spec.Run(t, config)
}

// withoutResends starts a proxy that drops the second copy of a client's QoS 1 message, and returns
// its address. The suite's client reports a connection before it resends its stored packets, so by
// chance it sends a new message twice. A broker must deliver both, and then the suite panics.
func withoutResends(t *testing.T, addr string) string {
	listener := trial.Must(net.Listen("tcp", "127.0.0.1:0"))
	var running sync.WaitGroup
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { client.Close() })
			server, err := net.Dial("tcp", addr)
			if err != nil {
				t.Error(err)
				return
			}
			running.Go(func() {
				defer client.Close()
				io.Copy(client, server) //nolint:errcheck // either side may close
			})
			running.Go(func() {
				defer server.Close()
				copyOnce(t, packet.NewEncoder(server), packet.NewDecoder(client))
			})
		}
	})
	return listener.Addr().String()
}

func copyOnce(t *testing.T, to *packet.Encoder, from *packet.Decoder) {
	seen := map[packet.ID]string{}
	for {
		next, err := from.Read()
		if err != nil {
			return
		}
		if p, ok := next.(*packet.Publish); ok && p.Message.QOS == 1 {
			if seen[p.ID] == p.Message.String() {
				t.Logf("the client sent %v twice", p)
				continue
			}
			seen[p.ID] = p.Message.String()
		}
		if err := to.Write(next, false); err != nil {
			return
		}
	}
}
