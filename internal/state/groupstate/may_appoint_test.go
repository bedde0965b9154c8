package groupstate

import "testing"

func TestMayAppoint(t *testing.T) {
	const here, other = 1, 2
	for _, test := range []struct {
		cmd  Command
		want bool
	}{
		{&Deltas{}, false},
		{&Raise{}, false},
		{Runners{{Consumer: here, Epoch: here, Runner: other}}, false},
		{Runners{{Runner: other}, {Runner: here}}, true},
		{&ConsumerCreate{}, true},
		{&ConsumerReset{}, true},
	} {
		if got := MayAppoint(Append(nil, Origin{Proposer: here}, test.cmd), here); got != test.want {
			t.Errorf("%T %[1]v: %t", test.cmd, got)
		}
	}
}
