package pulls

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"maps"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
)

// # Notes on disk
//
// When all servers restart, none is left to hand the notes over. So a server with a store appends
// the changed notes to a file. No client waits for that, and the file is never synced: a lost note
// only makes its client wait for missed heartbeats.
//
// The file begins with journalVersion. Each record is a block with a note, whose time counts from
// 1970, and the block's checksum. Reading ends at the first damaged record.

const (
	journalVersion byte = 1
	journalName         = "notes"
	// journalPause is the shortest time between two writes, and journalRetry the time after a
	// failed one.
	journalPause = 10 * time.Millisecond
	journalRetry = 10 * time.Second
	// The file is replaced when it has grown by its first size and journalSlack bytes.
	journalSlack = 1 << 20
)

// journal writes the notes of a Tracker.
type journal struct {
	tracker *Tracker
	fs      vfs.FS
	dir     string
	wake    chan struct{}
	// changed has the notes that are not written yet. At maxNotes it is incomplete, and the file is
	// replaced. Guarded by tracker.mu.
	changed map[noteKey]note

	// Only run uses these fields.
	file          vfs.File // nil if the next write must replace the file
	size, maxSize int      // of file, in bytes
}

// KeepIn reads the notes in a directory, and writes all changes there until the tasks stop.
func (t *Tracker) KeepIn(fs vfs.FS, dir string, tasks *base.Tasks, log base.Logger) {
	j := &journal{tracker: t, fs: fs, dir: dir, wake: make(chan struct{}, 1)}
	data, err := hostfs.ReadFile(fs, j.path())
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Warnf("JetStream cannot read the open pulls of clients: %v. Some workers wait until they miss heartbeats", err)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, n := range decodeJournal(data) {
		if _, known := t.notes[key]; !known && t.cfg.Clock.Now().Before(n.until) {
			t.keepLocked(key, n)
		}
	}
	t.journal = j
	tasks.Spawn(func() { j.run(tasks, log) })
}

func (j *journal) path() string { return j.fs.PathJoin(j.dir, journalName) }

// addLocked has a note written soon.
func (j *journal) addLocked(key noteKey, n note) {
	if len(j.changed) < maxNotes {
		base.Put(&j.changed, key, n)
	}
	base.Wake(j.wake)
}

func (j *journal) run(tasks *base.Tasks, log base.Logger) {
	defer j.closeFile()
	for failed, stops := false, false; !stops; {
		select {
		case <-j.wake:
		case <-tasks.Context.Done():
		}
		stops = tasks.Context.Err() != nil
		err := j.write(failed)
		if err != nil && !failed {
			log.Warnf("JetStream cannot store the open pulls of clients: %v. After a restart, some workers wait until they miss heartbeats", err)
		}
		failed = err != nil
		if failed {
			base.Wake(j.wake)
			tasks.Pause(journalRetry)
		}
		tasks.Pause(journalPause)
	}
	j.tracker.mu.Lock()
	defer j.tracker.mu.Unlock()
	if j.tracker.journal == j {
		j.tracker.journal = nil
	}
}

// write appends the changed notes, or replaces the file if that is due or whole is set.
func (j *journal) write(whole bool) error {
	j.tracker.mu.Lock()
	notes := j.changed
	j.changed = nil
	whole = whole || len(notes) > 0 && (j.file == nil || j.size >= j.maxSize || len(notes) == maxNotes)
	if whole {
		notes = maps.Clone(j.tracker.notes)
	}
	j.tracker.mu.Unlock()
	if whole {
		return j.replace(appendRecords([]byte{journalVersion}, notes))
	}
	if len(notes) == 0 {
		return nil
	}
	written, err := j.file.WriteAt(appendRecords(nil, notes), int64(j.size))
	j.size += written
	return err
}

// replace begins a new file. The old one counts until the new one has all notes.
func (j *journal) replace(data []byte) error {
	j.closeFile()
	if err := j.fs.MkdirAll(j.dir, 0o750); err != nil {
		return err
	}
	file, err := j.fs.Create(j.path()+hostfs.NewFile, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = file.Write(data)
	if err := errors.Join(err, file.Close()); err != nil { // Windows renames no open file
		return err
	}
	if err := j.fs.Rename(j.path()+hostfs.NewFile, j.path()); err != nil {
		return err
	}
	file, err = j.fs.OpenReadWrite(j.path(), vfs.WriteCategoryUnspecified)
	if err == nil {
		j.file, j.size, j.maxSize = file, len(data), 2*len(data)+journalSlack
	}
	return err
}

func (j *journal) closeFile() {
	if j.file != nil {
		_ = j.file.Close() // nothing relies on the file
		j.file = nil
	}
}

func appendRecords(dst []byte, notes map[noteKey]note) []byte {
	var block []byte
	for key, n := range notes {
		block = appendNote(block[:0], key, n, time.UnixMilli(0))
		dst = binary.AppendUvarint(base.AppendBlock(dst, block), uint64(crc32.ChecksumIEEE(block)))
	}
	return dst
}

// decodeJournal returns the last note of each inbox. A file of another version has none.
func decodeJournal(data []byte) (notes map[noteKey]note) {
	d := base.Decoder{Rest: data}
	if d.Byte() != journalVersion {
		return nil
	}
	for {
		block, sum := d.Block(), d.Uvarint()
		key, n, ok := decodeNote(block, time.UnixMilli(0))
		if d.Bad || !ok || sum != uint64(crc32.ChecksumIEEE(block)) {
			return notes
		}
		n.restored = true
		base.Put(&notes, key, n)
	}
}
