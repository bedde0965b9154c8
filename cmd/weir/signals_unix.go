//go:build unix

package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
)

// Signals that not every system has.
const (
	reopenSignal   = syscall.SIGUSR1
	lameDuckSignal = syscall.SIGUSR2
)

// isService reports whether the service manager of Windows started the process.
func isService() bool { return false }

func (env *environment) runService(chan<- os.Signal, []string) int { return 1 }

// signalServer signals a process. The target is its id, its pid file, or the start of its id
// followed by '*'. Without a target there must be exactly one other process of this program.
func (env *environment) signalServer(target string, sig syscall.Signal) error {
	pids, err := findProcesses(target)
	if err != nil {
		return err
	}
	for _, pid := range pids {
		if err := syscall.Kill(pid, sig); err != nil {
			return fmt.Errorf("signalling process %d: %w", pid, err)
		}
	}
	return nil
}

func findProcesses(target string) ([]int, error) {
	if pid, err := strconv.Atoi(target); err == nil && pid > 0 {
		return []int{pid}, nil
	}
	if prefix, ok := strings.CutSuffix(target, "*"); ok {
		pids, err := processesOfThisProgram(prefix)
		if err == nil && len(pids) == 0 {
			err = fmt.Errorf("no running server has a process id like %s", target)
		}
		return pids, err
	}
	if target != "" {
		pid, err := readPID(target)
		return []int{pid}, err
	}
	pids, err := processesOfThisProgram("")
	switch {
	case err != nil:
		return nil, err
	case len(pids) == 0:
		return nil, fmt.Errorf("no server is running")
	case len(pids) > 1:
		return nil, fmt.Errorf("several servers are running, choose a process id: %v", pids)
	}
	return pids, nil
}

// processesOfThisProgram lists other processes with this executable's name whose
// id starts with prefix.
func processesOfThisProgram(prefix string) (pids []int, err error) {
	programs := programsInProc()
	if len(programs) == 0 {
		programs, err = programsByPS()
	}
	for pid, name := range programs {
		if pid != os.Getpid() && strings.HasPrefix(strconv.Itoa(pid), prefix) && filepath.Base(name) == filepath.Base(os.Args[0]) {
			pids = append(pids, pid)
		}
	}
	slices.Sort(pids)
	return pids, err
}

// programsInProc returns the program of each process, by its id. It needs Linux's /proc.
func programsInProc() map[int]string {
	programs := map[int]string{}
	commands, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	for _, path := range commands {
		text, _ := os.ReadFile(path) // a process that has ended has no name
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(path))); err == nil {
			programs[pid], _, _ = strings.Cut(string(text), "\x00")
		}
	}
	return programs
}

// programsByPS is programsInProc for other systems, such as macOS. The options are those of POSIX.
func programsByPS() (map[int]string, error) {
	out, err := exec.Command("ps", "-A", "-o", "pid=", "-o", "comm=").Output()
	if err != nil {
		return nil, fmt.Errorf("running servers cannot be found on this system (%w); give a process id", err)
	}
	programs := map[int]string{}
	for line := range strings.Lines(string(out)) {
		number, name, _ := strings.Cut(strings.TrimSpace(line), " ")
		if pid, err := strconv.Atoi(number); err == nil {
			programs[pid] = strings.TrimSpace(name)
		}
	}
	return programs, nil
}
