package server_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// TestAcksFromAnotherJetStream delivers over a gateway to a server that keeps its own streams. Its
// client acknowledges at once, and when reply subjects are no longer marked. The acks for that
// server's own consumer do not count here, although a client listens to them.
func TestAcksFromAnotherJetStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := planJetStreamClusters(t, "", 3, 1)
		alone := c.first["CB"]
		c.Configs[alone] = regexp.MustCompile(`(?m)^\s*cluster .*$`).ReplaceAllString(c.Configs[alone], "")
		c.StartAll()
		here, _ := c.Connect(0)
		there, _ := c.Connect(alone)
		pushed := servertest.Subscribe(t, there, "pushed", "")
		mustAPI(t, here, "STREAM.CREATE.JOBS", `{"name":"JOBS","retention":"workqueue","num_replicas":3}`)
		mustAPI(t, here, "CONSUMER.CREATE.JOBS.W", `{"stream_name":"JOBS","config":{"durable_name":"W","ack_policy":"explicit","deliver_subject":"pushed"}}`)
		for _, work := range []time.Duration{0, 10 * time.Second, 0} {
			request(t, here, "JOBS", "")
			job, err := pushed.NextMsg(basetest.Patience)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(work)
			request(t, there, job.Reply, "+ACK")
			untilMessages(t, here, "JOBS", 0)
		}

		servertest.Subscribe(t, here, "$JS.ACK.>", "")
		var job *nats.Msg
		for i, nc := range []*nats.Conn{here, there} {
			mustAPI(t, nc, "STREAM.CREATE.TWIN", fmt.Sprintf(`{"name":"TWIN","num_replicas":1,"subjects":["twin%d"]}`, i))
			mustAPI(t, nc, "CONSUMER.CREATE.TWIN.W", `{"stream_name":"TWIN","config":{"durable_name":"W","ack_policy":"explicit"}}`)
			request(t, nc, fmt.Sprint("twin", i), "")
			job = request(t, nc, "$JS.API.CONSUMER.MSG.NEXT.TWIN.W", "1")
		}
		request(t, there, job.Reply, "+ACK")
		time.Sleep(time.Second)
		if info := mustAPI(t, here, "CONSUMER.INFO.TWIN.W", ""); !strings.Contains(string(info), `"num_ack_pending":1,`) {
			t.Errorf("the ack for the other JetStream has counted here: %s", info)
		}
	})
}
