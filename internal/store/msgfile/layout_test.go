package msgfile

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// TestLayouts writes the same records to a plain, a packed and a linked file, and reads them at any
// offset, before and after the files were opened again.
func TestLayouts(t *testing.T) {
	fs, rng := vfs.NewMem(), rand.New(rand.NewPCG(1, 2))
	must := func(err error) {
		if err != nil {
			t.Helper()
			t.Fatal(err)
		}
	}
	open := func() (*Payloads, *Dir) {
		p, err := OpenPayloads(fs, "payloads", 8<<10)
		must(err)
		must(fs.MkdirAll("segments", 0o755))
		d, err := Open(fs, "segments", Options{MaxOpen: 2, ManyDirty: 100, Payloads: p})
		must(err)
		return p, d
	}
	p, d := open()
	var files []*File
	for id := range uint64(3) {
		f, err := d.Create(Key{1, id}, []*Replica{nil, nil, p.Replica(StoreID{3, 4})}[id])
		must(err)
		files = append(files, f)
	}
	p.Replica(StoreID{3, 4}).Open(0)
	packer := NewPacker(files[1])
	all := make([]byte, HeadSize) // the file's head, which is not compared
	for index := uint64(1); index <= 40; index++ {
		var records, rest []byte // rest is records without the linked bodies
		var links []Link
		entry := bytes.Repeat(fmt.Appendf(nil, "%d of %d ", index, rng.Uint32()), 300)
		p.Put(3, 4, index, entry, 0)
		payload := p.Replica(StoreID{3, 4}).Take(index, entry)
		for body := range slices.Chunk(entry, 100) {
			head := fmt.Appendf(nil, "head %d.", len(body))
			records, rest = append(append(records, head...), body...), append(rest, head...)
			k := payload.Link(nil, body, 1)
			if rng.IntN(4) > 0 {
				k.At = len(rest)
				links = append(links, k)
			} else {
				rest = append(rest, body...)
			}
		}
		_, err := files[0].Write(slices.Clone(records), int64(len(all)), nil)
		must(err)
		must(packer.Write(records))
		_, err = files[2].Write(rest, int64(len(all)), links)
		must(err)
		all = append(all, records...)
	}
	_, err := packer.Finish([]byte("table"))
	must(err)
	all = append(all, "table"...)
	for _, i := range []int{0, 2} {
		_, err := files[i].Write([]byte("table"), int64(len(all)-5), nil)
		must(err)
	}
	check := func(d *Dir) {
		for range 300 {
			id := rng.Uint64N(3)
			f, err := d.Open(Key{1, id})
			must(err)
			from := HeadSize + rng.IntN(len(all)-HeadSize-5)
			b := make([]byte, rng.IntN(len(all)-5-from)+1)
			if err := f.Read(b, int64(from)); err != nil || !bytes.Equal(b, all[from:from+len(b)]) {
				t.Fatalf("file %d, %d bytes at %d: %v", id, len(b), from, err)
			}
			b = make([]byte, 5)
			if err := f.Read(b, int64(len(all)-5)); err != nil || string(b) != "table" {
				t.Fatalf("file %d ends in %q, %v", id, b, err)
			}
			if err := f.Read(b, int64(len(all)-4)); !base.IsCorrupt(err) {
				t.Fatalf("file %d can be read behind its end: %v", id, err)
			}
			f.Release()
		}
	}
	check(d)
	for _, f := range files {
		f.Release()
	}
	must(d.Close())
	must(p.Close())
	p, d = open()
	check(d)

	erased := bytes.Repeat([]byte{'-'}, 3000)
	for _, id := range []uint64{0, 2} {
		f, err := d.Open(Key{1, id})
		must(err)
		must(f.Overwrite(erased, 5000))
		f.Release()
	}
	f, err := d.Open(Key{1, 1})
	must(err)
	must(f.Wipe())
	f.Release()
	want := slices.Concat(all[:5000], erased, all[8000:])
	for _, id := range []uint64{0, 2} {
		f, err := d.Open(Key{1, id})
		must(err)
		b := make([]byte, len(all)-HeadSize)
		if err := f.Read(b, HeadSize); err != nil || !bytes.Equal(b, want[HeadSize:]) {
			t.Errorf("file %d differs after bytes were overwritten: %v", id, err)
		}
		f.Release()
	}
	must(d.Close())
	must(p.Close())
}
