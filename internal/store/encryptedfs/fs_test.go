package encryptedfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/faultfs"
)

// newRings caches the keys of new stores, because deriving them takes longer than most tests.
var newRings = map[Secret]Ring{}

func unlocked(t testing.TB, stored *Keys, s Secret) *Ring {
	t.Helper()
	if r, ok := newRings[s]; ok && stored == nil {
		return &r
	}
	ring, _, err := Unlock(stored, s, stored == nil)
	if err != nil {
		t.Fatal(err)
	}
	if stored == nil && ring != nil {
		newRings[s] = *ring
	}
	return ring
}

func open(t testing.TB, below vfs.FS, ring *Ring) *FS {
	t.Helper()
	fs := New(below, "store", ring, base.NopLogger{})
	if err := errors.Join(fs.MkdirAll("store/d", 0o755), fs.Recover()); err != nil {
		t.Fatal(err)
	}
	return fs
}

func read(t testing.TB, fs vfs.FS, name string) []byte {
	t.Helper()
	f, err := fs.Open(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	b, err := io.ReadAll(f)
	if err != nil {
		t.Fatal(err)
	}
	if info, err := fs.Stat(name); err != nil || info.Size() != int64(len(b)) {
		t.Fatalf("%s has %d bytes, Stat says %v, %v", name, len(b), info, err)
	}
	return b
}

func write(t testing.TB, fs vfs.FS, name string, b []byte) {
	t.Helper()
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err == nil {
		_, err = f.Write(slices.Clone(b))
	}
	if err := errors.Join(err, f.Sync(), f.Close()); err != nil {
		t.Fatal(err)
	}
}

var ciphers = []Cipher{ChaCha20Poly1305, AES256GCM}

// TestFilesLikePlainOnes writes random lengths at random offsets of a file, and checks that reads
// return the same bytes as from a plain file, also after reopening.
func TestFilesLikePlainOnes(t *testing.T) {
	for _, c := range ciphers {
		t.Run(c.String(), func(t *testing.T) {
			rng := rand.New(rand.NewPCG(1, uint64(c)))
			below := vfs.NewMem()
			fs := open(t, below, unlocked(t, nil, Secret{Key: "k", Cipher: c}))
			for round := range basetest.Rounds(15) {
				compareWithPlain(t, fs, rng, fmt.Sprintf("store/d/%d", round))
			}
		})
	}
}

var noise = rand.NewChaCha8([32]byte{})

func compareWithPlain(t *testing.T, fs *FS, rng *rand.Rand, name string) {
	f, err := fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { f.Close() }()
	var want []byte
	for range 1 + rng.IntN(40) {
		off, n := rng.IntN(len(want)+1), 1+rng.IntN([]int{10, 1000, 200_000}[rng.IntN(3)])
		switch rng.IntN(4) {
		case 0, 1:
			off = len(want)
		case 2:
			off += rng.IntN(1500) // leaves a gap
		}
		b := make([]byte, n)
		if rng.IntN(4) > 0 {
			noise.Read(b)
		}
		if grow := off + n - len(want); grow > 0 {
			want = append(want, make([]byte, grow)...)
		}
		copy(want[off:], b)
		if _, err := f.WriteAt(b, int64(off)); err != nil {
			t.Fatal(err)
		}
		if rng.IntN(5) == 0 {
			if err := f.Close(); err != nil {
				t.Fatal(err)
			}
			if f, err = fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified); err != nil {
				t.Fatal(err)
			}
		}
		at := rng.IntN(len(want) + 1)
		got := make([]byte, rng.IntN(5000))
		n, err := f.ReadAt(got, int64(at))
		end := min(at+len(got), len(want))
		if n != end-at || (err == io.EOF) != (n < len(got)) || !bytes.Equal(got[:n], want[at:end]) {
			t.Fatalf("%d bytes at %d of %d: %d, %v", len(got), at, len(want), n, err)
		}
	}
	if !bytes.Equal(read(t, fs, name), want) {
		t.Fatal("the file has other bytes than were written")
	}
}

