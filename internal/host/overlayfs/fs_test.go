package overlayfs

import (
	"errors"
	"fmt"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/host/hostfs"
)

func TestChangesStayInTheOverlay(t *testing.T) {
	check := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	below := vfs.NewMem()
	check(below.MkdirAll("/dir/old", 0o700), below.MkdirAll("/scratch", 0o700))
	check(hostfs.WriteFile(below, "/dir/old/a", []byte("aaa")), hostfs.WriteFile(below, "/dir/old/b", []byte("bbb")))
	fs := New(below, "/dir", "/scratch")

	reader, err := fs.Open("/dir/old/a")
	check(err)
	data := make([]byte, 3)
	_, err = reader.ReadAt(data, 0)
	check(err, fs.Rename("/dir/old", "/dir/new"), fs.Remove("/dir/new/b"), hostfs.WriteFile(fs, "/dir/new/c", nil))
	writer, err := fs.OpenReadWrite("/dir/new/a", vfs.WriteCategoryUnspecified)
	check(err)
	_, err = writer.WriteAt([]byte("x"), 1)
	check(err)
	_, err = reader.ReadAt(data, 0)
	check(err, reader.Close(), writer.Close())
	names, err := fs.List("/dir/new")
	if got := fmt.Sprintf("%s %s %v", data, names, err); got != "axa [a c] <nil>" {
		t.Errorf("the overlay has %s", got)
	}

	data, err = hostfs.ReadFile(below, "/dir/old/a")
	check(err)
	if _, err := below.Stat("/dir/old/b"); err != nil || string(data) != "aaa" {
		t.Errorf("the original has changed: %q, %v", data, err)
	}
	if _, err := fs.Create("/outside", vfs.WriteCategoryUnspecified); err == nil {
		t.Error("a file outside of the directory was created")
	}
}
