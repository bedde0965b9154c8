package ingest_test

import (
	"testing"

	"weir/internal/router"
)

// TestFastBatchIsAnsweredInOrder runs a worker while the start of a batch is being answered. If the
// worker proposed the first message, the ack of that message could overtake the answer.
func TestFastBatchIsAnsweredInOrder(t *testing.T) {
	w := newWorld(t, 1, 1)
	n, answers := w.leader, 0
	_, err := n.rt.Subscribe(w.acc, "fast.>", "", func(_ *router.Sub, _ router.Source, m *router.Msg) {
		answers++
		n.in.ProposeGathered()
		if len(n.pending) > 0 {
			t.Errorf("the first message was proposed before %s was sent", m.Payload)
		}
	}, router.SubOptions{})
	if err != nil {
		t.Fatal(err)
	}
	n.rt.Publish(w.acc, router.Requesting, &router.Msg{Subject: []byte("S.x"), Reply: []byte("fast.id.10.ok.1.0.$FI")})
	n.in.ProposeGathered()
	if answers != 1 || !n.due || len(n.pending) != 1 {
		t.Errorf("%d answers, %d commands, a worker was asked: %t", answers, len(n.pending), n.due)
	}
}
