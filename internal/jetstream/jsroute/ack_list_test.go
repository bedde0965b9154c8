package jsroute

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/jetstream/jsroute/routetest"
	"weir/internal/router"
)

// withAckingClient runs a test in a world whose consumer runs on node 2.
func withAckingClient(t *testing.T, test func(w *world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		if err := w.Intercept(w.acc); err != nil {
			t.Fatal(err)
		}
		w.runsOn(2)
		test(w)
	})
}

// read publishes messages without payloads, as if they arrived in a single read from a client.
func (w *world) read(subjects ...string) {
	var batch router.Batch
	for _, subj := range subjects {
		w.cfg.Router.Publish(w.acc, router.FromClient(nil, false, &batch), &router.Msg{Subject: []byte(subj)})
	}
	batch.Flush()
}

// acksOf returns the subjects of n acks.
func acksOf(consumer string, n int) (subjects []string) {
	for i := range n {
		subjects = append(subjects, fmt.Sprintf("$JS.ACK.S.%s.%d.%d.%d.%d.0", consumer, 1+i%2, 5000-i, i+1, 1790000000000000000-int64(i)))
	}
	return subjects
}

// unpacked returns the subjects in the frames that w has sent. A node that does not run the
// consumer sends each ack of a list back as a request.
func (w *world) unpacked() []string {
	other := newWorld(w.t)
	other.runsOn(3)
	for _, f := range w.cluster.Sent() {
		other.HandleFrame(2, f.Kind, f.Body)
	}
	return other.forwarded()
}

// The acks of one read travel in one frame for each consumer, and no request overtakes them.
func TestAcksTravelTogether(t *testing.T) {
	withAckingClient(t, func(w *world) {
		odd := []string{pullSubject, "$JS.ACK.S.C.1.2.3.4.5.6"}
		sent := slices.Concat(acksOf("C", 100), acksOf("D", 100), odd[:1], acksOf("C", 3), odd[1:])
		w.read(sent...)
		if frames := len(w.cluster.Sent()); frames != 5 {
			t.Errorf("%d frames", frames)
		}
		if got := w.unpacked(); !slices.Equal(got, sent) {
			t.Errorf("the runner's node gets %q", got)
		}
	})
}

// compat(0.10.0): that release reads only lists without the sender.
func TestAckListForTheLastRelease(t *testing.T) {
	withAckingClient(t, func(w *world) {
		w.cluster.Set(func(p *routetest.Places) { p.AreOlder = true })
		w.read(acksOf("C", 3)...)
		version := w.cluster.Sent()[0].Body[0]
		if got := w.unpacked(); version != anonymousListVersion || !slices.Equal(got, acksOf("C", 3)) {
			t.Errorf("a frame of version %d has %q", version, got)
		}
	})
}

// When the runner's node is lost, the next runner gets the acks of all lists again.
func TestAckListsAreRepeated(t *testing.T) {
	withAckingClient(t, func(w *world) {
		sent := acksOf("C", 2000) // more than fit into one frame
		w.read(sent...)
		before := len(w.cluster.Sent())
		w.runsOn(3)
		w.RequestsLost(2)
		var again []string
		for _, f := range w.cluster.Sent()[before:] {
			if r, err := decodeRequest(f.Body); err == nil && f.To == 3 {
				again = append(again, r.Subject)
			}
		}
		if before < 2 || !slices.Equal(again, sent) {
			t.Errorf("%d of the acks in %d frames are repeated", len(again), before)
		}
	})
}

func TestAckListWaitsForLink(t *testing.T) {
	withAckingClient(t, func(w *world) {
		w.cluster.Set(func(p *routetest.Places) { p.NoLink = true })
		w.read(acksOf("C", 3)...)
		w.cluster.Set(func(p *routetest.Places) { p.NoLink = false })
		time.Sleep(retryPause)
		synctest.Wait()
		if got := w.forwarded(); !slices.Equal(got, acksOf("C", 3)) {
			t.Errorf("the node gets %q", got)
		}
	})
}

// A frame that is cut short yields only acks that were sent.
func TestCutAckList(t *testing.T) {
	withAckingClient(t, func(w *world) {
		sent := acksOf("C", 3)
		w.read(sent...)
		frame := w.cluster.Sent()[0].Body
		for n := range frame {
			other := newWorld(w.t)
			other.runsOn(3)
			other.HandleFrame(2, frameRequest, frame[:n])
			if got := other.forwarded(); len(got) == len(sent) || !slices.Equal(got, sent[:len(got)]) {
				t.Errorf("%d bytes yield %q", n, got)
			}
		}
	})
}
