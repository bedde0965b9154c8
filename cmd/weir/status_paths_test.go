package main

import (
	"strings"
	"testing"

	"weir/internal/host/virtual/virtualtest"
)

// The console reads /statusz?acc= for the login of an account.
func TestStatusOfAnAccountLacksThePathAndTextOfTheFile(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startConfigured(t, t.TempDir(), "", "S {}")
		s.MustChange(s.withStreams("", "S { max_msgs: 1 }"))
		s.Change(s.withStreams("", "S { mistyped: 1 }"))
		s.statusHas("mistyped", "Stream S differs")
		out := expectOutput(t, 0, page(s.Server, "/statusz?acc=APP"), 0, "weir apply -c FILE", "could not reload")
		if strings.Contains(out, "mistyped") {
			t.Error(out)
		}
	})
}
