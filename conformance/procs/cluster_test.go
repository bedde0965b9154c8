//go:build unix

package procs

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestStartReportsNodeThatHasEnded(t *testing.T) {
	const script = `#!/bin/sh
case $2 in */n2/*) echo "cannot listen"; exit 1 ;; esac
exec tail -f /dev/null
`
	bin := filepath.Join(t.TempDir(), "server")
	if err := os.WriteFile(bin, []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	c, err := New(Spec{Bin: bin, Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Kill()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	err = c.Start(ctx)
	if ctx.Err() != nil || err == nil || !strings.Contains(err.Error(), "n2 has ended: cannot listen") {
		t.Errorf("got %v, want the end of n2 before the timeout", err)
	}
}
