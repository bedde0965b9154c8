// Package splittest divides the tests of a long package among several processes. Tests in virtual
// time cannot be parallel within one process, so such a package would leave processors idle, and
// come close to Go's time limit on a busy machine.
package splittest

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
)

const processes = 5

// plainFlags are the flags of a run that is split. Any other one, such as -run, -v or -cover, keeps
// the tests in one process.
var plainFlags = []string{"test.count", "test.paniconexit0", "test.short", "test.testlogfile", "test.timeout"}

// Split comes first in a TestMain. In a plain run it starts the test program for each part of the
// tests, and exits when all have ended. In these processes, and in all other runs, it returns.
func Split() {
	flag.Parse()
	isPlain := flag.NArg() == 0
	flag.Visit(func(f *flag.Flag) { isPlain = isPlain && slices.Contains(plainFlags, f.Name) })
	if !isPlain {
		return
	}
	if err := runParts(); err != nil {
		fmt.Println(err)
		os.Exit(1)
	}
	os.Exit(0)
}

// partVariable is set in the environment of the processes that Split starts.
const partVariable = "TEST_PART"

// IsChosen reports whether the user has chosen tests with -run, which Split uses, too.
func IsChosen() bool {
	return flag.Lookup("test.run").Value.String() != "" && os.Getenv(partVariable) == ""
}

func runParts() error {
	list, err := exec.Command(os.Args[0], "-test.list=^(Test|Fuzz|Example)").Output()
	if err != nil {
		return fmt.Errorf("cannot list the tests: %w", err)
	}
	var parts [processes][]string
	for i, name := range strings.Fields(string(list)) {
		parts[i%processes] = append(parts[i%processes], name)
	}
	log := flag.Lookup("test.testlogfile").Value.String()
	var running sync.WaitGroup
	var inputs [processes][]byte
	var failures [processes]error
	for i, names := range parts {
		running.Go(func() { inputs[i], failures[i] = runPart(i, names, log) })
	}
	running.Wait()
	if err := errors.Join(failures[:]...); err != nil || log == "" {
		return err
	}
	return os.WriteFile(log, append([]byte(logHeader), slices.Concat(inputs[:]...)...), 0o666)
}

// logHeader begins the list of the files and variables that tests have read. go test caches a
// result until one of them changes.
const logHeader = "# test log\n"

// runPart runs some tests in a new process. If go test has named a log, it returns the list of what
// they have read.
func runPart(number int, names []string, log string) ([]byte, error) {
	if log != "" {
		log += fmt.Sprint(".", number)
	}
	own := []string{"-test.run=^(" + strings.Join(names, "|") + ")$", "-test.testlogfile=" + log}
	part := exec.Command(os.Args[0], slices.Concat(os.Args[1:], own)...)
	part.Env = append(os.Environ(), fmt.Sprint(partVariable, "=", number))
	part.Stdout, part.Stderr = os.Stdout, os.Stderr // a signal may end this process first
	if err := part.Run(); err != nil || log == "" {
		return nil, err
	}
	inputs, err := os.ReadFile(log)
	return bytes.TrimPrefix(inputs, []byte(logHeader)), err
}
