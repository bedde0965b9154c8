package main

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// paceCollector sets how far the heap may grow after each garbage collection. Go lets it double,
// which spreads the cost of following pointers. The messages of memory streams have no pointers,
// and would take twice their size for nothing. GOGC in the environment takes precedence.
func paceCollector() {
	if os.Getenv("GOGC") == "" {
		adaptGrowth(usualGrowth)
	}
}

const (
	usualGrowth = 100      // per cent; the default of GOGC
	freeGrowth  = 64 << 20 // a heap of up to this many bytes always grows as usual
)

// adaptGrowth replaces the current growth, and is called again after the next collection.
func adaptGrowth(current int) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/total:bytes"}}
	metrics.Read(samples)
	next := growthOf(samples[0].Value.Uint64(), samples[1].Value.Uint64())
	if next != current {
		debug.SetGCPercent(next)
	}
	runtime.AddCleanup(new(*byte), adaptGrowth, next)
}

// growthOf returns the growth in per cent for a heap of which the collector scans a part. It rounds
// up to steps of five, because each change stops the program for a moment.
func growthOf(live, scanned uint64) int {
	room := max(freeGrowth, 2*scanned+live/8)
	if room >= live {
		return usualGrowth
	}
	return int(room*20/live+1) * 5
}
