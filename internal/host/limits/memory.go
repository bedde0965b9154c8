// Package limits returns how much this process may use: memory, processors and files.
package limits

import (
	"cmp"
	"math"
	"path"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/host/hostfs"
)

// Size returns the bytes of memory that this process may use: the machine's memory, or the lower
// limit of a container or service. A still lower limit of the garbage collector, as GOMEMLIMIT sets
// it, counts as the collector's share of that size. Size returns 0 if no limit is known.
func Size() int64 {
	return withGoLimit(addressable(systemSize(), strconv.IntSize), debug.SetMemoryLimit(-1))
}

// systemSize is read once, as the limit of the garbage collector and Sizes are set once.
var systemSize = sync.OnceValue(func() int64 { return size(vfs.Default) })

// addressable lowers a size to what a process can use. With 32 bits, Linux may give it only 2 GiB
// of addresses, which the program and its stacks need, too.
func addressable(size int64, bits int) int64 {
	const most = 3 << 29
	if bits == 32 {
		return min(cmp.Or(size, most), most)
	}
	return size
}

// GoShare returns how much of size the garbage collector should use. The rest is for memory that Go
// does not count, such as the buffers of sockets.
func GoShare(size int64) int64 { return size / 10 * 8 }

func withGoLimit(size, goLimit int64) int64 {
	if goLimit < GoShare(cmp.Or(size, math.MaxInt64)) {
		return goLimit / 8 * 10
	}
	return size
}

func size(fs vfs.FS) int64 {
	read := func(name string) string {
		text, _ := hostfs.ReadFile(fs, name) // a missing file means no known limit
		return string(text)
	}
	// ECS limits the group above the container's, which shows only in this line.
	_, inherited, _ := strings.Cut(read("/sys/fs/cgroup/memory/memory.stat"), "hierarchical_memory_limit")
	limits := []int64{meminfoTotal(read("/proc/meminfo")), firstNumber(inherited)}
	for _, file := range limitFiles(read("/proc/self/cgroup")) {
		limits = append(limits, firstNumber(read(file)))
	}
	limits = slices.DeleteFunc(limits, func(limit int64) bool { return limit <= 0 })
	if len(limits) == 0 {
		return 0
	}
	return slices.Min(limits)
}

// limitFiles returns the files with the memory limits of this process's control groups and of their
// parents. cgroups is the content of /proc/self/cgroup, which has a line "number:controllers:path"
// for each group. In a container the path may be the host's, and the container's limits are then in
// the root's files.
func limitFiles(cgroups string) []string {
	const v2, v1 = "/sys/fs/cgroup", "/sys/fs/cgroup/memory"
	files := []string{v2 + "/memory.max", v1 + "/memory.limit_in_bytes"}
	for line := range strings.Lines(cgroups) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		for ; len(group) > 1 && !strings.Contains(group, ".."); group = path.Dir(group) {
			switch {
			case controllers == "":
				files = append(files, v2+group+"/memory.max")
			case slices.Contains(strings.Split(controllers, ","), "memory"):
				files = append(files, v1+group+"/memory.limit_in_bytes")
			}
		}
	}
	return files
}

func meminfoTotal(text string) int64 {
	_, rest, ok := strings.Cut(text, "MemTotal:")
	if !ok {
		return 0
	}
	return firstNumber(rest) << 10 // it is in KiB
}

// firstNumber is the number that text begins with; 0 if there is none, as for "max".
func firstNumber(text string) int64 {
	fields := strings.Fields(text)
	if len(fields) == 0 {
		return 0
	}
	n, err := strconv.ParseInt(fields[0], 10, 64)
	if err != nil {
		return 0
	}
	return n
}
