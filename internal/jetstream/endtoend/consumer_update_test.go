package endtoend

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// An updated inactive threshold is counted from the update, even if the consumer has already been
// idle for longer.
func TestInactiveThresholdBeginsWithTheUpdate(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("IDLE", 3)
		const threshold = time.Second
		for i, before := range []time.Duration{0, time.Hour} {
			name := fmt.Sprint("c", i)
			config := func(d time.Duration) string { return durable(name, fmt.Sprintf(`"inactive_threshold":%d`, d)) }
			r.Consumer("IDLE", name, config(before))
			deleted, created := r.Listen(r.App, "CONSUMER.DELETED.IDLE."+name), time.Now()
			r.Until("the consumer has been idle", func() bool { return time.Since(created) > threshold })
			updated := time.Now()
			r.Consumer("IDLE", name, config(threshold))
			r.Next(deleted)
			if lived := time.Since(updated); lived < threshold {
				t.Errorf("with a threshold of %v before, it is deleted %v after the update", before, lived)
			}
		}
	})
}

// Waiting dead letters survive an update that removes the dead letter option.
func TestLettersOutliveTheirOption(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		d := newDeadLetters(t, "LABEL", 3, func(c *api.StreamConfig) { c.MaxMsgSize = 1 }) // too small for letters
		for _, data := range []string{"evicted", "stays"} {
			d.send(data)
			d.mustDo(d.next().Term())
		}
		d.Until("the letters wait", func() bool { return d.status().DeadLetters.Waiting == 2 })
		_, err := d.js.UpdateConsumer(d.ctx, d.queue, jetstream.ConsumerConfig{
			Durable: "workers", AckPolicy: jetstream.AckExplicitPolicy, AckWait: basetest.Patience, MaxDeliver: 2, Metadata: map[string]string{"weir.dead_letter": ""},
		})
		d.mustDo(err)

		// Messages that are given up from now on have no letters, and the consumer may move.
		d.send("later")
		_, err = d.App.Request(d.next().Reply(), []byte("+TERM"), basetest.Patience)
		d.mustDo(err)
		d.Update(d.queue, func(c *api.StreamConfig) { c.MaxMsgs = 1 })
		d.Must(d.App, "CONSUMER.LEADER.STEPDOWN.LABEL.workers", nil)
		if letters := d.status().DeadLetters; letters == nil || letters.Waiting != 2 {
			t.Fatalf("letters that wait: %+v", letters)
		}
		d.Update(d.dead, func(c *api.StreamConfig) { c.MaxMsgSize = -1 })
		d.Until("nothing is pending", func() bool { return d.status().NumAckPending == 0 })
		if last := d.letters(2); last.Header.Get("Weir-Dead-Reason") != "terminated" || d.status().DeadLetters != nil {
			t.Errorf("the last letter is %+v, and the consumer has %+v", last, d.status().DeadLetters)
		}
	})
}

func TestOrderCannotBeRemoved(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("KEYS", 1)
		r.Consumer("KEYS", "c", durable("c", `"metadata":{"weir.order_by":"subject:2"}`))
		body := servertest.ConsumerBody("KEYS", "update", "c", durable("c", `"metadata":{"weir.order_by":""}`))
		text := r.Refused(r.App, "CONSUMER.CREATE.KEYS.c", body, 10012).Error.Description
		if !strings.Contains(text, "weir.order_by cannot be updated") {
			t.Errorf("the refusal is %q", text)
		}
	})
}
