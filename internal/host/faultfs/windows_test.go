package faultfs

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/host/hostfs"
)

func TestWriteFileWaitsForAReader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fs, begun := New(), time.Now()
		reader, err := fs.Create("f", "")
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(100*time.Millisecond, func() { reader.Close() })
		if err := hostfs.WriteFile(fs, "f", nil); err != nil || time.Since(begun) < 100*time.Millisecond {
			t.Errorf("after %v: %v", time.Since(begun), err)
		}
	})
}
