package main

import (
	"strings"
	"testing"
)

func TestCheckHelpsWithCommonMistakes(t *testing.T) {
	for _, c := range []struct {
		setting, want string
		status        int
	}{
		{`max_age: 1y`, `write "365d"`, 1},
		{`max_age: "2w"`, `write "14d"`, 1},
		{`max_age: -1`, "write 0", 1},
		{`max_bytes: 1.5GB`, "write 1536MB", 1},
		{`retention: work`, "write workqueue", 1},
		{`compression: true`, "write s2", 1},
		{`dupe_window: "1m"`, "did you mean duplicate_window?", 1},
		{`subjects: "a.b,a.c"`, "one subject with a comma", 0},
		{`consumers { c { "ack_wait": 30 } }`, "30 nanoseconds", 0},
		{`consumers { c { metadata { weir.dead_letter: DAED } } }`, "no stream takes its dead letters on DAED", 0},
		{`consumers { c { metadata { weir.dead_letter: S } } }`, "its own dead letters", 0},
		{`consumers { c { "ack_wait": 30000000000, metadata { weir.dead_letter: DEAD } } }`, "", 0},
	} {
		h := newHarness()
		status := h.env.run([]string{"-t", "-c", writeConf(t, "jetstream { store_dir: data, streams { DEAD {}, S { "+c.setting+" } } }")})
		out := h.stderr.String()
		if status != c.status || !strings.Contains(out, c.want) || strings.Contains(out, "warning") != (status == 0 && c.want != "") {
			t.Errorf("%s: status %d, %s", c.setting, status, out)
		}
	}
}
