package offsite

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/klauspost/compress/s2"

	"weir/internal/store/backup"
)

// FuzzBackup reads a backup with arbitrary sections. It is either unreadable, or can be saved and
// read again.
func FuzzBackup(f *testing.F) {
	var head bytes.Buffer
	out := backup.NewWriter(&head, 1)
	if err := errors.Join(out.State(&backup.State{}), out.EndPart()); err != nil {
		f.Fatal(err)
	}
	f.Add([]byte(`{"account":"a","stream":"s","config":{"name":"s"},"parts":[{"first":1,"last":9,"messages":3,"random":"r"}]}`),
		head.Bytes(), []byte{2, 6})
	f.Fuzz(func(t *testing.T, doc, head, deleted []byte) {
		var lengths []byte
		//lint:ignore SA1019 Other programs and releases read this as S2.
		doc = s2.Encode(nil, doc)
		for _, section := range [][]byte{doc, head, deleted} {
			lengths = binary.AppendUvarint(lengths, uint64(len(section)))
		}
		b, err := decodeBackup(slices.Concat(lengths, doc, head, deleted))
		if err == nil {
			b.dir = ID{Account: "a", Stream: "s"}.dir()
			err = b.checkNames()
		}
		if errors.Is(err, errUnreadable) {
			return
		}
		for r := (rangeReader{text: deleted}); r.next(); {
		}
		data, err2 := b.encode()
		if err := errors.Join(err, err2); err != nil {
			t.Fatal(err)
		}
		if again, err := decodeBackup(data[headRoom:]); err != nil || !slices.Equal(again.Parts, b.Parts) {
			t.Fatalf("the parts %v read back as %v, %v", b.Parts, again, err)
		}
	})
}

// FuzzNames checks that any name becomes a safe path element that reads back, and that the point in
// an object's name does.
func FuzzNames(f *testing.F) {
	for _, name := range []string{"ORDERS", "../a b", "con", "=4", "backup-0001-00000000000000000007-20260102T120000Z-r"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		nameOf(name)
		e := element(name)
		if back, whole := nameOf(e); !isPlainName(e, '=', '.') || whole && back != name || !whole && len(e) != maxElement {
			t.Fatalf("%q has the element %q, which reads back as %q, %v", name, e, back, whole)
		}
		if kind, p, ok := parseObject(name); ok {
			if _, again, _ := parseObject(p.name(kind, "r")); again.Index != p.Index || again.History != p.History || again.Time.Unix() != p.Time.Unix() {
				t.Fatalf("%v reads back as %v", p, again)
			}
		}
	})
}
