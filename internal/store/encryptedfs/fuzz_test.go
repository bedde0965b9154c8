package encryptedfs

import (
	"bytes"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/host/hostfs"
)

// FuzzFile overwrites a part of an encrypted file and cuts it. Reading then fails, or returns what
// was written, with zeros for what is damaged. A file that has lost both headers is read as plain.
func FuzzFile(f *testing.F) {
	f.Add(uint16(0), []byte("weirCRYP\x02"), uint16(0))
	f.Add(uint16(headerStep+12), []byte{9}, uint16(1))
	f.Add(uint16(dataStart), []byte{0, 0, 0, 0}, uint16(blockSize))
	ring, written := unlocked(f, nil, Secret{Key: "key"}), bytes.Repeat([]byte("0123456789"), blockSize/4)
	f.Fuzz(func(t *testing.T, at uint16, damage []byte, cut uint16) {
		const name = "store/d/f"
		below := vfs.NewMem()
		write(t, open(t, below, ring), name, written)
		stored := read(t, below, name)
		copy(stored[int(at)%len(stored):], damage)
		stored = stored[:len(stored)-int(cut)%len(stored)]
		write(t, below, name, stored)
		got, err := hostfs.ReadFile(open(t, below, ring), name)
		if err != nil || bytes.Equal(got, stored) {
			return
		}
		for i, b := range got {
			if b != 0 && (i >= len(written) || b != written[i]) {
				t.Fatalf("byte %d was not written as %q", i, b)
			}
		}
	})
}
