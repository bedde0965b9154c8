package leafnodes

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// linkDown is how long the link is down in TestCopiesGoOnAfterLinkWasDown: longer than either
// server takes to notice that.
const linkDown = 6 * time.Second

// copied is a stream of one domain that a mirror and a stream with a source in the other one copy
// from.
type copied struct {
	name      string
	origin    jetstream.JetStream
	copies    jetstream.JetStream
	published int
}

func (c *copied) publish(ctx context.Context, t *testing.T, n int) {
	t.Helper()
	for range n {
		c.published++
		if _, err := c.origin.Publish(ctx, fmt.Sprintf("%s.%d", c.name, c.published), nil); err != nil {
			t.Fatal(err)
		}
	}
}

// check wants every message to be in both copies, once and in order.
func (c *copied) check(ctx context.Context) error {
	for _, name := range []string{"M" + c.name, "F" + c.name} {
		s, err := c.copies.Stream(ctx, name)
		if err != nil {
			return err
		}
		if st := s.CachedInfo().State; st.Msgs != uint64(c.published) || st.LastSeq != uint64(c.published) {
			return fmt.Errorf("%s has %d messages up to %d, not %d", name, st.Msgs, st.LastSeq, c.published)
		}
		m, err := s.GetMsg(ctx, uint64(c.published))
		if err != nil || m.Subject != fmt.Sprintf("%s.%d", c.name, c.published) {
			return fmt.Errorf("the last message of %s is %+v, %w", name, m, err)
		}
	}
	return nil
}

func (c *copied) consumers(ctx context.Context) (int, error) {
	s, err := c.origin.Stream(ctx, c.name)
	if err != nil {
		return 0, err
	}
	return s.CachedInfo().State.Consumers, nil
}

// TestCopiesGoOnAfterLinkWasDown copies a stream of each domain into the other one, while the link
// is down for a time and then goes up and down. The copies have all messages within seconds, and no
// consumers are left behind.
func TestCopiesGoOnAfterLinkWasDown(t *testing.T) {
	eachPairing(t, func(d *domains) {
		ctx := d.ctx
		var all []*copied
		for _, c := range []struct {
			name, domain string
			origin, copy jetstream.JetStream
		}{{"down", "hub", d.client(d.hub, ""), d.client(d.leaf, "")}, {"up", "edge", d.client(d.leaf, ""), d.client(d.hub, "")}} {
			external := &jetstream.ExternalStream{APIPrefix: "$JS." + c.domain + ".API"}
			if _, err := c.origin.CreateStream(ctx, jetstream.StreamConfig{Name: c.name, Subjects: []string{c.name + ".*"}}); err != nil {
				d.t.Fatal(err)
			}
			if _, err := c.copy.CreateStream(ctx, jetstream.StreamConfig{
				Name: "M" + c.name, Mirror: &jetstream.StreamSource{Name: c.name, External: external},
			}); err != nil {
				d.t.Fatal(err)
			}
			if _, err := c.copy.CreateStream(ctx, jetstream.StreamConfig{
				Name: "F" + c.name, Sources: []*jetstream.StreamSource{{Name: c.name, External: external}},
			}); err != nil {
				d.t.Fatal(err)
			}
			all = append(all, &copied{name: c.name, origin: c.origin, copies: c.copy})
		}
		publish := func(n int) {
			for _, c := range all {
				c.publish(ctx, d.t, n)
			}
		}
		since := time.Now()
		settled := func(when string) {
			d.t.Helper()
			for _, c := range all {
				trial.Eventually(ctx, d.t, when+" all messages are copied", c.check)
			}
			d.t.Logf("%s all was copied after %v", when, time.Since(since).Round(time.Millisecond))
		}
		publish(100)
		settled("at first")

		d.link.Block()
		publish(500)
		<-time.After(linkDown)
		publish(500)
		d.link.Mend()
		since = time.Now()
		settled("after the link came back")

		for range 10 {
			d.link.Block()
			publish(20)
			d.link.Mend()
			d.connected()
			publish(20)
		}
		since = time.Now()
		settled("after the link went up and down")
		for _, c := range all {
			trial.Eventually(ctx, d.t, "no more than one consumer for each copy is left", func(ctx context.Context) error {
				n, err := c.consumers(ctx)
				if err == nil && n > 2 { // nats-server does not count these consumers
					err = fmt.Errorf("%s has %d consumers", c.name, n)
				}
				return err
			})
		}
	})
}

// TestWorkQueueOfOtherDomain moves the messages of a work queue to the other domain: they stay at
// the origin while the link is down, and are removed from it once they have arrived.
func TestWorkQueueOfOtherDomain(t *testing.T) {
	eachPairing(t, func(d *domains) {
		ctx, edge, hub := d.ctx, d.client(d.leaf, ""), d.client(d.hub, "")
		if _, err := edge.CreateStream(ctx, jetstream.StreamConfig{Name: "Q", Subjects: []string{"q"}, Retention: jetstream.WorkQueuePolicy}); err != nil {
			d.t.Fatal(err)
		}
		if _, err := hub.CreateStream(ctx, jetstream.StreamConfig{
			Name: "ALL", Sources: []*jetstream.StreamSource{{Name: "Q", External: &jetstream.ExternalStream{APIPrefix: "$JS.edge.API"}}},
		}); err != nil {
			d.t.Fatal(err)
		}
		messages := func(js jetstream.JetStream, stream string, want uint64) func(context.Context) error {
			return func(ctx context.Context) error {
				s, err := js.Stream(ctx, stream)
				if err == nil && s.CachedInfo().State.Msgs != want {
					err = fmt.Errorf("%s has %d messages, not %d", stream, s.CachedInfo().State.Msgs, want)
				}
				return err
			}
		}
		const n = 100
		for round := range uint64(3) {
			d.link.Block()
			for range n {
				if _, err := edge.Publish(ctx, "q", nil); err != nil {
					d.t.Fatal(err)
				}
			}
			if err := messages(edge, "Q", n)(ctx); err != nil {
				d.t.Error(errors.Join(errors.New("the link is down"), err))
			}
			d.link.Mend()
			trial.Eventually(ctx, d.t, "all messages have arrived", messages(hub, "ALL", (round+1)*n))
			trial.Eventually(ctx, d.t, "the queue is empty", messages(edge, "Q", 0))
		}
	})
}
