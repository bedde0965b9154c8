package raftlog

// WriteHere must follow the append of a batch with CallerWrites. It writes and completes the batch
// on the caller's goroutine, which saves waking the writer. It leaves the batch to the writer if
// that is busy, if other batches wait, or if the write needs the next file.
func (l *Log) WriteHere() {
	select {
	case l.writing <- struct{}{}:
		defer l.writing.Unlock()
	default:
		l.wakeWriter()
		return
	}
	w := l.writer
	if !w.takeOwn() {
		l.wakeWriter()
		return
	}
	w.process(w.items)
	clear(w.items)
	w.spare.poll(w)
	w.markLater()
	if l.reclaim.Load() {
		l.wakeWriter()
	}
}

// takeOwn takes the queue if it has nothing but a batch for WriteHere.
func (w *writer) takeOwn() bool {
	l := w.l
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed || len(l.queue) != 1 || len(l.returned) > 0 {
		return false
	}
	if p := &l.queue[0]; !p.batch.CallerWrites || !w.hasRoomFor(int(p.size)) {
		return false
	}
	w.items, l.queue = l.queue, w.items[:0]
	return true
}
