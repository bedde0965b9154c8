package diskwatch

import (
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
)

// A disk counts as stalled when an operation does not end, and is trusted again when all operations
// have been quick for a while.
func TestStallDetector(t *testing.T) {
	second := int(time.Second / Beat)
	// syncs returns the age at each beat of consecutive operations that each take the given number
	// of seconds.
	syncs := func(seconds, times int) (ages []int) {
		for range times {
			for age := range seconds*second + 1 {
				ages = append(ages, age)
			}
		}
		return ages
	}
	idle := func(seconds int) []int { return make([]int, seconds*second) }
	for _, c := range []struct {
		name string
		ages []int
		want string // changes: S and s set and clear Stalled, A and a set and clear Avoided
	}{
		{"idle", idle(100), ""},
		{"slow but working", syncs(3, 100), ""},
		{"hangs for 36 seconds", slices.Concat(syncs(36, 1), idle(10)), "SAsa"},
		{"hangs and is slow afterwards", slices.Concat(syncs(36, 1), syncs(2, 20)), "SA"},
		{"always too slow", syncs(7, 100), "SA"},
		{"works for a moment between", slices.Concat(syncs(9, 1), idle(3), syncs(9, 1), idle(10)), "SAsSsa"},
		{"hangs again soon", slices.Concat(syncs(9, 1), idle(20), syncs(9, 1), idle(9)), "SAsaSAs"},
		{"is trusted again later then", slices.Concat(syncs(9, 1), idle(20), syncs(9, 1), idle(11)), "SAsaSAsa"},
		{"hangs again much later", slices.Concat(syncs(9, 1), idle(400), syncs(9, 1), idle(6)), "SAsaSAsa"},
	} {
		t.Run(c.name, func(t *testing.T) {
			var d Detector
			got := ""
			for _, age := range c.ages {
				before := d
				d.Beat(Ages{Short: age})
				if d.Stalled != before.Stalled {
					got += map[bool]string{true: "S", false: "s"}[d.Stalled]
				}
				if d.Avoided != before.Avoided {
					got += map[bool]string{true: "A", false: "a"}[d.Avoided]
				}
			}
			if got != c.want {
				t.Errorf("%s, want %s", got, c.want)
			}
		})
	}
	var d Detector
	d.Beat(Ages{Bulk: 10 * second})
	if d.Stalled {
		t.Error("the sync of a large file for 10 s counts as a disk that hangs")
	}
	d.Beat(Ages{Bulk: 16 * second})
	if !d.Stalled {
		t.Error("a sync that does not end counts as nothing")
	}
}

// A server that starts on a disk that hangs logs what it waits for.
func TestOpeningWaitsForDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, slow := make(warnings, 10), time.Duration(0)
		disk := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
				time.Sleep(slow)
			}
			return nil
		}))
		if err := disk.MkdirAll("store", 0o755); err != nil {
			t.Fatal(err)
		}
		Await(disk, "store", base.SystemClock, log)
		slow = time.Minute
		Await(disk, "store", base.SystemClock, log)
		if got := len(log); got != 1 || !strings.Contains(<-log, "does not respond") {
			t.Errorf("%d lines", got)
		}
		if names, err := disk.List("store"); err != nil || len(names) > 0 {
			t.Errorf("%v left: %v", names, err)
		}
	})
}

// The reserve file exists while the disk has room. It is deleted when little space is left or a
// write fails with ENOSPC, and is recreated when the disk has room again.
func TestReserve(t *testing.T) {
	mem := vfs.NewMem()
	free := func(mb uint64) {
		mem.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: mb << 20, TotalBytes: 2 << 30, UsedBytes: (2048 - mb) << 20})
	}
	free(1000)
	fs := Watch(mem, "", base.SystemClock, make(warnings, 10))
	for _, step := range []struct {
		what    string
		free    uint64
		helps   bool
		reserve bool
	}{
		{"room", 500, false, true},
		{"a write fails", 100, true, false},
		{"too little for another reserve", 135, false, false},
		{"room again", 200, false, true},
		{"little room", 60, false, false},
	} {
		free(step.free)
		if step.helps && (!fs.Room.helps(syscall.ENOSPC) || fs.Room.helps(syscall.ENOSPC)) {
			t.Errorf("%s: not helped once", step.what)
		}
		fs.Room.Look()
		_, err := mem.Stat(reserveFile)
		if has := err == nil; has != step.reserve || fs.Room.IsLow() == has || (fs.Room.Err() == nil) != has {
			t.Errorf("%s: reserve %v, %v", step.what, has, fs.Room.Err())
		}
	}
}

// TestDiskWithoutFiles checks that a disk with free space but few free inodes counts as low.
func TestDiskWithoutFiles(t *testing.T) {
	mem := vfs.NewMem()
	mem.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 1 << 29, TotalBytes: 1 << 30, UsedBytes: 1 << 29})
	fs := Watch(mem, "", base.SystemClock, make(warnings, 10))
	for _, step := range []struct {
		free  uint64
		isLow bool
	}{{50_000, false}, {1000, true}, {2000, true}, {4000, false}} {
		fs.Room.files = func() (free, total uint64) { return step.free, 100_000 }
		fs.Room.Look()
		if err := fs.Room.Err(); (err != nil) != step.isLow || err != nil && !strings.Contains(err.Error(), "inodes") {
			t.Errorf("%d files: %v", step.free, err)
		}
	}
}

// warnings is a logger that sends the logged errors to a channel.
type warnings chan string

func (w warnings) Errorf(f string, a ...any) { w <- fmt.Sprintf(f, a...) }
func (warnings) Noticef(string, ...any)      {}
func (warnings) Warnf(string, ...any)        {}
func (warnings) Debugf(string, ...any)       {}
func (warnings) Tracef(string, ...any)       {}

func TestOperationAges(t *testing.T) {
	var a opAges
	a.beat()
	old := a.begin()
	for want := range 3 * opBeats {
		a.begin().Add(-1)
		if got := a.beat(); got != min(want, opBeats-1) {
			t.Fatalf("age %d after %d beats", got, want)
		}
	}
	young := a.begin()
	old.Add(-1)
	if got := a.beat(); got > 1 {
		t.Errorf("age %d of the one that is left", got)
	}
	young.Add(-1)
	if got := a.beat(); got != 0 {
		t.Errorf("age %d of none", got)
	}
}
