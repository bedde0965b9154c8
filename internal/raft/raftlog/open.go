package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/cockroachdb/errors/oserror"

	"weir/internal/base"
	"weir/internal/host/hostfs"
)

// Open opens the log in a directory, which it creates if needed. It cuts off the remains of an
// interrupted write. Damage does not make Open fail; Groups reports the affected replicas. Open
// fails with ErrInUse, with an error from the file system, or for files that this version cannot
// read.
func Open(opts Options) (*Log, error) {
	opts = opts.withDefaults()
	fs := opts.FS
	if err := fs.MkdirAll(opts.Dir, 0o755); err != nil {
		return nil, fmt.Errorf("create raft log directory: %w", err)
	}
	if err := hostfs.SyncDir(fs, fs.PathDir(opts.Dir)); err != nil {
		return nil, err
	}
	lock, err := fs.Lock(fs.PathJoin(opts.Dir, lockName))
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrInUse, opts.Dir, err)
	}
	if opts.Locked != nil {
		if err := opts.Locked(); err != nil {
			return nil, errors.Join(err, lock.Close())
		}
	}
	l := newLog(opts, lock)
	w, err := l.recover()
	if err == nil {
		err = w.openLog()
	}
	if err != nil {
		err = errors.Join(err, w.spare.close(w))
		for _, s := range l.segments {
			err = errors.Join(err, s.file.Close())
		}
		return nil, errors.Join(fmt.Errorf("open raft log %s: %w", opts.Dir, err), lock.Close())
	}
	w.detour = newDetour(l)
	l.writer, l.writing = w, base.NewLongMutex()
	go w.run()
	return l, nil
}

func newLog(opts Options, lock io.Closer) *Log {
	l := &Log{
		opts: opts, fs: opts.FS, lock: lock,
		wake: make(chan struct{}, 1), syncs: make(chan struct{}, 1), failed: make(chan struct{}), stopped: make(chan struct{}),
		rotated: make(chan struct{}, 1),
		groups:  map[groupKey]*Group{}, removed: map[groupKey]struct{}{}, early: map[*Group]uint64{},
	}
	l.progress.L = &l.mu
	return l
}

// Inspect returns the result of Groups for the log in a directory that no server is using. It
// changes nothing in the directory.
func Inspect(opts Options) (groups []GroupInfo, err error) {
	opts = opts.withDefaults()
	lock, err := opts.FS.Lock(opts.FS.PathJoin(opts.Dir, lockName))
	if oserror.IsNotExist(err) {
		return nil, nil // there is no log
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %w", ErrInUse, opts.Dir, err)
	}
	l := newLog(opts, lock)
	defer func() { err = errors.Join(err, l.closeFiles(), lock.Close()) }()
	names, err := opts.FS.List(opts.Dir)
	if err != nil {
		return nil, err
	}
	numbers := segmentNumbers(names)
	s, err := l.scan(numbers)
	if err == nil && l.isSuperfluous(numbers, s) {
		err = l.closeFiles()
		s, err = l.scan(numbers[1:])
	}
	if err != nil || s.seg == nil {
		return nil, err
	}
	(&writer{l: l, seg: s.seg}).takeGroups(s)
	return l.Groups(), nil
}

// closeFiles closes and forgets all files.
func (l *Log) closeFiles() (err error) {
	for _, s := range l.segments {
		err = errors.Join(err, s.file.Close())
	}
	l.segments, l.lostUnknown = nil, false
	return err
}

// recover reads all files and returns a writer that continues after the last record. It returns the
// writer even if there is an error.
func (l *Log) recover() (*writer, error) {
	w := &writer{
		l: l, low: 1, next: 1,
		maker: maker{fs: l.fs, dir: l.opts.Dir, size: l.opts.SegmentSize, stamp: l.opts.Stamp},
	}
	numbers, err := w.listFiles()
	if err != nil {
		return w, err
	}
	s, err := l.scan(numbers)
	if err == nil {
		err = s.storeUnproven()
	}
	if err != nil {
		return w, err
	}
	if len(numbers) > 0 {
		w.next = numbers[len(numbers)-1] + 1
	}
	if l.isSuperfluous(numbers, s) {
		if err := w.dropUnreadable(numbers[0]); err != nil {
			return w, err
		}
		return l.recover()
	}
	return w, w.start(s)
}

// scan reads the files with the given numbers, which are in ascending order.
func (l *Log) scan(numbers []uint64) (*scanner, error) {
	s := &scanner{log: l, states: map[groupKey]*replicaState{}}
	for i, number := range numbers {
		if i == 0 {
			s.firstFile = number
		} else {
			for lost := numbers[i-1] + 1; lost < number; lost++ {
				s.lostFile(lost)
			}
		}
		if err := l.readFile(s, number); err != nil {
			return s, err
		}
	}
	err := s.settle()
	s.finish()
	return s, err
}

// isSuperfluous reports whether the oldest file is unreadable but no longer needed.
func (l *Log) isSuperfluous(numbers []uint64, s *scanner) bool {
	return len(numbers) > 0 && numbers[0] < s.low && numbers[0] != l.segments[0].number
}

// segmentNumbers returns the numbers of the log files among names, in order.
func segmentNumbers(names []string) (numbers []uint64) {
	for _, name := range names {
		if n, ok := parseSegmentName(name); ok {
			numbers = append(numbers, n)
		}
	}
	slices.Sort(numbers)
	return numbers
}

