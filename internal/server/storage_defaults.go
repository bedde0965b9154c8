package server

import (
	"cmp"
	"math"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/diskwatch"
	"weir/internal/host/limits"
	"weir/internal/store/msgstore"
	"weir/internal/store/storedir"
)

// What streams may use where the machine does not say what it has.
const (
	defaultMaxMemory = 4 << 30
	defaultMaxStore  = 1 << 40
)

// withCapacity returns the configuration with the bounds for streams that it leaves out.
func (js *jetStream) withCapacity(old *config.Config) *config.Config {
	cfg := *old
	block := &cfg.JetStream
	if isUnset(block.MaxMemory) {
		block.MaxMemory = js.capacity.memory
	}
	if isUnset(block.MaxStore) {
		if block.InMemory {
			block.MaxStore = block.MaxMemory
		} else {
			block.MaxStore = js.defaultLimit()
		}
	}
	return &cfg
}

// defaultLimit returns the default of max_file_store. Until the node has opened, the store's size
// stands for what its streams have reserved.
func (js *jetStream) defaultLimit() int64 {
	if js.node == nil {
		return js.capacity.defaultLimit(js.capacity.stored())
	}
	return js.capacity.defaultLimit(js.node.Load().ReservedStore)
}

// capacity is the room that a store has on its disk. Measuring visits all files of the store, so it
// waits until the free space alone does not answer a question.
type capacity struct {
	at     storeFS
	memory int64 // the default of max_memory_store

	mu       sync.Mutex
	budget   diskwatch.Budget
	measured bool
	free     uint64 // the free bytes of the disk at the last measurement
	// promised is the budget behind the default of max_file_store. Streams rely on that, so room
	// that others take later does not lower it.
	promised diskwatch.Budget
}

// newCapacity gives memory streams half of the memory, as the garbage collector needs some of it.
func newCapacity(at storeFS) *capacity {
	return &capacity{at: at, memory: cmp.Or(limits.Size()/2, defaultMaxMemory)}
}

// enough returns the budget. If the free space alone gives a budget that suffices, it returns that.
func (c *capacity) enough(suffices func(diskwatch.Budget) bool) diskwatch.Budget {
	if disk, err := c.at.fs.GetDiskUsage(c.at.dir); err == nil && suffices(diskwatch.Divide(disk, 0, 0)) {
		return diskwatch.Divide(disk, 0, 0)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.budgetLocked()
}

// budgetLocked measures again if the free space has changed by a 64th of the usable space, because
// other programs may have taken or freed that.
func (c *capacity) budgetLocked() diskwatch.Budget {
	disk, err := c.at.fs.GetDiskUsage(c.at.dir)
	change := max(disk.AvailBytes, c.free) - min(disk.AvailBytes, c.free)
	if !c.measured || err == nil && change > uint64(c.budget.Usable/64) {
		c.budget, c.free = c.at.measure()
		c.measured = true
	}
	return c.budget
}

func (c *capacity) stored() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	usable := c.budgetLocked().Usable
	return usable - int64(c.free)
}

func (c *capacity) logRoom() int64 {
	return c.enough(func(b diskwatch.Budget) bool { return b.Log == diskwatch.MaxLog }).Log
}

// roomFor returns how many of the wanted bytes streams can hold.
func (c *capacity) roomFor(wanted int64) int64 {
	return min(wanted, c.enough(func(b diskwatch.Budget) bool { return b.Streams >= wanted }).Streams)
}

// defaultLimit is the room for streams, which follows the size of the index. It is at most three
// quarters of the usable space, as in nats-server, and at least three quarters of what the largest
// log would leave. It grows when the disk has much more room, as when the operator has made some.
//
// A fuller disk has a little less usable space, because the file system's own records grow. So the
// limit covers what streams have reserved before, but takes at most a fifth of the log's room.
//
// It is never 0, which is the operator's word that the server has no volume.
func (c *capacity) defaultLimit(reserved int64) int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	b := c.budgetLocked()
	if b.Streams == math.MaxInt64 {
		return defaultMaxStore
	}
	if b.Usable-c.promised.Usable > c.promised.Usable/8 {
		c.promised = b
	}
	p := c.promised
	most := p.Usable / 4 * 3
	room := max(p.Streams+p.Index-b.Index, (p.Usable-min(diskwatch.MaxLog, most))/4*3)
	return max(min(room, most), min(reserved, room+p.Log/5), 1)
}

// measure returns the budget of the store, and the free bytes of its disk. What is stored counts as
// usable, so that a server does not get less with each start.
func (at storeFS) measure() (diskwatch.Budget, uint64) {
	disk, err := at.fs.GetDiskUsage(at.dir)
	if err != nil {
		return diskwatch.Budget{Log: diskwatch.MaxLog, Streams: math.MaxInt64}, 0
	}
	stored := storedBytes(at.fs, at.dir) + diskwatch.Reserved(at.fs, at.dir, disk)
	index := storedBytes(at.fs, at.fs.PathJoin(at.dir, storedir.StreamsDir, msgstore.IndexDir))
	return diskwatch.Divide(disk, stored, index), disk.AvailBytes
}

// followDisk keeps the default of max_file_store in step with the disk, and logs when the streams'
// limits no longer fit.
func (s *Server) followDisk() {
	js, block := s.js.Load(), &s.conf().JetStream
	if js.node == nil || block.InMemory {
		return
	}
	if old := js.node.Room().MaxStore; isUnset(block.MaxStore) && js.defaultLimit() != old {
		s.live.reloading.Lock()
		if s.IsRunning() && s.js.Load() == js {
			js.updateNode(s.conf())
		}
		s.live.reloading.Unlock()
		if limit := js.node.Room().MaxStore; limit-old > old/8 {
			s.log.Noticef("JetStream: streams may now use %s of the disk", base.Size(limit))
		}
	}
	reserved, room := js.reservations()
	if told := js.toldReserved.Swap(reserved); reserved > room && reserved > told {
		s.log.Warnf("JetStream: the max_bytes of the file streams add up to %s, but this server has room for %s. "+
			"Streams may refuse messages before they drop old ones. Lower max_bytes, or provide more room", base.Size(reserved), base.Size(room))
	}
}

// followDiskEvery is short, because followDisk reports a limit when it is set.
const followDiskEvery = time.Second

// reservations returns the sum of max_bytes of the file streams on this server, and how much of it
// the disk and max_file_store allow.
func (js *jetStream) reservations() (reserved, room int64) {
	reserved = js.node.Load().ReservedStore
	return reserved, min(js.capacity.roomFor(reserved), js.node.Room().MaxStore)
}

// warnOfSmallDisk says that the configuration promises streams more than the disk has: they would
// fill it before they are full.
func (c *capacity) warnOfSmallDisk(maxStore int64, log base.Logger) {
	if isUnset(maxStore) {
		return
	}
	if room := c.roomFor(maxStore); room < maxStore {
		log.Warnf("max_file_store is %s, but streams can have no more than %s on the disk with %s: set it lower, or leave it out",
			base.Size(maxStore), base.Size(room), c.at.dir)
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
