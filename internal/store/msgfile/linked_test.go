package msgfile

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// Stale bytes behind the last piece of a reused file may look like a piece of up to 4 GB. The
// reader must not allocate memory for it.
func TestPieceThatIsLongerThanItsFile(t *testing.T) {
	file := strings.Repeat("x", 100)
	in := windowReader{f: strings.NewReader(file), size: int64(len(file))}
	if _, err := in.read(40, 1<<30); !errors.Is(err, io.EOF) || cap(in.b) > 0 {
		t.Errorf("%v, with %d bytes of memory", err, cap(in.b))
	}
	if b, err := in.read(40, 60); err != nil || string(b) != file[40:] {
		t.Errorf("%q, %v", b, err)
	}
}

// linkedFile is a linked segment whose records all have the same payload.
type linkedFile struct {
	*File
	t       *testing.T
	body    []byte
	payload Payload
	disk    *watchedFile
}

// watchedFile counts the reads of a file, and calls duringRead or duringWrite once during the next
// read or write.
type watchedFile struct {
	vfs.File
	reads                   int
	duringRead, duringWrite func()
}

func call(f *func()) {
	if do := *f; do != nil {
		*f = nil
		do()
	}
}

func (f *watchedFile) ReadAt(b []byte, off int64) (int, error) {
	f.reads++
	n, err := f.File.ReadAt(b, off)
	call(&f.duringRead)
	return n, err
}

func (f *watchedFile) Write(b []byte) (int, error) {
	call(&f.duringWrite)
	return f.File.Write(b)
}

func (f *watchedFile) WriteAt(b []byte, off int64) (int, error) {
	call(&f.duringWrite)
	return f.File.WriteAt(b, off)
}

func newLinkedFile(t *testing.T) *linkedFile {
	t.Helper()
	fs := vfs.NewMem()
	p, err := OpenPayloads(fs, "payloads", 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { p.Close() })
	d, err := Open(fs, "payloads", Options{MaxOpen: 2, ManyDirty: 100, Payloads: p})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	r := p.Replica(StoreID{3, 4})
	f, err := d.Create(Key{1, 1}, r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(f.Release)
	r.Open(0)
	body := data(1)
	p.Put(3, 4, 1, body, 0)
	disk := &watchedFile{File: f.f}
	f.f = disk
	return &linkedFile{f, t, body, r.Take(1, body), disk}
}

// write writes a piece with a record for each head, and returns where the next one begins.
func (f *linkedFile) write(at int64, heads ...string) (end int64) {
	f.t.Helper()
	var b []byte
	var all []Link
	for _, head := range heads {
		b = append(b, head...)
		k := f.payload.Link(nil, f.body, 1)
		k.At = len(b)
		all = append(all, k)
	}
	if _, err := f.Write(b, at, all); err != nil {
		f.t.Fatal(err)
	}
	return at + int64(len(b)+len(heads)*len(f.body))
}

// wants checks the head of the record at an offset, and returns the offset of the next record.
func (f *linkedFile) wants(at int64, head string) (next int64) {
	f.t.Helper()
	b := make([]byte, 100)
	if n, err := (Reader{File: f.File}).ReadHead(b, at); err != nil || string(b[:n]) != head {
		f.t.Fatalf("%q, %v instead of %q", b[:n], err, head)
	}
	return at + int64(len(head)+len(f.body))
}

// TestHeadsBetweenPayloads reads the head of a record without its payload, also after the head was
// overwritten, and after a new piece has replaced a piece that a crash left.
func TestHeadsBetweenPayloads(t *testing.T) {
	f := newLinkedFile(t)
	end := f.write(HeadSize, "head1", "head2")
	f.write(end, "last")
	at := f.wants(HeadSize, "head1")
	f.wants(at, "head2")
	if err := f.Overwrite([]byte("-----"), at); err != nil {
		t.Fatal(err)
	}
	f.wants(at, "-----")
	f.write(HeadSize, "head3", "head4")
	f.wants(at, "head4")
}

// TestPieceWithOtherPayloads reads a record from a piece that has replaced a piece left by a crash,
// and that links to different payload bytes.
func TestPieceWithOtherPayloads(t *testing.T) {
	f := newLinkedFile(t)
	for _, body := range [][]byte{f.body[:100], f.body[100:200]} {
		k := f.payload.Link(nil, body, 1)
		k.At = 4
		if _, err := f.Write([]byte("head"), HeadSize, []Link{k}); err != nil {
			t.Fatal(err)
		}
		b := make([]byte, 104)
		if err := f.Read(b, HeadSize); err != nil || string(b) != "head"+string(body) {
			t.Errorf("%q, %v instead of %q", b, err, body)
		}
	}
}

// TestHeadsWhilePiecesAreWritten checks that the read-ahead behind a head caches no bytes of a
// piece that is being written or replaced at that time.
func TestHeadsWhilePiecesAreWritten(t *testing.T) {
	f := newLinkedFile(t)
	second := f.write(HeadSize, "head1")
	f.disk.duringWrite = func() { f.wants(HeadSize, "head1") }
	third := f.write(second, "head2")
	f.wants(second, "head2")
	f.write(third, "head3")

	f.where.Load().linked.forgetRead()
	f.disk.duringRead = func() { f.write(second, "head4") }
	f.wants(HeadSize, "head1")
	f.wants(second, "head4")
}

// TestHeadsAreReadTogether checks that reading consecutive heads takes few reads of the file. A
// stream at its limit reads heads in this way to remove its oldest messages.
func TestHeadsAreReadTogether(t *testing.T) {
	f := newLinkedFile(t)
	const records, pieces = 100, 3
	var heads []string
	end := int64(HeadSize)
	for piece := range pieces {
		for i := range records {
			heads = append(heads, fmt.Sprintf("head %d.%02d", piece, i))
		}
		end = f.write(end, heads[piece*records:]...)
	}
	at := int64(HeadSize)
	for _, head := range heads {
		at = f.wants(at, head)
	}
	if f.disk.reads > 2*pieces+records { // the last piece may still be written
		t.Errorf("%d reads of the file for %d heads", f.disk.reads, len(heads))
	}
}
