package splittest

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// The tests in testdata leave a file for each run, and one of them does what the file "order" says.
func TestGoTestSeesAllParts(t *testing.T) {
	module, runs := t.TempDir(), t.TempDir()
	write := func(name, text string) {
		path := filepath.Join(module, name)
		old := time.Now().Add(-time.Hour) // go test caches no result that has read a new file
		if err := errors.Join(os.WriteFile(path, []byte(text), 0o666), os.Chtimes(path, old, old)); err != nil {
			t.Fatal(err)
		}
	}
	write("go.mod", "module splittest\ngo 1.27\n")
	for _, name := range []string{"splittest.go", "testdata/parts_test.go"} {
		text, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		write(filepath.Base(name), string(text))
	}
	goTest := func(passes bool, want string) {
		t.Helper()
		program := exec.Command("go", "test", "-C", module, "-vet=off", ".")
		program.Env = append(os.Environ(), "RUNS="+runs, "GOFLAGS=", "GOWORK=off")
		if out, err := program.CombinedOutput(); (err == nil) != passes || !strings.Contains(string(out), want) {
			t.Fatalf("want %q, got %v:\n%s", want, err, out)
		}
	}

	write("order", "pass")
	goTest(true, "ok")
	goTest(true, "(cached)")
	files, err := os.ReadDir(runs)
	var names []string
	pids := map[string]bool{}
	for _, f := range files {
		name, pid, _ := strings.Cut(f.Name(), " ")
		names, pids[pid] = append(names, name), true
	}
	if got := strings.Join(names, " "); got != "Example FuzzD TestA TestAB TestC" || len(pids) != processes {
		t.Errorf("%d processes have run %s: %v", len(pids), got, err)
	}
	write("order", "fail")
	goTest(false, "--- FAIL: TestC")
	write("order", "exit")
	goTest(false, "unexpected call to os.Exit(0)")
}
