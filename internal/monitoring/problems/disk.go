package problems

import "time"

const (
	// The free space is sampled every diskStep. Its trend is that of the last diskSpan, and counts
	// once it covers leastDiskSpan.
	diskStep, leastDiskSpan, diskSpan = 10 * time.Minute, 30 * time.Minute, 6 * time.Hour
	// A disk is filling if less than fillingShare is free, and that lasts less than fillingTime.
	fillingShare, fillingTime = 0.4, 24 * time.Hour
)

// diskHistory is what a Finder remembers of its server's disk.
type diskHistory struct {
	samples []diskSample // the oldest first
	failed  bool         // the disk was full or stalled at the last search
	// failedUntil is the last time at which the disk may have been full or stalled.
	failedUntil time.Time
}

type diskSample struct {
	at   time.Time
	free uint64
}

func (h *diskHistory) note(f *Facts, now time.Time) {
	fails := f.DiskFull != "" || f.DiskStalled != ""
	if fails || h.failed {
		h.failedUntil = now
	}
	h.failed = fails
	for len(h.samples) > 0 && now.Sub(h.samples[0].at).Abs() > diskSpan { // the clock may be set back
		h.samples = h.samples[1:]
	}
	if n := len(h.samples); f.DiskSize > 0 && (n == 0 || now.Sub(h.samples[n-1].at) >= diskStep) {
		h.samples = append(h.samples, diskSample{now, f.DiskFree})
	}
}

// fullIn returns how long the free space of a filling disk lasts, and 0 for any other disk.
func (h *diskHistory) fullIn(f *Facts, now time.Time) time.Duration {
	if len(h.samples) == 0 || float64(f.DiskFree) >= fillingShare*float64(f.DiskSize) {
		return 0
	}
	first := h.samples[0]
	span := now.Sub(first.at)
	if span < leastDiskSpan || f.DiskFree >= first.free {
		return 0
	}
	left := float64(span) * float64(f.DiskFree) / float64(first.free-f.DiskFree)
	if left >= float64(fillingTime) {
		return 0
	}
	return time.Duration(left)
}
