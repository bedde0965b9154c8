//go:build amd64 || arm64

package hostfs

import (
	"bytes"
	"errors"
	"io"
	"path/filepath"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/sys/unix"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

// TestPageCacheOfTheKernel checks what pagedFile expects of Linux and of Go's runtime.
func TestPageCacheOfTheKernel(t *testing.T) {
	fs, name := New(vfs.Default, base.SystemClock, base.NopLogger{}), filepath.Join(t.TempDir(), "f")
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
	if err := ReadCached(f, b[:1], 0); errors.Is(err, errors.ErrUnsupported) {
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
