package server_test

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// sizedDisk is a disk that reports the free bytes that a test sets.
type sizedDisk struct {
	vfs.FS
	free *atomic.Uint64
}

func (d sizedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free.Load(), TotalBytes: 1 << 40}, nil
}

// A server that starts on a nearly full disk raises its default storage limit when space is freed
// later.
func TestDefaultStoreGrowsWithTheDisk(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		disk, machine := sizedDisk{vfs.NewMem(), new(atomic.Uint64)}, servertest.Machine(t)
		disk.free.Store(200 << 20)
		machine.Disk = disk
		cfg, err := config.Parse(`listen: "127.0.0.1:-1", jetstream { store_dir: "/store" }`, "test")
		if err != nil {
			t.Fatal(err)
		}
		s, err := server.New(cfg, base.NopLogger{}, machine)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(s.Shutdown)
		if err := s.Start(); err != nil {
			t.Fatal(err)
		}
		if got := s.Node().Room().MaxStore; got > 100<<20 {
			t.Fatalf("streams may use %d bytes of a full disk", got)
		}
		disk.free.Store(100 << 30)
		basetest.Until(t, "streams may use the new room", func() bool { return s.Node().Room().MaxStore > 70<<30 })
		disk.free.Store(1 << 30)
		time.Sleep(time.Minute)
		if s.Node().Room().MaxStore < 70<<30 {
			t.Errorf("the limit has shrunk to %d", s.Node().Room().MaxStore)
		}
	})
}
