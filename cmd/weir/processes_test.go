//go:build unix

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// On macOS, --signal without a process id finds the server in this list.
func TestProcessesAreFoundWithoutProc(t *testing.T) {
	if _, err := exec.LookPath("ps"); err != nil {
		t.Skip(err)
	}
	programs, err := programsByPS()
	if own := programs[os.Getpid()]; err != nil || filepath.Base(own) != filepath.Base(os.Args[0]) {
		t.Errorf("this process is listed as %q: %v", own, err)
	}
}
