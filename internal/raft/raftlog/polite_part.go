package raftlog

import (
	"sync/atomic"
	"time"
)

// politePart is how many bytes of payloads are written between two syncs while other replicas use
// the log. Their entries wait for one part, so parts should be small. But on a network volume each
// sync takes milliseconds however little it writes, and small parts would leave the disk idle.
//
// So a part is as large as the disk can store in the time of politeSyncs undisturbed syncs of the
// log.
type politePart struct {
	// undisturbed is the shortest recent sync of the log. Only the log's writer changes it.
	undisturbed atomic.Int64
	extra       int // bytes beyond politeBytes; it belongs to the detour
}

const (
	// politeBytes is the smallest part, which suits a local disk.
	politeBytes    = 256 << 10
	maxPoliteBytes = 2 << 20
	politeSyncs    = 5
)

func (p *politePart) bytes() int { return politeBytes + p.extra }

func (p *politePart) noteLogSync(took time.Duration) {
	if was := time.Duration(p.undisturbed.Load()); was > 0 {
		took = min(took, was+was/64+time.Microsecond)
	}
	p.undisturbed.Store(int64(took))
}

// noteStored takes the time in which some bytes were written and synced in parts.
func (p *politePart) noteStored(bytes int, took time.Duration) {
	parts := max((bytes+p.bytes()/2)/p.bytes(), 1)
	switch step := p.bytes() / 16; {
	case took/time.Duration(parts) >= politeSyncs*time.Duration(p.undisturbed.Load()):
		p.extra = max(p.extra-step, 0)
	case bytes >= p.bytes():
		p.extra = min(p.extra+step, maxPoliteBytes-politeBytes)
	}
}