// TestZeros checks that a file that is filled with zeros also holds zeros on the disk, while zeros
// that are followed by data are encrypted.
func TestZeros(t *testing.T) {
	below := vfs.NewMem()
	fs := open(t, below, unlocked(t, nil, Secret{Key: "k"}))
	write(t, fs, "store/d/a", make([]byte, 100*blockData))
	if b := read(t, below, "store/d/a"); !isZero(b[dataStart:]) {
		t.Error("zeros are encrypted")
	}
	// Zeros inside a message must be indistinguishable from other data.
	write(t, fs, "store/d/b", append(make([]byte, 10*blockData), "end"...))
	b := read(t, below, "store/d/b")
	for at := dataStart; at < len(b); at += blockSize {
		if isZero(b[at : at+blockSize]) {
			t.Fatal("zeros of a message can be seen")
		}
	}
}

// TestNoncesDiffer checks that repeated writes of the same bytes use different nonces, with and
// without reopening the file.
func TestNoncesDiffer(t *testing.T) {
	below := vfs.NewMem()
	ring := unlocked(t, nil, Secret{Key: "k"})
	seen := map[string]bool{}
	for range 20 {
		f, err := open(t, below, ring).OpenReadWrite("store/d/a", vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		for range 5 {
			if _, err := f.WriteAt([]byte("the same"), 0); err != nil {
				t.Fatal(err)
			}
			nonce := string(read(t, below, "store/d/a")[dataStart:][:nonceSize])
			if seen[nonce] {
				t.Fatal("a nonce was used twice")
			}
			seen[nonce] = true
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDamage flips bits in a file. The damaged block reads as zeros, and the other blocks are
// unchanged. One intact copy of the header is enough.
func TestDamage(t *testing.T) {
	below := vfs.NewMem()
	fs := open(t, below, unlocked(t, nil, Secret{Key: "k"}))
	want := bytes.Repeat([]byte("0123456789abcdef"), 100)
	flip := func(offs ...int) {
		write(t, fs, "store/d/a", want)
		b := read(t, below, "store/d/a")
		for _, off := range offs {
			b[off] ^= 4
		}
		write(t, below, "store/d/a", b)
	}
	for off := range dataStart {
		flip(off)
		if !bytes.Equal(read(t, fs, "store/d/a"), want) {
			t.Fatalf("a header with a damage at %d is not read", off)
		}
	}
	for _, off := range []int{0, nonceSize, blockHead, blockSize - 1} {
		flip(dataStart + blockSize + off)
		got := read(t, fs, "store/d/a")
		if !isZero(got[blockData:2*blockData]) || !bytes.Equal(got[:blockData], want[:blockData]) || !bytes.Equal(got[2*blockData:], want[2*blockData:]) {
			t.Errorf("damage at %d of a block is not that block's", off)
		}
	}
	flip(20, headerStep+20)
	if !isZero(read(t, fs, "store/d/a")) {
		t.Error("a file without a header can be read")
	}
}

// TestBlocksStayInPlace checks that a block that was moved, within its file or from another file,
// fails authentication and reads as zeros.
func TestBlocksStayInPlace(t *testing.T) {
	below := vfs.NewMem()
	fs := open(t, below, unlocked(t, nil, Secret{Key: "k"}))
	write(t, fs, "store/d/a", bytes.Repeat([]byte("a"), 3*blockData))
	write(t, fs, "store/d/b", bytes.Repeat([]byte("b"), 3*blockData))
	a, b := read(t, below, "store/d/a"), read(t, below, "store/d/b")
	block := func(b []byte, n int) []byte { return b[dataStart+n*blockSize:][:blockSize] }
	copy(block(a, 0), block(a, 1))
	copy(block(a, 2), block(b, 2))
	write(t, below, "store/d/a", a)
	if got := read(t, fs, "store/d/a"); !isZero(got[:blockData]) || !isZero(got[2*blockData:]) {
		t.Error("a block was believed that stands elsewhere")
	}
}

// clock ends pauses at once.
type clock struct{ base.Clock }

func (clock) AfterFunc(_ time.Duration, f func()) base.Timer { return base.SystemClock.AfterFunc(0, f) }

// TestTakeOver encrypts a plain store, changes key and cipher, and turns encryption off again,
// while files are open and change.
func TestTakeOver(t *testing.T) {
	t.Run("POSIX", func(t *testing.T) { takeOver(t, vfs.NewMem()) })
	t.Run("Windows", func(t *testing.T) { takeOver(t, faultfs.New()) })
}

func takeOver(t *testing.T, below vfs.FS) {
	if err := below.MkdirAll("store/d/e", 0o755); err != nil {
		t.Fatal(err)
	}
	want := map[string][]byte{}
	for i := range 20 {
		name := fmt.Sprintf("store/d/%s%d", []string{"", "e/"}[i%2], i)
		want[name] = bytes.Repeat([]byte(fmt.Sprint("secret", i)), 100*i)
		write(t, below, name, want[name])
	}
	write(t, below, "store/node.json", []byte("plain"))
	var stored *Keys
	for i, s := range []Secret{
		{Key: "one"}, {Key: "two", Previous: "one"}, {Key: "two", Cipher: AES256GCM}, {Previous: "two"}, {}, {Key: "three"},
	} {
		ring, changed, err := Unlock(stored, s, false)
		if err != nil {
			t.Fatal(err)
		}
		if changed != (i != 4) || (ring == nil) != (i == 4) {
			t.Fatalf("%v: ring %v, changed %v", s, ring, changed)
		}
		if ring == nil {
			continue
		}
		fs := open(t, below, ring)
		grown, err := fs.OpenReadWrite("store/d/2", vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		renamed, err := fs.OpenReadWrite("store/d/4", vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		add := func(f vfs.File, name string) {
			t.Helper()
			if _, err := f.WriteAt([]byte("more"), int64(len(want[name]))); err != nil {
				t.Fatal(err)
			}
			want[name] = append(want[name], "more"...)
		}
		add(grown, "store/d/2")
		if stored, err = fs.Rewrite(context.Background(), clock{base.SystemClock}); err != nil {
			t.Fatal(err)
		}
		add(grown, "store/d/2")
		if err := fs.Rename("store/d/4", "store/d/x"); err != nil {
			t.Fatal(err)
		}
		want["store/d/x"] = want["store/d/4"]
		add(renamed, "store/d/x")
		if err := errors.Join(fs.Rename("store/d/x", "store/d/4"), grown.Close(), renamed.Close()); err != nil {
			t.Fatal(err)
		}
		want["store/d/4"] = want["store/d/x"]
		delete(want, "store/d/x")
		off := s.Key == ""
		if (stored == nil) != off || len(fs.references) > 0 {
			t.Fatalf("%v: keys %v, references %v", s, stored, fs.references)
		}
		for name, b := range want {
			if !bytes.Equal(read(t, fs, name), b) {
				t.Errorf("%v: %s has changed", s, name)
			}
			if len(b) > 0 && bytes.Contains(read(t, below, name), []byte("secret")) != off {
				t.Errorf("%v: %s is not as it should be", s, name)
			}
		}
		if b := read(t, below, "store/node.json"); string(b) != "plain" {
			t.Errorf("%v: node.json is %q", s, b)
		}
	}
}

// TestRemovedWhileOpen checks that writing to an open file that was removed does not recreate it.
func TestRemovedWhileOpen(t *testing.T) {
	below := vfs.NewMem()
	if err := below.MkdirAll("store/d/e", 0o755); err != nil {
		t.Fatal(err)
	}
	write(t, below, "store/d/a", []byte("plain"))
	write(t, below, "store/d/e/b", []byte("plain"))
	ring, _, err := Unlock(nil, Secret{Key: "k"}, false)
	if err != nil {
		t.Fatal(err)
	}
	fs := open(t, below, ring)
	for name, remove := range map[string]func() error{
		"store/d/a":   func() error { return fs.Remove("store/d/a") },
		"store/d/e/b": func() error { return fs.RemoveAll("store/d/e") },
	} {
		f, err := fs.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
		if err != nil {
			t.Fatal(err)
		}
		if err := remove(); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 5)
		if _, err := f.WriteAt([]byte("PL"), 0); err != nil {
			t.Fatal(err)
		}
		if _, err := f.ReadAt(got, 0); err != nil || string(got) != "PLain" {
			t.Errorf("%s is %q, %v", name, got, err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
		if _, err := fs.Stat(name); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s is there again: %v", name, err)
		}
	}
}

// TestCrashWhileRewriting crashes between all steps of encrypting a plain store. Each file keeps
// its contents, and the next start completes the encryption.
func TestCrashWhileRewriting(t *testing.T) {
	want := bytes.Repeat([]byte("secret"), 1000)
	ring, _, err := Unlock(nil, Secret{Key: "k"}, false)
	if err != nil {
		t.Fatal(err)
	}
	for round := range 4 {
		memory, windows := vfs.NewCrashableMem(), faultfs.New()
		mem, percent := vfs.FS(memory), min(50*round, 100)
		if round == 3 {
			mem = windows
		}
		if err := mem.MkdirAll("store/d", 0o755); err != nil {
			t.Fatal(err)
		}
		write(t, mem, "store/d/a", want)
		for _, dir := range []string{"", "store", "store/d"} {
			d, err := mem.OpenDir(dir)
			if err == nil {
				err = errors.Join(d.Sync(), d.Close())
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		rng := rand.New(rand.NewPCG(1, 2))
		steps := &stepFS{FS: mem, step: func() {
			left := vfs.FS(memory.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: rng}))
			if mem == windows {
				left = vfs.NewMem()
				if _, err := vfs.Clone(windows, left, "store", "store"); err != nil {
					t.Fatal(err)
				}
			}
			after := open(t, left, ring)
			if !bytes.Equal(read(t, after, "store/d/a"), want) {
				t.Fatal("a file was lost")
			}
			if _, err := after.Rewrite(context.Background(), clock{base.SystemClock}); err != nil {
				t.Fatal(err)
			}
			if !bytes.Equal(read(t, after, "store/d/a"), want) || bytes.Contains(read(t, after.FS, "store/d/a"), []byte("secret")) {
				t.Fatal("the next start did not encrypt the file")
			}
		}}
		fs := open(t, steps, ring)
		if _, err := fs.Rewrite(context.Background(), clock{base.SystemClock}); err != nil {
			t.Fatal(err)
		}
		if steps.count < 4 {
			t.Errorf("%d steps", steps.count)
		}
	}
}

// stepFS calls step before each change of names, and before each write to a file.
type stepFS struct {
	vfs.FS
	step  func()
	count int
}

func (fs *stepFS) next() { fs.count++; fs.step() }

func (fs *stepFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	fs.next()
	f, err := fs.FS.Create(name, category)
	return stepFile{f, fs}, err
}

func (fs *stepFS) Rename(from, to string) error {
	fs.next()
	return fs.FS.Rename(from, to)
}

func (fs *stepFS) OpenDir(name string) (vfs.File, error) {
	if strings.HasPrefix(name, "store") {
		fs.next()
	}
	return fs.FS.OpenDir(name)
}

type stepFile struct {
	vfs.File
	fs *stepFS
}

func (f stepFile) WriteAt(b []byte, off int64) (int, error) {
	f.fs.next()
	return f.File.WriteAt(b, off)
}

func (f stepFile) Sync() error {
	f.fs.next()
	return f.File.Sync()
}
