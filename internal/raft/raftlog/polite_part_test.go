package raftlog

import (
	"testing"
	"time"
)

func TestPolitePartFollowsTheDisk(t *testing.T) {
	var p politePart
	for _, disk := range []struct {
		sync, perMiB time.Duration
		least, most  int // KiB
	}{
		{200 * time.Microsecond, 2 * time.Millisecond, 256, 256},
		{time.Millisecond, 3 * time.Millisecond, 600, 800},
		{10 * time.Millisecond, time.Millisecond, 2048, 2048},
		{time.Millisecond, 20 * time.Millisecond, 256, 256},
	} {
		for range 500 {
			took := 3*disk.sync + disk.perMiB*time.Duration(p.bytes())>>20 // with the journal's writes
			p.noteLogSync(took)
			p.noteLogSync(disk.sync)
			p.noteStored(p.bytes(), took)
		}
		if got := p.bytes() >> 10; got < disk.least || got > disk.most {
			t.Errorf("%+v: %d KiB", disk, got)
		}
	}
}
