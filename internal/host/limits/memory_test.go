package limits

import (
	"math"
	"runtime/debug"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

func TestMachineSize(t *testing.T) {
	fs := vfs.NewMem()
	if got := machineSize(fs); got != 0 {
		t.Errorf("%d bytes without the file", got)
	}
	if err := fs.MkdirAll("/proc", 0o755); err != nil {
		t.Fatal(err)
	}
	f, err := fs.Create("/proc/meminfo", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := f.Write([]byte("MemTotal:       1000 kB\nMemFree:  10 kB\n")); err != nil {
		t.Fatal(err)
	}
	if got := machineSize(fs); got != 1000<<10 {
		t.Errorf("%d bytes, want 1000 KiB", got)
	}
}

func TestLowerLimitCounts(t *testing.T) {
	for _, test := range []struct{ machine, group, want int64 }{
		{0, 0, 0}, {9, 0, 9}, {0, 5, 5}, {9, 5, 5}, {5, 9, 5},
	} {
		if got := lower(test.machine, test.group); got != test.want {
			t.Errorf("%+v: %d", test, got)
		}
	}
}

// GOMEMLIMIT lowers the memory size, and with it all budgets that are a share of that size.
func TestGoLimitLowersTheSize(t *testing.T) {
	for _, test := range []struct{ size, goLimit, want int64 }{
		{1 << 30, math.MaxInt64, 1 << 30},
		{1 << 30, GoShare(1 << 30), 1 << 30},
		{1 << 30, 2 << 30, 1 << 30},
		{1 << 30, 256 << 20, 320 << 20},
		{0, 256 << 20, 320 << 20},
		{0, math.MaxInt64, 0},
	} {
		if got := withGoLimit(test.size, test.goLimit); got != test.want {
			t.Errorf("%+v: %d", test, got)
		}
	}
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(64 << 20))
	if got := Size(); got != 80<<20 {
		t.Errorf("the size is %d with a limit of 64 MiB", got)
	}
}

func TestMemoryFitsTheAddresses(t *testing.T) {
	if addressable(8<<30, 32) > math.MaxInt32 || addressable(0, 32) == 0 || addressable(1<<29, 32) != 1<<29 || addressable(8<<30, 64) != 8<<30 {
		t.Error("a wrong size")
	}
}
