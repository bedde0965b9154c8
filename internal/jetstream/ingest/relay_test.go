package ingest

import (
	"reflect"
	"testing"
	"testing/synctest"

	"weir/internal/base"
	"weir/internal/jetstream/leaderchange"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// TestForwardFrames encodes and decodes the batches that a former leader forwards.
func TestForwardFrames(t *testing.T) {
	for _, b := range []*batch{
		{kind: groupstate.KindPublish, cmd: []byte("messages"), replies: []string{"a", "", "b"}},
		{kind: groupstate.KindBatch, cmd: []byte("messages"), replies: []string{"a"}, id: "batch", count: 3},
		{kind: groupstate.KindFastPublish, cmd: []byte("messages"), replies: []string{"a", ""}, parts: []fastPart{
			{FastPart: stream.FastPart{ID: "f", Seq: 7, Op: stream.FastCommit, GapOK: true}, maxFlow: 9}, {},
		}},
		{staged: true, cmd: []byte("messages"), id: "batch", count: 2},
	} {
		d := base.Decoder{Rest: b.encode(5, 6)}
		id, term, what := d.Uvarint(), d.Uvarint(), d.Byte()
		got := decodeForwarded(what, &d)
		b.size = len(b.cmd)
		if id != 5 || term != 6 || !reflect.DeepEqual(got, b) {
			t.Errorf("%+v came as %+v of group %d", b, got, id)
		}
	}
}

// TestBarrierOfALostNode requests a barrier from a node whose link was reported lost, although one
// of its connections still accepts frames. Neither a barrier nor another report of the loss will
// arrive, so the node's messages must not be held.
func TestBarrierOfALostNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newBench(t, nil)
		b.node.Send = func(base.NodeID, byte, []byte) error { return nil }
		b.node.Linked = func(node base.NodeID) bool { return node == b.node.Self }
		b.order.Begin(leaderchange.Leadership{Term: 2, Nodes: []base.NodeID{2}})
		b.ask(2, 0, []base.NodeID{2})
		if b.order.Hold(2, message(1), 1<<20) {
			t.Error("what the node's clients publish waits for ever")
		}
	})
}
