package trial

import (
	"slices"
	"testing"
)

func TestWanted(t *testing.T) {
	got := []string{"a", "b"}
	for name, c := range map[string]struct {
		runs [][]string // of nats-server; each must be asked for
		want []string
	}{
		"equal":                  {[][]string{{"a", "b"}}, got},
		"equal in another run":   {[][]string{{"a", "x"}, {"y", "b"}}, got},
		"never equal":            {[][]string{{"a", "x"}, {"a", "y"}, {"a", "z"}}, []string{"a", "x"}},
		"equal at another step":  {[][]string{{"a", "x"}, {"b"}, {"b", "a"}}, []string{"a", "x"}},
		"more steps than Weir's": {[][]string{{"a", "b", "c"}}, []string{"a", "b", "c"}},
	} {
		run := 0
		want := Wanted(t, got, c.runs[0], func() []string { run++; return c.runs[run] })
		if !slices.Equal(want, c.want) || run != len(c.runs)-1 {
			t.Errorf("%s: %q after %d runs, want %q after %d", name, want, run+1, c.want, len(c.runs))
		}
	}
}
