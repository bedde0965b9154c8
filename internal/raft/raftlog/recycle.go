package raftlog

import (
	"errors"
	"fmt"
	"time"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
)

// recycler prepares the next file once the current file is partly full, so that it is ready when
// the current file is full. A goroutine prepares the file, at most one at a time. All methods run
// on the writer goroutine.
type recycler struct {
	ready *segment
	// making is not nil while the goroutine is at work; it delivers one result.
	making chan recycleResult
	// free lists the files that are no longer needed, oldest first. They are recycled or deleted in
	// that order. busy means that the goroutine is working on the first, which stays in the list
	// until that is done.
	free []string
	busy bool
	// startAt is the offset in the current file at which the preparation of the next file starts.
	startAt int64
	// firstFresh is the lowest number of a file that may be recycled; see Log.Retire.
	firstFresh uint64
	// most is the recent peak of the number of files in use.
	most int
}

// recycleResult is the outcome of preparing a file.
type recycleResult struct {
	seg *segment
	err error
}

// minFree files may always wait to be recycled. Up to maxFree may wait when a checkpoint releases
// many files that will soon be needed again, because creating a file takes as long as filling it.
// Further files are deleted.
const (
	minFree = 2
	maxFree = 16
)

// used notes how many files are in use.
func (s *recycler) used(files int) { s.most = max(s.most, files) }

// calmDown lets the recorded peak decay. It is called periodically.
func (s *recycler) calmDown() { s.most = max(s.most-1, 0) }

// recycleParts determines when the next file is prepared: when 1/recycleParts of the current file
// is full. The rest of the file leaves enough time, and a little used log has no next file.
const recycleParts = 4

// poll collects the goroutine's result if there is one, and starts to prepare the next file if none
// is ready and it is time.
func (s *recycler) poll(w *writer) {
	if s.making != nil {
		select {
		case r := <-s.making:
			s.receive(w, r)
		default:
			return
		}
	}
	if s.ready == nil && w.off >= s.startAt && w.l.err == nil {
		s.start(w)
	}
}

func (s *recycler) start(w *writer) {
	var recycle string
	s.busy = s.deleteRetired(w) && len(s.free) > 0
	if s.busy {
		recycle = s.free[0]
	}
	m, number := w.maker, w.next
	result := make(chan recycleResult, 1)
	s.making = result
	go func() {
		seg, err := m.make(number, recycle)
		result <- recycleResult{seg, err}
	}()
}

func (s *recycler) receive(w *writer, r recycleResult) {
	s.making = nil
	if r.err != nil {
		if w.l.SpaceErr() == nil {
			w.l.opts.Logger.Warnf("next raft log file cannot be made: %v", r.err)
		}
		w.l.spaceErr.Store(&r.err)
		s.startAt = w.off + max(w.seg.size/16, 1)
		return
	}
	if s.busy {
		s.free = s.free[1:]
	}
	if r.seg == nil {
		return
	}
	w.l.spaceErr.Store(nil)
	s.ready = r.seg
	w.next++
}

// take returns the next file, waiting for it if needed.
func (s *recycler) take(w *writer) (*segment, error) {
	for try := 0; s.ready == nil; try++ {
		if s.making == nil {
			if err := w.l.SpaceErr(); try > 1 && !w.awaitRoom(err) {
				return nil, fmt.Errorf("raft log needs a file: %w", err)
			}
			s.start(w)
		}
		s.receive(w, <-s.making)
	}
	next := s.ready
	s.ready, s.startAt = nil, next.size/recycleParts
	return next, nil
}

// roomPause is the pause between two attempts to create a file while the disk is full.
const roomPause = 200 * time.Millisecond

// awaitRoom pauses if the next file cannot be created because the disk is full. Waiting loses
// nothing, and others may free space. It returns false if the error has another cause or the log is
// being closed.
func (w *writer) awaitRoom(err error) bool {
	if !w.l.waitsFor(err) {
		return false
	}
	w.prove(false)
	return base.Sleep(w.l.opts.Clock, roomPause, nil)
}

// waitsFor reports whether err means a full disk or quota, and the log should wait for space.
func (l *Log) waitsFor(err error) bool {
	if !diskwatch.LacksRoom(err) {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return !l.closed && !l.impatient
}

// StopWaiting makes the log fail from now on instead of waiting for disk space. An owner that is
// stopping calls it before it waits for its appends.
func (l *Log) StopWaiting() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.impatient = true
}

// release adds a file that is no longer needed to the free files.
func (s *recycler) release(w *writer, path string) {
	s.startAt = min(s.startAt, w.seg.size/recycleParts)
	s.free = append(s.free, path)
	// Keep one more than the peak, because the next file is prepared before it is used.
	s.shrink(w, min(max(s.most+1-len(w.l.segments), minFree), maxFree))
}

// shrink deletes the oldest free files until keep are left. A file that cannot be deleted now stays
// until the next call.
func (s *recycler) shrink(w *writer, keep int) {
	for len(s.free) > keep && s.making == nil {
		if err := w.maker.deleteFree(s.free[0]); err != nil {
			w.l.opts.Logger.Warnf("raft log: an old file cannot be removed: %v", err)
			return
		}
		s.free = s.free[1:]
	}
}

// drop deletes the free files until keep are left, unless one of them is being recycled. If all is
// true and keep is 0, it also deletes the prepared next file, unless that will be needed soon.
func (s *recycler) drop(w *writer, keep int, all bool) (err error) {
	s.shrink(w, keep)
	last := w.seg.size - w.seg.size/recycleParts
	if !all || keep > 0 || s.ready == nil || s.making != nil || len(s.free) > 0 || w.off >= last {
		return nil
	}
	ready := s.ready
	s.ready, s.startAt = nil, min(w.off+w.seg.size/recycleParts, last)
	w.next = ready.number
	return errors.Join(ready.file.Close(), w.maker.deleteFree(ready.path))
}

// close waits for the goroutine and closes the file that is ready.
func (s *recycler) close(w *writer) error {
	var errs []error
	if s.making != nil {
		r := <-s.making
		s.making = nil
		if r.err != nil {
			w.l.opts.Logger.Warnf("next raft log file cannot be made: %v", r.err)
		}
		s.ready = r.seg
	}
	if s.ready != nil {
		errs = append(errs, s.ready.file.Close())
	}
	return errors.Join(errs...)
}
