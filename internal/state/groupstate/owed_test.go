package groupstate

import (
	"testing"

	"weir/internal/state/consumer"
)

// OwedTo returns the owed acknowledgements in limited parts, and never splits the acknowledgements
// of one publish.
func TestOwedToIsBounded(t *testing.T) {
	m := &Machine{owed: owed{}}
	const publishes, each = 10, 300
	for p := range uint64(publishes) {
		for seq := range uint64(each) {
			m.owed.put(Delivery{Group: 7, Consumer: 1, Seq: seq}, consumer.Holder{Group: 1, Term: 1, Number: p})
		}
	}
	for most, want := range map[int]int{1: each, each: each, 1000: 3 * each, 5000: publishes * each} {
		if n := len(m.OwedTo(7, most, 0)); n != want {
			t.Errorf("at most %d: %d acknowledgements, want %d", most, n, want)
		}
	}
}
