// Package limits returns how much this process may use: memory, processors and files.
package limits

import (
	"cmp"
	"fmt"
	"math"
	"runtime/debug"
	"strconv"
	"sync"

	"github.com/KimMachineGun/automemlimit/memlimit"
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
var systemSize = sync.OnceValue(func() int64 {
	group, _ := memlimit.FromCgroup() // 0 with an error: there is no limit, or none is known
	return lower(machineSize(vfs.Default), int64(group))
})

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

// machineSize returns the machine's memory, or 0 if it is not known. In a container of LXC, only
// this file shows the container's limit.
func machineSize(fs vfs.FS) int64 {
	text, _ := hostfs.ReadFile(fs, "/proc/meminfo") // only Linux has it
	var kib int64
	_, _ = fmt.Sscanf(string(text), "MemTotal: %d kB", &kib)
	return kib << 10
}

// lower returns the lower of two limits, where 0 stands for none.
func lower(a, b int64) int64 { return min(cmp.Or(a, b), cmp.Or(b, a)) }
