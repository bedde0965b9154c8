package mqtt

import "testing"

// TestTurnsThatEndAtOnce queues many turns that end as soon as they begin, as they do while
// JetStream does not answer. The turns must run one after another and not nested, which would
// overflow the stack.
func TestTurnsThatEndAtOnce(t *testing.T) {
	turns, depth, over := turns{most: 1}, 0, 0
	turns.take(func() {})
	for range 1000 {
		turns.take(func() {
			depth++
			if depth > 1 {
				t.Fatal("one begins inside of another")
			}
			turns.done()
			depth--
			over++
		})
	}
	turns.done()
	if over != 1000 {
		t.Errorf("%d of 1000 had their turn", over)
	}
}
