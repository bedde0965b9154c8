package main

import (
	"encoding/json"
	"errors"
	"path/filepath"
	"strings"
	"testing"
)

func TestFailedStartIsLoggedAsJSON(t *testing.T) {
	file := filepath.Join(t.TempDir(), "absent", "log")
	for _, c := range []struct {
		args  []string
		lines int
		last  string
	}{
		{[]string{"-c", writeConf(t, "log_format: json, server_name: n1")}, 3, "the port is in use"},
		{[]string{"-c", writeConf(t, "port: x\nzork: 1\nlog_format: json, server_name: n1")}, 2, `:2: unknown key "zork"`},
		{[]string{"--log_format", "json", "-n", "n1", "-c", writeConf(t, "{")}, 1, "is not closed"},
		{[]string{"--log_format", "json", "-n", "n1", "-l", file}, 1, "open the log file"},
		{[]string{"--log_format", "json", "-n", "n1", "--zork"}, 1, "-zork"},
		{[]string{"--zork", "1", "---", "--log_format", "json", "-n", "n1"}, 1, "-zork"},
	} {
		h := newHarness()
		h.startErr = errors.New("the port is in use")
		status := h.env.run(c.args)
		var last struct{ Time, Level, Server, Msg string }
		for line := range strings.Lines(h.stderr.String()) {
			if err := json.Unmarshal([]byte(line), &last); err != nil || last.Time == "" || last.Server != "n1" {
				t.Errorf("%v: %q: %v", c.args, line, err)
			}
		}
		if status != 1 || strings.Count(h.stderr.String(), "\n") != c.lines || last.Level != "ERROR" || !strings.Contains(last.Msg, c.last) {
			t.Errorf("%v: status %d:\n%s", c.args, status, &h.stderr)
		}
	}
}