// dropUnreadable deletes the oldest file, which is unreadable and no longer needed. The caller then
// reads the log again, as if the file had never existed.
func (w *writer) dropUnreadable(number uint64) error {
	l := w.l
	err := l.closeFiles()
	path := l.fs.PathJoin(l.opts.Dir, segmentName(number))
	return errors.Join(err, w.maker.deleteFree(path))
}

// listFiles returns the numbers of the log files in order. It also removes an unfinished temporary
// file, and a file that only earlier releases used.
func (w *writer) listFiles() ([]uint64, error) {
	l := w.l
	names, err := l.fs.List(l.opts.Dir)
	if err != nil {
		return nil, err
	}
	for _, name := range []string{temporaryName, wipeName} {
		if slices.Contains(names, name) {
			err = errors.Join(err, l.fs.Remove(l.fs.PathJoin(l.opts.Dir, name)))
		}
	}
	return segmentNumbers(names), err
}

// readFile opens a file, adds it to the segments and scans it.
func (l *Log) readFile(s *scanner, number uint64) error {
	seg, err := openSegment(l.fs, l.opts.Dir, number)
	if base.IsCorrupt(err) {
		l.opts.Logger.Errorf("raft log: %v", err)
		s.lostFile(number)
		return nil
	}
	if err != nil {
		return err
	}
	l.segments = append(l.segments, seg)
	data, err := readData(seg)
	if err != nil {
		return fmt.Errorf("read %s: %w", seg.path, err)
	}
	err = s.scanFile(seg, data)
	if s.seg == seg {
		s.data = data
	}
	return err
}

// start initialises the writer from the scan: the files, the groups and the position to continue
// at.
func (w *writer) start(s *scanner) error {
	w.seg, w.off = s.seg, s.end
	w.epoch, w.closedFrom = s.epoch+1, s.epoch
	if lim := s.limbo; lim.epoch != 0 {
		w.l.opts.Logger.Noticef("raft log %s: cut a torn tail at offset %d", lim.seg.path, lim.at)
		w.seg, w.off = lim.seg, lim.at
		w.epoch = max(w.epoch, lim.epoch+1)
	}
	w.low = max(w.low, s.low)
	if err := w.sortFiles(); err != nil {
		return err
	}
	w.spare.startAt = w.seg.size / recycleParts
	w.l.opened = w.place()
	w.takeGroups(s)
	return nil
}

// sortFiles keeps the files that are in use, and the next file as the spare. All other files become
// free.
func (w *writer) sortFiles() error {
	l := w.l
	if w.seg == nil {
		// There is no record at all, so start with the first existing file, or create one.
		if len(l.segments) == 0 {
			seg, err := w.maker.make(w.next, "")
			if err != nil {
				return err
			}
			l.segments = []*segment{seg}
			w.next++
		}
		w.seg, w.off = l.segments[0], dataStart
	}
	all := l.segments
	l.segments = nil
	for i, s := range all {
		var err error
		switch {
		case s.number >= w.low && s.number <= w.seg.number:
			l.segments = append(l.segments, s)
		case s.number > w.seg.number && w.spare.ready == nil:
			w.spare.ready = s
		case s.number > w.seg.number:
			// A crash has lost everything that was written to the spare, after this later file was
			// created. Its number must be reused, because a gap would count as a lost file.
			w.next = min(w.next, s.number)
			err = errors.Join(s.file.Close(), w.maker.deleteFree(s.path))
		default:
			err = s.file.Close()
			w.spare.release(w, s.path)
		}
		if err != nil {
			l.segments = append(l.segments, all[i+1:]...)
			return err
		}
	}
	return nil
}

// takeGroups adds the groups that the scan found to the log. A damaged group is anchored in the
// oldest file, so that its damage is recorded again before that file is recycled.
func (w *writer) takeGroups(s *scanner) {
	for key, st := range s.states {
		g := st.g
		w.l.noteReplica(key.replica)
		g.seq, g.epoch, g.file = st.seq, st.epoch, st.file
		switch err := st.damaged(); {
		case st.dead:
			g.err = ErrRemoved
			w.l.removed[key] = struct{}{}
			w.l.hasRemoved.Store(true)
		case err != nil:
			g.err, g.anchor = err, w.l.segments[0]
			g.keepLocked(st.remains(err))
			w.l.opts.Logger.Debugf("raft log of %s/%s is damaged: %v", key.group, key.replica, err)
			fallthrough
		default:
			w.l.groups[key] = g
		}
		if st.epoch == w.closedFrom && st.seq > 0 {
			w.closed = append(w.closed, g)
		}
		if st.file == w.seg.number {
			w.file = append(w.file, g)
		}
	}
	byKey := func(a, b *Group) int {
		return cmp.Or(cmp.Compare(a.key.group, b.key.group), cmp.Compare(a.key.replica, b.key.replica))
	}
	slices.SortFunc(w.closed, byKey)
	slices.SortFunc(w.file, byKey)
}

// openLog writes the mark that begins a new epoch, so that leftovers of a torn epoch after the mark
// can never be mistaken for records.
func (w *writer) openLog() error {
	if err := w.reserve(0); err != nil {
		return err
	}
	w.sync = true
	w.flush()
	if w.l.err != nil {
		return w.l.err
	}
	w.l.reclaim.Store(true)
	return nil
}
