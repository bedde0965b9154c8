package memfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"runtime"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
)

// player makes random calls of a file system.
type player struct {
	vfs.FS
	dir   string
	rng   *rand.Rand
	files [4]vfs.File
}

func (p *player) name() string {
	return p.PathJoin(p.dir, []string{"a", "b", "d/a", "d/b"}[p.rng.IntN(4)])
}

// length returns a small number, one near a page's end, or any within a few pages.
func (p *player) length() int {
	return []int{1 + p.rng.IntN(100), pageSize - 1 + p.rng.IntN(3), 1 + p.rng.IntN(3*pageSize)}[p.rng.IntN(3)]
}

func (p *player) callByName(f *vfs.File) (result any, err error) {
	dir, how := p.PathJoin(p.dir, "d"), p.rng.IntN(12)
	switch how {
	case 0:
		return "mkdir", p.MkdirAll(dir, 0o700)
	case 1:
		return "rmdir", p.Remove(dir)
	case 2:
		return "remove all", p.RemoveAll(dir)
	case 3:
		return "remove", p.Remove(p.name())
	case 4:
		return "rename", p.Rename(p.name(), p.name())
	case 5:
		return "link", p.Link(p.name(), p.name())
	case 6:
		names, err := p.List(dir)
		slices.Sort(names)
		return names, err
	}
	var next vfs.File
	switch how {
	case 7:
		next, err = p.Create(p.name(), vfs.WriteCategoryUnspecified)
	case 8:
		next, err = p.Open(p.name())
	default:
		next, err = p.OpenReadWrite(p.name(), vfs.WriteCategoryUnspecified)
	}
	if err != nil {
		return "open", err
	}
	if *f != nil {
		err = (*f).Close()
	}
	*f = next
	return "open", err
}

func (p *player) call() (result any, err error) {
	slot := &p.files[p.rng.IntN(len(p.files))]
	f, how := *slot, p.rng.IntN(7)
	if f == nil || how > 4 {
		return p.callByName(slot)
	}
	b, n := bytes.Repeat([]byte{byte(p.rng.IntN(4))}, p.length()), 0
	switch how {
	case 0:
		n, err = f.Write(b)
	case 1:
		n, err = f.WriteAt(b, int64(p.length()))
	case 2:
		n, err = f.Read(b)
	default:
		n, err = f.ReadAt(b, int64(p.length()-1))
	}
	info, statErr := f.Stat()
	if statErr != nil {
		return nil, statErr
	}
	return fmt.Sprint(how, n, base.Checksum(b[:n]), info.Size()), err
}

func (p *player) step() string {
	result, err := p.call()
	return fmt.Sprint(result, err != nil, errors.Is(err, os.ErrNotExist), errors.Is(err, os.ErrExist), errors.Is(err, io.EOF))
}

// Files have holes, are overwritten, and are read after their removal. Pages are reused meanwhile.
func TestBehavesLikeTheSystem(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("Windows does not remove open files")
	}
	ours := &player{FS: New(), dir: "/", rng: rand.New(rand.NewPCG(1, 2))}
	system := &player{FS: vfs.Default, dir: t.TempDir(), rng: rand.New(rand.NewPCG(1, 2))}
	for i := range basetest.Size(3000, 100_000) {
		if got, want := ours.step(), system.step(); got != want {
			t.Fatalf("step %d: %s, want %s", i, got, want)
		}
	}
}

func TestLock(t *testing.T) {
	fs := New()
	for range 2 {
		held, err := fs.Lock("LOCK")
		if err != nil {
			t.Fatal(err)
		}
		if _, err := fs.Lock("/LOCK"); err == nil {
			t.Fatal("locked twice")
		}
		held.Close()
	}
}
