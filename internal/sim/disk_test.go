package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/host/faultfs"
	"weir/internal/host/hostfs"
)

// disk is a node's file system. A power loss discards data that was not synced.
type disk struct {
	mem *faultfs.FS
	// mayForget is set once a bit was flipped, because the Raft log may then lose its last entries.
	mayForget atomic.Bool
	// capacity, if it is set before the node starts, makes the disk a smallDisk of so many bytes.
	capacity atomic.Uint64

	mu   sync.Mutex
	rand *rand.Rand
	slow time.Duration // upper bound of what a sync of the Raft log takes
	hang hang
}

func newDisk(r *rand.Rand) *disk {
	return &disk{mem: faultfs.New(), rand: r, slow: time.Millisecond}
}

// loseUnsynced replaces the disk's contents with the state after a crash. All synced data survives,
// and each unsynced block survives with a chance of percent in 100. With 100, only the process has
// ended. Later writes to the old contents have no effect.
func (d *disk) loseUnsynced(percent int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if percent < 100 {
		d.mem = d.mem.Restart(vfs.CrashCloneCfg{UnsyncedDataPercent: percent, RNG: d.rand})
		return
	}
	mem, err := d.mem.Kill()
	if err != nil {
		panic(err) // copying files in memory cannot fail
	}
	d.mem = mem
}

// damage flips a bit in a random file whose path contains part. It returns the file's name and the
// offset, or the empty string if it flipped nothing.
func (d *disk) damage(part string) (string, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mayForget.Store(true)
	var names []string
	if err := d.find(storeDir, &names); err != nil {
		return "", err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.Contains(name, part) })
	if len(names) == 0 {
		return "", nil
	}
	name := names[d.rand.IntN(len(names))]
	f, err := d.mem.OpenReadWrite(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return "", err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil || info.Size() == 0 {
		return "", err
	}
	at, b := d.rand.Int64N(info.Size()), make([]byte, 1)
	if _, err := f.ReadAt(b, at); err != nil {
		return "", err
	}
	b[0] ^= 1 << d.rand.IntN(8)
	if _, err := f.WriteAt(b, at); err != nil {
		return "", err
	}
	return fmt.Sprintf("%s at %d of %d", name, at, info.Size()), f.Sync()
}

// find lists all files below dir. The caller holds mu.
func (d *disk) find(dir string, names *[]string) error {
	list, err := d.mem.List(dir)
	if err != nil {
		return err
	}
	slices.Sort(list)
	for _, name := range list {
		path := d.mem.PathJoin(dir, name)
		info, err := d.mem.Stat(path)
		switch {
		case err != nil:
			return err
		case info.IsDir():
			if err := d.find(path, names); err != nil {
				return err
			}
		default:
			*names = append(*names, path)
		}
	}
	return nil
}

func (d *disk) contents() *faultfs.FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mem
}

// fs is the file system as the node sees it until the next crash. Syncs of the Raft log take time.
// Other syncs do not: they may run under a mutex, for which virtual time does not pass.
func (d *disk) fs() vfs.FS {
	d.mu.Lock()
	defer d.mu.Unlock()
	var files vfs.FS = d.mem
	if d.capacity.Load() > 0 {
		files = smallDisk{files, d}
	}
	return &hostfs.Layer{FS: files, Opened: func(name string, f vfs.File) vfs.File {
		if !strings.Contains(name, "/raft/") {
			return f
		}
		return &slowFile{f, d}
	}}
}

func (d *disk) setSlow(bound time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slow = bound
}

func (d *disk) latency() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Duration(d.rand.Int64N(int64(d.slow))) + 10*time.Microsecond
}

// slowFile waits before and after it syncs, so that a crash may come on either side.
type slowFile struct {
	vfs.File
	disk *disk
}

func (f *slowFile) ReadCached(b []byte, off int64) error { return hostfs.ReadCached(f.File, b, off) }

func (f *slowFile) slowly(sync func() error) error {
	sleep(f.disk.latency())
	f.disk.hang.wait()
	err := sync()
	sleep(f.disk.latency())
	return err
}

func (f *slowFile) Sync() error     { return f.slowly(f.File.Sync) }
func (f *slowFile) SyncData() error { return f.slowly(f.File.SyncData) }
