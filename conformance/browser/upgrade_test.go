package browser

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// TestHalfUpgradedCluster uses the console of the only new server, while servers of the last
// release lead the streams.
func TestHalfUpgradedCluster(t *testing.T) {
	needBrowser(t)
	release := trial.BuildRelease(t, trial.LastRelease)
	ctx, cancel := context.WithTimeout(t.Context(), 2*waitLimit)
	defer cancel()
	c := procs.Run(ctx, t, procs.Spec{Bin: release, Nodes: 3, Extra: changeable})
	trial.Upgrade(ctx, t, c.Nodes[0])
	nc, js := connect(t, c.Nodes[1], "app")
	for _, config := range []jetstream.StreamConfig{
		{Name: "QUEUE_mail", Subjects: []string{"queue.mail.jobs.>"}, Retention: jetstream.WorkQueuePolicy, Replicas: 3},
		{Name: "DEAD_mail", Subjects: []string{"queue.mail.dead"}, Replicas: 3},
	} {
		stream := trial.Must(js.CreateStream(ctx, config))
		trial.Eventually(ctx, t, "let an old server lead", func(ctx context.Context) error {
			info, err := stream.Info(ctx)
			if err != nil || (info.Cluster.Leader != "" && info.Cluster.Leader != c.Nodes[0].Name) {
				return err
			}
			_, err = nc.Request("$JS.API.STREAM.LEADER.STEPDOWN."+config.Name, nil, 3*time.Second)
			return errors.Join(err, errors.New("no old server leads"))
		})
	}
	workers := makeConsumer(t, js, "QUEUE_mail", jetstream.ConsumerConfig{Durable: "workers", Metadata: map[string]string{"weir.dead_letter": "queue.mail.dead"}})
	for _, reason := range []string{"timeout", "timeout", "declined"} {
		trial.Must(js.Publish(ctx, "queue.mail.jobs.default.send", []byte("1")))
		take(t, workers, 1, func(m jetstream.Msg) error { return m.TermWithReason(reason) })
	}
	trial.Eventually(ctx, t, "store the letters", func(ctx context.Context) error {
		_, err := trial.Must(js.Stream(ctx, "DEAD_mail")).GetMsg(ctx, 3)
		return err
	})
	p := open(t, c.Nodes[0], 1280)
	p.login("app")
	p.do("allow changes", click(".top .changes"))
	p.visit("#/letters/APP/QUEUE_mail/workers", "mail")
	p.wait(".selection", "Select all 3")
	p.do("choose the commonest reason", click(".reasons button:nth-child(2)"))
	p.wait(".selection", "Select all 2")
	p.press("Send all back")
	p.confirm("This sends back 2 dead letters", "")
	p.wait(".outcome", "Sent back 2 dead letters.")
	p.visit("#/letters", "Dead letters")
	p.visit("#/letters/APP/QUEUE_mail/workers", "mail")
	p.wait(".selection", "Select all 1")
	p.do("select it", click(".selection input"))
	p.wait(".selection", "1 of 1 selected")
	p.press("Discard")
	p.confirm("This deletes 1 dead letter", "")
	p.wait(".outcome", "Discarded 1 dead letter.")

	p.visit("#/queues/APP/QUEUE_mail/workers", "mail")
	for _, button := range []string{"Pause", "Resume"} {
		p.press(button)
		p.submit()
		p.until("wait for the end of the dialog", `!document.querySelector("dialog")`)
		if paused := trial.Must(workers.Info(t.Context())).Paused; paused != (button == "Pause") {
			t.Errorf("after %s, paused is %v", button, paused)
		}
	}

	p.visit("#/streams/APP/QUEUE_mail", "QUEUE_mail")
	p.press("Purge")
	p.fill(map[string]string{"filter": "queue.>"})
	p.wait(".loss", "It is not known how much this affects.")
	p.wait(".loss", "runs an older release")
}
