package clients

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/internal/trial"
)

// TestBufferBehindForeignLeaf counts as the JavaScript client does, behind a server that passes the
// status of a lost pull on without correcting its numbers.
func TestBufferBehindForeignLeaf(t *testing.T) {
	const buffer = 500
	s := newScene(t, foreignLeaf)
	s.prepare("any", "worker")
	s.gather()
	nc, _ := trial.Connect(t, s.urlsFrom(foreignLeaf))
	sub := trial.Must(nc.SubscribeSync(nc.NewInbox()))
	open := 0
	pull := func(expires time.Duration) {
		body := fmt.Appendf(nil, `{"batch":%d,"expires":%d,"idle_heartbeat":%d}`, buffer-open, expires, expires/2)
		s.must(nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.JOBS.any-worker", sub.Subject, body))
		open = buffer
	}
	receive := func() (status string) {
		m := trial.Must(sub.NextMsgWithContext(s.ctx))
		switch status = m.Header.Get("Status"); status {
		case "":
			open--
		case "408":
			open -= trial.Must(strconv.Atoi(m.Header.Get("Nats-Pending-Messages")))
		}
		return status
	}
	s.must(trial.Must(s.js.Stream(s.ctx, "JOBS")).Purge(s.ctx))
	pull(time.Minute)
	receive()
	s.Nodes[0].Kill()
	for receive() != "408" {
	}
	pull(time.Second)
	for receive() != "408" {
	}
	if open != 0 {
		t.Errorf("the consumer had a pull for %d messages, and the client room for %d", buffer-open, buffer)
	}
}

// stallingScene has a consumer that serves a pull in part, and keeps it open.
func stallingScene(t *testing.T) *scene {
	s := newScene(t, foreignLeaf)
	s.prepare("any", "fetcher")
	config := trial.Must(s.js.Consumer(s.ctx, "JOBS", "any-fetcher")).CachedInfo().Config
	config.MaxAckPending, config.AckWait = 1, time.Hour
	trial.Must(s.js.UpdateConsumer(s.ctx, "JOBS", config))
	for range 2 {
		trial.Must(s.js.Publish(s.ctx, "jobs", nil))
	}
	return s
}

// The ordinary fetch of C and of Go's older API sets no_wait, and fails at a 409. The hub does not
// know the library of a client behind nats-server.
func TestFetchBehindForeignLeaf(t *testing.T) {
	s := stallingScene(t)
	s.gather()
	nc, _ := trial.Connect(t, s.urlsFrom(foreignLeaf))
	sub := trial.Must(nc.SubscribeSync(nc.NewInbox()))
	const pull = `{"batch":10,"no_wait":true,"expires":60000000000}`
	s.must(nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT.JOBS.any-fetcher", sub.Subject, []byte(pull)))
	trial.Must(sub.NextMsgWithContext(s.ctx))
	s.Nodes[0].Kill()
	if m := trial.Must(sub.NextMsgWithContext(s.ctx)); m.Header.Get("Status") != "408" {
		t.Errorf("the lost pull ends with %v", m.Header)
	}
}

// The rest of a partly served pull moves without its expiry, so its loss ends it with 409. A fetch
// that has messages must return them all the same.
func TestMovedFetchBehindForeignLeaf(t *testing.T) {
	s := stallingScene(t)
	s.gatherOn("n3")
	nc, _ := trial.Connect(t, s.urlsFrom(foreignLeaf))
	sub := trial.Must(trial.Must(nc.JetStream()).PullSubscribe("", "any-fetcher", nats.Bind("JOBS", "any-fetcher")))
	fetched := make(chan string, 1)
	go func() {
		messages, err := sub.Fetch(10, nats.Context(s.ctx))
		fetched <- fmt.Sprint(len(messages), err, s.ctx.Err())
	}()
	isPartlyServed := func(ctx context.Context) error {
		c, err := s.js.Consumer(ctx, "JOBS", "any-fetcher")
		if err == nil && (c.CachedInfo().NumAckPending != 1 || c.CachedInfo().NumWaiting != 1) {
			return fmt.Errorf("the consumer is %+v", c.CachedInfo())
		}
		return err
	}
	trial.Eventually(s.ctx, t, "the pull waits", isPartlyServed)
	s.gather()
	trial.Eventually(s.ctx, t, "the pull has moved", isPartlyServed)
	s.Nodes[0].Kill()
	if got, want := <-fetched, "1 <nil> <nil>"; got != want {
		t.Errorf("the messages, the error and the timeout are %s, want %s", got, want)
	}
}
