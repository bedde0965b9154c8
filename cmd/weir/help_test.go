package main

import (
	"flag"
	"os"
	"strings"
	"testing"
)

var updateManual = flag.Bool("update", false, "write the flags into docs/reference/flags.md")

// The manual lists the same flags of a server and of a login as the program's help. Run this test
// with -update after a change.
func TestManualHasFlags(t *testing.T) {
	const page = "../../docs/reference/flags.md"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	want, _, _ := strings.Cut(string(text), "## weir\n")
	want += "## weir\n\n```\n" + usage() + "```\n\n"
	want += "## weir help login\n\n```\n" + loginHelp(t) + "```\n"
	if *updateManual {
		err = os.WriteFile(page, []byte(want), 0o644)
	} else if string(text) != want {
		t.Errorf("%s differs from weir help: run go test ./cmd/weir -run TestManualHasFlags -update", page)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func loginHelp(t *testing.T) string {
	h := newHarness()
	if status := h.env.run([]string{"help", "login"}); status != 0 {
		t.Fatalf("weir help login: status %d", status)
	}
	return h.stdout.String()
}

func TestHelpAndSuggestions(t *testing.T) {
	for _, c := range []struct {
		args   string
		status int
		want   string
	}{
		{"health -h", 0, healthUsage},
		{"help status", 0, statusUsage},
		{"help backups restore", 0, restoreUsage},
		{"help scrubs", 1, `did you mean "weir scrub"?`},
		{"backup", 1, `did you mean "weir backups"?`},
		{"backups lsit", 1, `did you mean "weir backups list"?`},
		{"reload", 1, `did you mean "weir --signal reload"?`},
		{"stop", 1, `did you mean "weir --signal term"?`},
		{"help jobs list", 0, jobsUsage},
		{"jobs ls", 1, `did you mean "weir jobs list"?`},
		{"letters sendback DEAD", 1, `did you mean "weir letters send-back"?`},
		{"--log-format json", 1, "did you mean --log_format?"},
		{"apply --dryrun", 1, "did you mean --dry-run?"},
		{"stream ls", 1, `did you mean "nats stream ls"?`},
		{"weir.conf", 1, `did you mean "weir -c weir.conf"?`},
		{"frobnicate", 1, `unknown command "frobnicate"; see weir help`},
	} {
		h := newHarness()
		status := h.env.run(strings.Fields(c.args))
		if out := h.stdout.String() + h.stderr.String(); status != c.status || !strings.Contains(out, c.want) {
			t.Errorf("%s: status %d, %s", c.args, status, out)
		}
	}
}
