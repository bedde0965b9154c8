package server

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
)

type diskWithoutRoom struct{ vfs.FS }

func (diskWithoutRoom) GetDiskUsage(string) (vfs.DiskUsage, error) { return vfs.DiskUsage{}, nil }

// Only the operator can set max_file_store to 0, which lets a cluster continue without a majority.
func TestFullDiskDoesNotRuleOutFiles(t *testing.T) {
	for _, fs := range []vfs.FS{vfs.NewMem(), diskWithoutRoom{vfs.NewMem()}} {
		if limit := newCapacity(storeFS{fs: fs, dir: "store"}).defaultLimit(0); limit <= 0 {
			t.Errorf("%T: the limit is %d", fs, limit)
		}
	}
}
