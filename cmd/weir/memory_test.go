package main

import (
	"runtime/debug"
	"testing"

	"weir/internal/host/limits"
)

func TestLimitMemory(t *testing.T) {
	size := limits.Size()
	if size == 0 {
		t.Skip("the machine does not say how much memory it has")
	}
	before := debug.SetMemoryLimit(-1)
	t.Cleanup(func() { debug.SetMemoryLimit(before) })
	t.Setenv("GOMEMLIMIT", "off")
	limitMemory()
	if debug.SetMemoryLimit(-1) != before {
		t.Error("the operator's limit was changed")
	}
	t.Setenv("GOMEMLIMIT", "")
	limitMemory()
	if debug.SetMemoryLimit(-1) >= size {
		t.Errorf("the limit is %d of %d bytes", debug.SetMemoryLimit(-1), size)
	}
}
