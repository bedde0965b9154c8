package rafthost

import (
	"slices"
	"sync"

	"weir/internal/base"
)

// flushBytes is the size at which a frame is sent without waiting for more.
const flushBytes = 512 << 10

// outboxes gather the records for each peer into frames.
type outboxes struct {
	transport Transport
	mu        sync.RWMutex
	boxes     map[destination]*outbox
}

// destination says where a frame goes. Large messages have separate frames, so that small messages
// do not wait for them.
type destination struct {
	node  base.NodeID
	large bool
}

// outbox is the frame that is being filled for one destination. The lock is held while the
// transport takes a frame, which keeps the frames in order. The transport does not block.
type outbox struct {
	to  destination
	mu  sync.Mutex
	buf []byte
}

// frameKept is the largest buffer that is reused for the next frame.
const frameKept = 2 * flushBytes

func (o *outboxes) init(t Transport) {
	o.transport = t
	o.boxes = map[destination]*outbox{}
}

func (o *outboxes) box(to destination) *outbox {
	o.mu.RLock()
	b := o.boxes[to]
	o.mu.RUnlock()
	if b != nil {
		return b
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if b = o.boxes[to]; b == nil {
		b = &outbox{to: to}
		o.boxes[to] = b
	}
	return b
}

// add appends a record of about size bytes to the node's frame. The caller flushes
// the returned box.
func (o *outboxes) add(to destination, kind recordKind, size int, fill func([]byte) []byte) *outbox {
	b := o.box(to)
	b.mu.Lock()
	b.buf = appendRecord(slices.Grow(b.buf, size), kind, fill)
	if len(b.buf) >= flushBytes {
		o.sendLocked(b)
	}
	b.mu.Unlock()
	return b
}

func (o *outboxes) flush(b *outbox) {
	b.mu.Lock()
	o.sendLocked(b)
	b.mu.Unlock()
}

func (o *outboxes) sendLocked(b *outbox) bool {
	if len(b.buf) == 0 {
		return true
	}
	var sent bool
	if b.to.large {
		sent = o.transport.SendLarge(b.to.node, len(b.buf), func(dst []byte) []byte { return append(dst, b.buf...) })
	} else {
		sent = o.transport.Send(b.to.node, b.buf)
	}
	b.buf = b.buf[:0]
	if cap(b.buf) > frameKept {
		b.buf = nil
	}
	return sent
}

// now sends a record at once. It returns false if the frame was dropped.
func (o *outboxes) now(to base.NodeID, kind recordKind, fill func([]byte) []byte) bool {
	b := o.box(destination{node: to})
	b.mu.Lock()
	defer b.mu.Unlock()
	b.buf = appendRecord(b.buf, kind, fill)
	return o.sendLocked(b)
}

// large sends a record of about size bytes at once, after the records that already wait for the
// link for large frames. It returns false if the frame was dropped.
func (o *outboxes) large(to base.NodeID, kind recordKind, size int, fill func([]byte) []byte) bool {
	b := o.box(destination{to, true})
	b.mu.Lock()
	defer b.mu.Unlock()
	return o.sendLocked(b) && o.transport.SendLarge(to, recordOverhead+size, func(dst []byte) []byte {
		return appendRecord(append(dst, frameVersion), kind, fill)
	})
}
