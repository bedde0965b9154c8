package diskwatch

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// largeDisk is a fake disk of 100 GiB that records how much of it the reserve takes.
type largeDisk struct {
	*vfs.MemFS
	t        *testing.T
	reserved int64
	refuses  bool  // the disk refuses to allocate more
	quota    int64 // what a quota has left for the reserve; 0 without a quota
}

func newLargeDisk(t *testing.T) *largeDisk {
	d := &largeDisk{MemFS: vfs.NewMem(), t: t}
	if err := d.MkdirAll("store/streams", 0o700); err != nil {
		t.Fatal(err)
	}
	d.setFree(50 << 30)
	return d
}

func (d *largeDisk) setFree(bytes uint64) {
	d.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: bytes, TotalBytes: 100 << 30, UsedBytes: 100<<30 - bytes})
}

func (d *largeDisk) OpenReadWrite(name string, c vfs.DiskWriteCategory, opts ...vfs.OpenOption) (vfs.File, error) {
	f, err := d.MemFS.OpenReadWrite(name, c, opts...)
	return reserveOnDisk{f, d}, err
}

func (d *largeDisk) Remove(name string) error {
	d.reserved = 0
	return d.MemFS.Remove(name)
}

type reserveOnDisk struct {
	vfs.File
	disk *largeDisk
}

func (f reserveOnDisk) Preallocate(offset, length int64) error {
	if f.disk.refuses {
		return syscall.ENOSPC
	}
	if q := f.disk.quota; q > 0 && offset+length > q {
		f.disk.reserved = q
		return syscall.EDQUOT
	}
	f.disk.reserved = max(f.disk.reserved, offset+length)
	return nil
}

func (d *largeDisk) watch() *FS { return Watch(d, "store", base.SystemClock, make(warnings, 10)) }

func (d *largeDisk) want(fs *FS, when string, mb int64) {
	d.t.Helper()
	fs.Room.Look()
	if d.reserved != mb<<20 || fs.Room.IsLow() != (mb == 0) {
		d.t.Errorf("%s, the reserve has %d MB, not %d: %v", when, d.reserved>>20, mb, fs.Room.Err())
	}
}

func TestReserveGrowsWithStore(t *testing.T) {
	disk := newLargeDisk(t)
	fs := disk.watch()
	f, err := fs.Create("store/streams/messages", vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range []struct{ writeKB, reserveMB int64 }{{100, 1}, {200, 4}, {1000, 16}, {3000, 64}, {20_000, 64}} {
		if _, err := f.Write(make([]byte, step.writeKB<<10)); err != nil {
			t.Fatal(err)
		}
		disk.want(fs, "after a write", step.reserveMB)
		disk.want(disk.watch(), "after a restart", step.reserveMB)
	}
	if err := errors.Join(f.Close(), disk.RemoveAll("store/streams")); err != nil {
		t.Fatal(err)
	}
	disk.want(disk.watch(), "in an emptied store", 1)
}

func TestReserveIsFullBeforeDiskIs(t *testing.T) {
	disk := newLargeDisk(t)
	fs := disk.watch()
	disk.setFree(2<<30 - 1)
	disk.refuses = true
	disk.want(fs, "while it cannot grow", 1)
	disk.refuses = false
	disk.want(fs, "with less than 2 GB free", 64)
	disk.setFree(50 << 30)
	disk.want(fs, "with room again", 64)
	disk.setFree(60 << 20)
	disk.want(fs, "on a disk that is nearly full", 0)
}

// The reserve helps even if another program fills the disk between two checks.
func TestSmallReserveHelps(t *testing.T) {
	disk := newLargeDisk(t)
	fs := disk.watch()
	disk.setFree(minReserve) // the free space once the reserve is released
	if !fs.Room.helps(syscall.ENOSPC) || !fs.Room.HasSpare() {
		t.Error("the reserve cannot be used")
	}
	disk.want(fs, "on a full disk", 0)
	disk.setFree(minReserve / 2)
	fs.Room.Look()
	if fs.Room.HasSpare() {
		t.Error("half of the reserve counts as spare")
	}
}

// A quota is full while the disk reports plenty of free space.
func TestReserveHelpsWithQuota(t *testing.T) {
	disk := newLargeDisk(t)
	fs := disk.watch()
	if !fs.Room.helps(syscall.EDQUOT) {
		t.Fatal("the reserve is not released")
	}
	disk.quota = minReserve / 2
	disk.want(fs, "with a full quota", 0)
	if err := fs.Room.Err(); err == nil || !strings.Contains(err.Error(), "quota") {
		t.Errorf("the error is %v", err)
	}
	disk.quota = 0
	disk.want(fs, "without the quota", 1)
}
