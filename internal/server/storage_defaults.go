package server

import (
	"math"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/limits"
)

// What streams may use where the machine does not say what it has.
const (
	defaultMaxMemory = 4 << 30
	defaultMaxStore  = 1 << 40
)

// logRoom is the disk space that is set aside for the Raft log, whose files have 16 MiB. It keeps
// four files, and under load about sixteen before a checkpoint releases some.
const logRoom = (4 + 16) * 16 << 20

// withCapacity returns the configuration with the bounds for streams that it leaves out.
func (js *jetStream) withCapacity(old *config.Config) *config.Config {
	cfg := *old
	block := &cfg.JetStream
	if isUnset(block.MaxMemory) {
		block.MaxMemory, _ = js.capacity.get()
	}
	if isUnset(block.MaxStore) {
		if block.InMemory {
			block.MaxStore = block.MaxMemory
		} else {
			_, block.MaxStore = js.capacity.get()
		}
	}
	return &cfg
}

// capacity is the memory and the disk space that streams may use unless the configuration says so.
// It is measured when it is first needed.
type capacity struct {
	at storeFS

	mu            sync.Mutex
	memory, store int64
	free          uint64 // the fewest free bytes of the disk since the last measurement
	measured      bool
}

func (c *capacity) get() (memory, store int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.measured {
		c.memory, c.store, c.free = c.at.measureCapacity()
		c.measured = true
	}
	return c.memory, c.store
}

// grow measures the disk again if much more of it is free than before, and reports whether streams
// may now use much more. That happens when a server has started on a full disk and the operator has
// made room. The capacity never shrinks, because streams rely on it.
func (c *capacity) grow() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	disk, err := c.at.fs.GetDiskUsage(c.at.dir)
	if err != nil || !c.measured {
		return false
	}
	c.free = min(c.free, disk.AvailBytes)
	if disk.AvailBytes-c.free <= uint64(c.store/4) {
		return false
	}
	var store int64
	_, store, c.free = c.at.measureCapacity()
	if store-c.store <= c.store/8 {
		return false
	}
	c.store = store
	return true
}

// followDisk raises the default of max_file_store when the disk has got more room.
func (s *Server) followDisk() {
	js, block := s.js.Load(), &s.conf().JetStream
	if js.node == nil || !isUnset(block.MaxStore) || block.InMemory || !js.capacity.grow() {
		return
	}
	s.live.reloading.Lock()
	defer s.live.reloading.Unlock()
	if s.IsRunning() && s.js.Load() == js {
		s.updateJetStream(s.conf(), nil)
		s.log.Noticef("JetStream: the disk has more room, streams may now use %s", base.Size(js.node.Room().MaxStore))
	}
}

// measureCapacity returns what streams may use on this machine: three quarters of the free disk, as
// nats-server does, and half of the memory, as the garbage collector needs some of it. The log has
// its room first, and what is stored already counts as free, so that a server does not get less
// with each start.
func (at storeFS) measureCapacity() (memory, store int64, free uint64) {
	memory, store = defaultMaxMemory, defaultMaxStore
	if total := limits.Size(); total > 0 {
		memory = total / 2
	}
	if disk, err := at.fs.GetDiskUsage(at.dir); err == nil {
		room := int64(min(disk.AvailBytes, math.MaxInt64/2)) + storedBytes(at.fs, at.dir)
		store, free = (room-min(logRoom, room/4*3))/4*3, disk.AvailBytes
	}
	return memory, store, free
}

// warnOfSmallDisk says that the configuration promises streams more than the disk has: they would
// fill it before they are full.
func (at storeFS) warnOfSmallDisk(maxStore int64, log base.Logger) {
	disk, err := at.fs.GetDiskUsage(at.dir)
	if err != nil || isUnset(maxStore) || maxStore <= int64(min(disk.AvailBytes, math.MaxInt64)) {
		return
	}
	if room := int64(disk.AvailBytes) + storedBytes(at.fs, at.dir); maxStore > room {
		log.Warnf("max_file_store is %s, but streams can have no more than %s on the disk with %s: set it lower, or leave it out",
			base.Size(maxStore), base.Size(room), at.dir)
	}
}

func isUnset(bytes int64) bool { return bytes < 0 || bytes == math.MaxInt64 }

// storedBytes is the size of all files below dir. What cannot be read counts nothing.
func storedBytes(fs vfs.FS, dir string) (sum int64) {
	names, err := fs.List(dir)
	if err != nil {
		return 0
	}
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		info, err := fs.Stat(path)
		switch {
		case err != nil:
		case info.IsDir():
			sum += storedBytes(fs, path)
		default:
			sum += info.Size()
		}
	}
	return sum
}
