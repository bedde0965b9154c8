package raftlog

import (
	"encoding/binary"
	"time"

	"weir/internal/base"
)

// detour writes the data of large entries to the payload files on its own goroutine. The writer
// then only writes references, so the entries of other replicas do not have to wait.
//
// A batch with large entries leaves the writer for the detour and returns with the references.
// Until it returns, later batches of the same replica take the detour too, so that they are written
// in order.
//
// On a disk that has megabytes to write, a small sync waits for all of them. So while other
// replicas use the log, payloads are synced after every politePart and before the batch returns.
// Otherwise they are synced all at once, concurrently with the log.
type detour struct {
	l     *Log
	queue *base.Queue[pending]
	done  chan struct{}

	// The following fields belong to the writer. away counts the batches that have not returned.
	away int
	// other is the last replica that wrote to the log without a detour, and otherAt is when it did.
	other   *Group
	otherAt time.Time
}

// politeTime is how long after its last entry a replica still counts as using the log.
const politeTime = time.Second

func newDetour(l *Log) *detour {
	d := &detour{l: l, queue: base.NewQueue[pending](), done: make(chan struct{})}
	go d.run()
	return d
}

// end stops the goroutine and waits for it. No batch may be on the detour.
func (d *detour) end() {
	d.queue.Close()
	<-d.done
}

// takes reports whether p goes on the detour. The writer calls it for every batch, in order.
func (d *detour) takes(p *pending, large bool) bool {
	switch {
	case p.returned:
		d.away--
		p.g.away--
		return false
	case p.g == nil || p.g.away == 0 && (!large || d.l.err != nil):
		if len(p.batch.Entries) > 0 {
			d.other, d.otherAt = p.g, d.l.opts.Clock.Now()
		}
		return false
	}
	d.away++
	p.g.away++
	p.large = large
	p.polite = d.other != nil && d.other != p.g && d.l.opts.Clock.Now().Sub(d.otherAt) < politeTime
	if large {
		d.l.shared.Store(p.polite)
	}
	d.queue.Push(*p)
	return true
}

// IsShared reports whether other replicas were using the log when the last large entry arrived.
func (l *Log) IsShared() bool { return l.shared.Load() }

// run is the goroutine that writes payloads.
func (d *detour) run() {
	defer close(d.done)
	var next []pending
	for ok := true; ok; next, ok = d.queue.Pop(next[:0], 1) {
		for i := range next {
			d.put(&next[i])
			d.giveBack(&next[i])
		}
		clear(next)
	}
}

// put writes the large entries of a batch to the payloads, and records in p.refs the references
// that replace their data in the log.
func (d *detour) put(p *pending) {
	if !p.large || d.l.Err() != nil {
		return
	}
	b, part, begun := &p.batch, 0, d.l.opts.Clock.Elapsed()
	if p.polite {
		part = d.l.part.bytes()
	}
	for i, e := range b.Entries {
		if len(e.Data) < d.l.opts.PayloadEntry {
			continue
		}
		ref := d.l.opts.Payloads.Put(b.Group, b.Replica, e.GetIndex(), e.Data, part)
		if ref == nil {
			continue
		}
		if p.refs == nil {
			p.refs = make([][]byte, len(b.Entries))
		}
		p.refs[i] = append(binary.AppendUvarint(nil, uint64(len(e.Data))), ref...)
		p.payloads += len(e.Data)
	}
	d.l.stats.bytes.Add(uint64(p.payloads))
	if p.polite && p.payloads > 0 {
		p.lost = d.l.opts.Payloads.Sync()
		d.l.part.noteStored(p.payloads, d.l.opts.Clock.Elapsed()-begun)
		p.payloads = 0
	}
}

// giveBack returns a batch to the writer.
func (d *detour) giveBack(p *pending) {
	d.l.mu.Lock()
	defer d.l.mu.Unlock()
	p.returned = true
	d.l.returned = append(d.l.returned, *p)
	d.l.wakeWriter()
}
