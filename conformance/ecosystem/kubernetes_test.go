package ecosystem

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

// TestScalerFindsLag sends the requests of KEDA's scaler for JetStream, which looks for the server
// that runs a consumer and reads the lag there. It has to find the lag through every server, also
// while another one is down. An error makes KEDA wait, but a wrong lag starts or ends pods.
func TestScalerFindsLag(t *testing.T) {
	ctx := trial.Context(t)
	cluster := procs.Run(ctx, t, procs.Spec{Bin: trial.Weir})
	js := connect(t, cluster)
	for _, replicas := range []int{1, 3} {
		stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "R" + strconv.Itoa(replicas), Replicas: replicas})
		if err != nil {
			t.Fatal(err)
		}
		for i := range 6 { // every second consumer has one replica, wherever the stream's leader is
			if _, err := stream.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: strconv.Itoa(i), Replicas: i % 2}); err != nil {
				t.Fatal(err)
			}
		}
		for range 9 {
			if _, err := js.Publish(ctx, "R"+strconv.Itoa(replicas), nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	// /jsz shows a server's own replica. If the leader is killed before that has learned of the
	// last commit, it lacks the last message until the election.
	for _, node := range cluster.Nodes {
		trial.Eventually(ctx, t, node.Name+" has all messages", func(ctx context.Context) error {
			r, err := workload.ReplicaOn(ctx, node, "R3")
			if err == nil && r.State.Msgs != 9 {
				err = fmt.Errorf("it has %d", r.State.Msgs)
			}
			return err
		})
	}
	found := func(stream string) {
		t.Helper()
		for _, node := range cluster.Nodes {
			for i := 0; i < 6 && node.Running(); i++ {
				consumer := strconv.Itoa(i)
				err := procs.Until(ctx, fmt.Sprintf("%s finds consumer %s of %s", node.Name, consumer, stream), func() error {
					lag, err := scalerLag(ctx, cluster, node, stream, consumer)
					if err == nil && lag != 9 {
						t.Errorf("through %s, the lag of consumer %s of %s is %d", node.Name, consumer, stream, lag)
					}
					return err
				})
				if err != nil {
					t.Fatal(err)
				}
			}
		}
	}
	found("R1")
	for _, node := range cluster.Nodes {
		node.Kill()
		found("R3")
		if err := node.Start(); err != nil {
			t.Fatal(err)
		}
		found("R3")
		if err := cluster.Ready(ctx); err != nil {
			t.Fatal(err)
		}
	}
	found("R1")
}

// scalerLag asks first for the addresses of all servers, and then reads /jsz of each until it finds
// the server that runs the consumer.
func scalerLag(ctx context.Context, cluster *procs.Cluster, first *procs.Node, stream, consumer string) (int, error) {
	var known struct {
		URLs []string `json:"connect_urls"`
	}
	if err := first.Get(ctx, "/varz", &known); err != nil {
		return 0, err
	}
	for _, url := range known.URLs {
		node, err := listeningAt(cluster, url)
		if err != nil {
			return 0, err
		}
		var server struct {
			Name string `json:"server_name"`
		}
		var js struct {
			Accounts []struct {
				Streams []struct {
					Name      string
					Consumers []jetstream.ConsumerInfo `json:"consumer_detail"`
				} `json:"stream_detail"`
			} `json:"account_details"`
		}
		if err := errors.Join(node.Get(ctx, "/varz", &server), node.Get(ctx, "/jsz?acc=%24G&config=true&consumers=true", &js)); err != nil {
			return 0, err
		}
		for _, a := range js.Accounts {
			for _, s := range a.Streams {
				for _, c := range s.Consumers {
					if s.Name == stream && c.Name == consumer && c.Cluster.Leader == server.Name {
						return int(c.NumPending) + c.NumAckPending, nil
					}
				}
			}
		}
	}
	return 0, errors.New("no server runs it")
}

func listeningAt(cluster *procs.Cluster, address string) (*procs.Node, error) {
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return nil, err
	}
	for _, node := range cluster.Nodes {
		if strconv.Itoa(node.Client) == port {
			return node, nil
		}
	}
	return nil, fmt.Errorf("no server listens at %s", address)
}

// TestConfigurationsStayEqual reads configurations as NACK does every minute. NACK sends an update
// for any difference, so they must stay equal to the first reading while servers are killed.
func TestConfigurationsStayEqual(t *testing.T) {
	ctx := trial.Context(t)
	cluster := procs.Run(ctx, t, procs.Spec{Bin: trial.Weir})
	js := connect(t, cluster)
	stream := jetstream.StreamConfig{
		Name: "S", Subjects: []string{"s.>"}, Replicas: 3, MaxAge: time.Hour, Compression: jetstream.S2Compression, AllowMsgTTL: true,
		SubjectDeleteMarkerTTL: time.Minute, AllowRollup: true, FirstSeq: 7, Metadata: map[string]string{"team": "a"},
		RePublish: &jetstream.RePublish{Source: "s.>", Destination: "copy.>"}, Placement: &jetstream.Placement{Cluster: cluster.Name},
		ConsumerLimits: jetstream.StreamConsumerLimits{MaxAckPending: 500, InactiveThreshold: time.Hour},
	}
	pull := jetstream.ConsumerConfig{
		Durable: "pull", FilterSubjects: []string{"s.a", "s.b.*"}, BackOff: []time.Duration{time.Second, time.Minute}, MaxDeliver: 5,
		SampleFrequency: "50", InactiveThreshold: time.Minute, Metadata: map[string]string{"team": "a"},
	}
	pinned := jetstream.ConsumerConfig{Durable: "pinned", PriorityPolicy: jetstream.PriorityPolicyPinned, PriorityGroups: []string{"g"}, PinnedTTL: time.Minute}
	if _, err := js.CreateStream(ctx, stream); err != nil {
		t.Fatal(err)
	}
	for _, c := range []jetstream.ConsumerConfig{pull, pinned} {
		if _, err := js.CreateConsumer(ctx, "S", c); err != nil {
			t.Fatal(err)
		}
	}
	subjects := []string{"STREAM.INFO.S", "CONSUMER.INFO.S.pull", "CONSUMER.INFO.S.pinned"}
	read := func(subject string) (config string) {
		t.Helper()
		err := procs.Until(ctx, subject+" answers", func() error {
			// A request to a killed server is lost.
			answer, err := js.Conn().Request("$JS.API."+subject, nil, time.Second)
			if err != nil {
				return err
			}
			var info struct{ Config json.RawMessage }
			if err := json.Unmarshal(answer.Data, &info); err != nil {
				return err
			}
			if config = string(info.Config); config == "" {
				return errors.New(string(answer.Data))
			}
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
		return config
	}
	first := map[string]string{}
	for _, subject := range subjects {
		first[subject] = read(subject)
	}
	for _, node := range cluster.Nodes {
		node.Kill()
		for _, subject := range subjects {
			if now := read(subject); now != first[subject] {
				t.Errorf("without %s, %s has\n%s\nand had\n%s", node.Name, subject, now, first[subject])
			}
		}
		if err := errors.Join(node.Start(), cluster.Ready(ctx)); err != nil {
			t.Fatal(err)
		}
	}
}

func connect(t *testing.T, cluster *procs.Cluster) jetstream.JetStream {
	t.Helper()
	nc, err := nats.Connect(cluster.URLs(), nats.MaxReconnects(-1), nats.ReconnectWait(10*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	js, err := jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	return js
}
