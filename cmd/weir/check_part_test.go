package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
)

// manualQueue returns the queue.conf of the manual.
func manualQueue(t *testing.T) string {
	page, err := os.ReadFile("../../docs/operators-queue.md")
	if err != nil {
		t.Fatal(err)
	}
	return regexp.MustCompile("REPLICAS: 3[^`]*").FindString(string(page))
}

func TestCheckOfTheManualsQueue(t *testing.T) {
	const valid = "valid for weir apply"
	for name, c := range map[string]struct {
		changes []string
		status  int
		says    string
	}{
		"as it is":         {nil, 0, valid},
		"with a limit":     {[]string{"jetstream {", "jetstream { max_streams: 9"}, 0, valid},
		"a typing error":   {[]string{"jetstream {", "jetstream { max_streams: 9", "max_deliver", "max_delivre"}, 1, "did you mean max_deliver"},
		"a wrong option":   {[]string{"1s,30s", "soon"}, 1, "weir.retry_after"},
		"a server's file":  {[]string{"jetstream {", "port: 4222, jetstream {"}, 1, "replicas > 1"},
		"an age":           {[]string{"max_bytes: 1GB", `max_age: "7d"`}, 0, "max_age also deletes schedules"},
		"discard old":      {[]string{"1GB, discard: new", "1GB"}, 0, "Add discard: new"},
		"deny_purge":       {[]string{"1GB", "1GB, deny_purge: true"}, 0, "deny_purge has no effect"},
		"a false variable": {[]string{`"dead.>"`, `"dead.>", "${ENV}.dead"`}, 0, "is taken as it stands"},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			env := &environment{stdout: &out, stderr: &out}
			status := env.run([]string{"-t", "-c", writeConf(t, strings.NewReplacer(c.changes...).Replace(manualQueue(t)))})
			expectOutput(t, status, out.String(), c.status, c.says)
			if strings.Contains(out.String(), "max_streams") || (c.says == valid && strings.Contains(out.String(), "warning")) {
				t.Errorf("the check blames a valid setting:\n%s", &out)
			}
		})
	}
}

func TestHintsForCommonMistakes(t *testing.T) {
	for args, hint := range map[string]string{
		"apply -c a.conf -c b.conf": "apply takes one file",
		"jobs --pass secret":        "did you mean --password?",
		"--context app jobs":        "write the command first: weir jobs",
	} {
		var out strings.Builder
		status := (&environment{stdout: &out, stderr: &out}).run(strings.Fields(args))
		expectOutput(t, status, out.String(), 1, hint)
	}
}
