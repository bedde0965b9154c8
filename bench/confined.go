package main

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"

	seccomp "github.com/elastic/go-seccomp-bpf"
	"github.com/elastic/go-seccomp-bpf/arch"
)

// confinedRole is the command with which bench starts a program under a filter of system calls.
const confinedRole = "confined"

const unitFile = "../packaging/files/weir.service"

// confined writes a script into dir that runs a program with the system calls of the packaged unit.
func confined(program, dir string) (script string, err error) {
	calls, err := callsOfUnit()
	if err != nil {
		return "", err
	}
	self, err := os.Executable()
	if err != nil {
		return "", err
	}
	quote := func(s string) string { return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'" }
	script = filepath.Join(dir, filepath.Base(program)+"-in-unit")
	text := fmt.Sprintf("#!/bin/sh\nexec %s %s %s %s \"$@\"\n", quote(self), confinedRole, strings.Join(calls, ","), quote(program))
	return script, os.WriteFile(script, []byte(text), 0o755)
}

// callsOfUnit returns the system calls of this machine that the unit allows.
func callsOfUnit() (calls []string, err error) {
	unit, readErr := os.ReadFile(unitFile)
	known, archErr := arch.GetInfo("")
	if err := errors.Join(readErr, archErr); err != nil {
		return nil, err
	}
	allowed := make(map[string]bool)
	for line := range strings.Lines(string(unit)) {
		if names, ok := strings.CutPrefix(line, "SystemCallFilter="); ok {
			names, denied := strings.CutPrefix(names, "~")
			if err := setCalls(allowed, names, !denied); err != nil {
				return nil, err
			}
		}
	}
	for name := range known.SyscallNames {
		if allowed[name] {
			calls = append(calls, name)
		}
	}
	return calls, nil
}

// setCalls sets the calls on a line. systemd says what a group such as @aio stands for.
func setCalls(allowed map[string]bool, line string, allow bool) error {
	line, _, _ = strings.Cut(line, "#")
	for name := range strings.FieldsSeq(line) {
		allowed[name] = allow
		if name[0] != '@' {
			continue
		}
		out, err := exec.Command("systemd-analyze", "syscall-filter", name).Output()
		if err != nil {
			return fmt.Errorf("systemd-analyze syscall-filter %s: %w", name, err)
		}
		for _, member := range strings.Split(string(out), "\n")[1:] { // after the group's own name
			if err := setCalls(allowed, member, allow); err != nil {
				return err
			}
		}
	}
	return nil
}

// runConfined becomes a command for which all but some system calls fail with EPERM.
func runConfined(calls string, command []string) error {
	err := seccomp.LoadFilter(seccomp.Filter{NoNewPrivs: true, Flag: seccomp.FilterFlagTSync, Policy: seccomp.Policy{
		DefaultAction: seccomp.ActionErrno,
		Syscalls:      []seccomp.SyscallGroup{{Action: seccomp.ActionAllow, Names: strings.Split(calls, ",")}},
	}})
	if err != nil {
		return err
	}
	return syscall.Exec(command[0], command, os.Environ())
}
