package upgrade

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// The office gets jobs from the shop and from an edge. Both streams have one name, so all jobs get
// a stamp: those of the shop on the consumer's server, and those of the edge on that of its link.
const shopAndOffice = `accounts {
	SHOP { jetstream: enabled, users: [{user: shop, password: pw}], exports: [{service: "$JS.ACK.>"}]
		imports: [{service: {account: OFFICE, subject: work}}] }
	OFFICE { users: [{user: office, password: pw}], exports: [{service: work}]
		imports: [{service: {account: SHOP, subject: "$JS.ACK.>"}}] } }
`

// TestAcksInAHalfUpgradedHub acknowledges jobs on every server after each step of an upgrade. Other
// jobs run while the next server is upgraded.
func TestAcksInAHalfUpgradedHub(t *testing.T) {
	release, leaves := trial.BuildRelease(t, trial.LastRelease), procs.FreeAddress(t)
	ctx := trial.Context(t)
	hub := trial.StartSpec(ctx, t, procs.Spec{Bin: release, JetStream: "domain: hub", Extra: shopAndOffice})
	if err := hub.Nodes[1].Configure(fmt.Sprintf("leafnodes { listen: %q }", leaves)); err != nil {
		t.Fatal(err)
	}
	trial.RestartAs(ctx, t, hub.Nodes[1], release)
	edge := trial.StartSpec(ctx, t, procs.Spec{Bin: release, Nodes: 1, NodeNames: "edge", JetStream: "domain: edge",
		Extra: fmt.Sprintf(`leafnodes { remotes: [{url: "nats-leaf://office:pw@%s"}] }`, leaves)})
	_, atShop := trial.Connect(t, hub.URLs(), nats.UserInfo("shop", "pw"))
	_, atEdge := trial.Connect(t, edge.URLs())
	owners := map[jetstream.JetStream]int{atShop: 3, atEdge: 1}
	for js, replicas := range owners {
		trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "JOBS", Retention: jetstream.WorkQueuePolicy, Replicas: replicas}))
		trial.Must(js.CreatePushConsumer(ctx, "JOBS", jetstream.ConsumerConfig{Durable: "W", DeliverSubject: "work", AckWait: time.Hour}))
	}
	office, _ := trial.Connect(t, hub.URLs(), nats.UserInfo("office", "pw"))
	jobs := trial.Must(office.SubscribeSync("work"))
	take := func() (acks []string) {
		for js := range owners {
			trial.Must(js.Publish(ctx, "JOBS", nil))
			acks = append(acks, trial.Must(jobs.NextMsgWithContext(ctx)).Reply)
		}
		return acks
	}
	untilLinked(ctx, t, hub)
	for _, upgraded := range hub.Nodes {
		running := take()
		trial.Upgrade(ctx, t, upgraded)
		untilLinked(ctx, t, hub)
		for _, node := range hub.Nodes {
			worker, _ := trial.Connect(t, node.URL(), nats.UserInfo("office", "pw"))
			for _, ack := range append(running, take()...) {
				if _, err := worker.Request(ack, nil, 20*time.Second); err != nil {
					t.Fatalf("after the upgrade of %s, %s on %s: %v", upgraded.Name, ack, node.Name, err)
				}
			}
			running = nil
		}
	}
	for js := range owners {
		if left := trial.Must(js.Stream(ctx, "JOBS")).CachedInfo().State.Msgs; left != 0 {
			t.Errorf("%d jobs are left", left)
		}
	}
}

// untilLinked waits until the office reaches the edge from every server.
func untilLinked(ctx context.Context, t *testing.T, hub *procs.Cluster) {
	for _, node := range hub.Nodes {
		nc, _ := trial.Connect(t, node.URL(), nats.UserInfo("office", "pw"))
		trial.Eventually(ctx, t, node.Name+" reaches the edge", func(ctx context.Context) error {
			_, err := nc.RequestWithContext(ctx, "$JS.edge.API.INFO", nil)
			return err
		})
		nc.Close()
	}
}
