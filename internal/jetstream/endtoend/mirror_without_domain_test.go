package endtoend

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// A hub and an edge have no domains, and the edge mirrors a stream through an import. The hub does
// not know the mirror, and must still keep its messages.
func TestOriginKeepsMessagesForEdgeWithoutDomain(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := &servertest.Cluster{T: t, Servers: make([]*server.Server, 2), Configs: []string{`
			server_name: hub, listen: "127.0.0.1:4222", jetstream { store_dir: "/data" }
			leafnodes { listen: "127.0.0.1:7422" }, no_auth_user: a
			accounts {
				A { jetstream: enabled, users: [{user: a, password: a}]
					exports: [{service: "$JS.API.CONSUMER.>"}, {stream: "deliver.>"}, {service: "$JS.FC.>"}] }
				B { users: [{user: b, password: b}], imports: [
					{service: {account: A, subject: "$JS.API.CONSUMER.>"}, to: "hub.API.CONSUMER.>"}
					{stream: {account: A, subject: "deliver.>"}}, {service: {account: A, subject: "$JS.FC.>"}}
				] }
			}`, `
			server_name: edge, listen: "127.0.0.1:4223", jetstream { store_dir: "/data" }
			leafnodes { remotes: [{url: "nats://b:b@127.0.0.1:7422"}] }`,
		}}
		t.Cleanup(c.Shutdown)
		c.StartAll()
		_, hub := c.Connect(0)
		_, edge := c.Connect(1)
		origin := jetstream.StreamConfig{Name: "O", Retention: jetstream.InterestPolicy}
		mirror := jetstream.StreamConfig{Name: "M", Mirror: &jetstream.StreamSource{
			Name: "O", External: &jetstream.ExternalStream{APIPrefix: "hub.API", DeliverPrefix: "deliver"},
		}}
		put := func(js jetstream.JetStream, cfg jetstream.StreamConfig) {
			if _, err := js.CreateOrUpdateStream(t.Context(), cfg); err != nil {
				t.Fatal(err)
			}
			time.Sleep(5 * time.Second)
		}
		put(hub, origin)
		put(edge, mirror)
		c.Stop(1)
		servertest.Publish(t.Context(), t, hub, "O")
		origin.Description = "an update makes the stream look for orphans"
		put(hub, origin)
		stream, err := hub.Stream(t.Context(), "O")
		if err != nil {
			t.Fatal(err)
		}
		if n := stream.CachedInfo().State.Msgs; n != 1 {
			t.Fatalf("the origin keeps %d messages for the mirror, want 1", n)
		}
		c.Start(1)
		c.Ready(1)
		_, edge = c.Connect(1)
		servertest.UntilCopied(t.Context(), t, edge, "M", 1)
	})
}
