package jetstream

import (
	"testing"

	"weir/internal/state/meta"
)

func TestIsSupersededAfterASurvey(t *testing.T) {
	a := &meta.Assignment{Seed: &meta.Seed{Remains: meta.Remains{Replica: 2, Term: 3, Index: 50}, Fresh: 10}}
	for _, c := range []struct {
		name string
		end  meta.Remains
		want bool
	}{
		{"behind the survivor", meta.Remains{Replica: 1, Term: 2, Index: 40}, false},
		{"equal to the survivor", meta.Remains{Replica: 1, Term: 3, Index: 50}, false},
		{"longer log", meta.Remains{Replica: 1, Term: 3, Index: 51}, true},
		{"longer log and later term", meta.Remains{Replica: 1, Term: 4, Index: 60}, true},
		{"shorter log and later term", meta.Remains{Replica: 1, Term: 4, Index: 45}, true},
		{"the survivor, moved away since", meta.Remains{Replica: 2, Term: 4, Index: 60}, false},
		{"joined after the survey", meta.Remains{Replica: 10, Term: 4, Index: 60}, false},
	} {
		if got := isSuperseded(a, c.end); got != c.want {
			t.Errorf("%s: %t", c.name, got)
		}
	}
}
