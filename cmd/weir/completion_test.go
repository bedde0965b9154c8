package main

import (
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestCommandsTakeTheFlagsThatAreCompleted(t *testing.T) {
	for _, c := range commands() {
		if c.usage == "" || c.run == nil {
			continue
		}
		for _, flag := range flagsIn(c.usage) {
			h := newHarness()
			h.env.run(append(strings.Fields(c.name), flag, "-h", "-h"))
			if out := h.stderr.String(); strings.Contains(out, "not defined") {
				t.Errorf("%s: %s", c.name, out)
			}
		}
	}
}

func TestShellsComplete(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir()) // fish creates a folder there
	for shell, ask := range map[string]string{
		"bash": "SCRIPT\nCOMP_WORDS=(LINE); COMP_CWORD=$((${#COMP_WORDS[@]}-1)); _weir; echo ${COMPREPLY[@]}",
		"zsh":  "compadd() { print -- $@ }; words=(LINE); CURRENT=$#words; PREFIX=$words[-1]\nSCRIPT",
		"fish": "SCRIPT\ncomplete -C 'LINE'",
	} {
		t.Run(shell, func(t *testing.T) {
			if _, err := exec.LookPath(shell); err != nil {
				t.Skip(err)
			}
			h := newHarness()
			h.env.run([]string{"completion", shell})
			for line, want := range map[string]string{
				"ap": "apply", "jobs ca": "cancel", "--store": "--store_dir", "-js --sig": "--signal", "backups restore --a": "--as", "jobs list S c --state in": "in_flight",
			} {
				out, err := exec.Command(shell, "-c", strings.NewReplacer("SCRIPT", h.stdout.String(), "LINE", "weir "+line).Replace(ask)).CombinedOutput()
				if err != nil || !slices.Contains(strings.Fields(string(out)), want) {
					t.Errorf("%s: %v: %s", line, err, out)
				}
			}
		})
	}
}
