//go:build amd64 || arm64

package hostfs

import (
	"bytes"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

// TestPageCacheOfTheKernel checks what pagedFile expects of Linux and of Go's runtime.
func TestPageCacheOfTheKernel(t *testing.T) {
	later := &slowClock{Clock: base.SystemClock, now: time.Now().Add(time.Hour)}
	fs, name := New(vfs.Default, later, base.NopLogger{}), filepath.Join(t.TempDir(), "f")
	data := bytes.Repeat([]byte("0123456"), 100_000)
	if err := WriteFile(fs, name, data); err != nil {
		t.Fatal(err)
	}
	f, err := fs.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b := make([]byte, len(data))
	if kindOf(t, name) == tellsNothing {
		t.Skip("the temporary directory is not on ext4, XFS or Btrfs")
	}
	basetest.Until(t, "the file is not cached", func() bool { // the kernel may ignore an advice
		if err := unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED); err != nil {
			t.Fatal(err)
		}
		return errors.Is(ReadCached(f, b, 0), ErrUncached)
	})
	if n, err := f.ReadAt(b, 3); err != io.EOF || !bytes.Equal(b[:n], data[3:]) {
		t.Errorf("a read beyond the end: %d bytes, %v", n, err)
	}
	if err := ReadCached(f, b[:5000], 4097); err != nil || !bytes.Equal(b[:5000], data[4097:][:5000]) {
		t.Errorf("bytes that were read: %v", err)
	}
	if n := readBlocking(f.Fd(), &b[0], 3, 1); string(b[:n]) != "123" {
		t.Errorf("%q", b[:n])
	}
}

func kindOf(t *testing.T, name string) cacheKind {
	var fs unix.Statfs_t
	if err := unix.Statfs(name, &fs); err != nil {
		t.Fatal(err)
	}
	return cacheKinds[fs.Type]
}

// openWritten returns a file of 4 KiB that was written a moment ago.
func openWritten(t *testing.T, name string, clock base.Clock) vfs.File {
	if err := os.WriteFile(name, make([]byte, 4096), 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := New(vfs.Default, clock, base.NopLogger{}).Open(name)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

func TestCachedBytesBesideAWriterOnXFS(t *testing.T) {
	dir := t.TempDir()
	mount := exec.Command("sh", "-ec", `truncate -s 300M "$0/image"; mkfs.xfs -q "$0/image"; mount -o loop "$0/image" "$0"`, dir)
	if out, err := mount.CombinedOutput(); err != nil {
		t.Skipf("XFS needs root and xfsprogs: %v: %s", err, out)
	}
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	name := filepath.Join(dir, "f")
	f := openWritten(t, name, base.SystemClock)
	w, err := os.OpenFile(name, os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	var writer sync.WaitGroup
	var done atomic.Bool
	defer w.Close()
	defer writer.Wait()
	defer done.Store(true)
	writer.Go(func() {
		for data := make([]byte, 1<<20); !done.Load(); {
			if _, err := w.WriteAt(data, 4096); err != nil {
				t.Error(err)
				return
			}
		}
	})
	b := make([]byte, 100)
	basetest.Until(t, "XFS refuses a read", func() bool {
		err = ReadCached(f, b, 0)
		return err != nil
	})
	if errors.Is(err, ErrUncached) {
		t.Error("cached bytes count as a miss")
	}
}

// slowClock makes each read take a time.
type slowClock struct {
	base.Clock
	read, elapsed time.Duration
	now           time.Time
}

func (c *slowClock) Now() time.Time { return c.now }

func (c *slowClock) Elapsed() time.Duration {
	c.elapsed += c.read
	return c.elapsed
}

func TestSlowReadIsAMissWhereNothingTells(t *testing.T) {
	dir, err := os.MkdirTemp("/dev/shm", "")
	if err != nil {
		t.Skip("no tmpfs:", err)
	}
	defer os.RemoveAll(dir)
	for _, c := range []struct {
		read, age time.Duration
		want      error
	}{
		{10 * time.Microsecond, time.Hour, nil},
		{time.Millisecond, time.Hour, ErrUncached},
		{time.Millisecond, 0, errors.ErrUnsupported},
	} {
		name, clock := filepath.Join(dir, "f"), &slowClock{Clock: base.SystemClock, read: c.read}
		f := openWritten(t, name, clock)
		info, err := f.Stat()
		if err != nil {
			t.Fatal(err)
		}
		clock.now = info.ModTime().Add(c.age)
		if err := ReadCached(f, make([]byte, 100), 0); !errors.Is(err, c.want) {
			t.Errorf("a read of %v, %v after the last write: %v", c.read, c.age, err)
		}
	}
}
