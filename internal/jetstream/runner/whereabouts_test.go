package runner

import (
	"reflect"
	"testing"
)

func TestLoadsAreByClient(t *testing.T) {
	var s pendingSet
	a, b := Client{Node: 1, ID: 7}, Client{Node: 2, ID: 7}
	for seq, client := range []Client{{}, a, b, a, b, a} {
		if seq > 0 {
			s.replace(uint64(seq), &pendingMsg{}, &pendingMsg{state: inFlight, deliveries: 1, sent: int64(10 * seq), to: &recipient{client: client}})
		}
	}
	p, _ := s.get(1)
	s.replace(1, &p, &pendingMsg{})
	want := []Load{{b, 2, 2, 20}, {a, 2, 3, 30}}
	if got := s.loads(true); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
