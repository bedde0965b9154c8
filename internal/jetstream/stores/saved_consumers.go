package stores

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/protocol/api"
	"weir/internal/store/storedir"
)

// SavedConsumers keeps the configurations of the consumers of memory streams on disk, in one file
// for each group. A stream that has lost all its replicas comes back empty, and its consumers come
// back with it. The files are written after the client is answered, not before, because they only
// matter for a stream that has lost its messages anyway.
//
// It is safe for concurrent use, but allows only one writer at a time.
type SavedConsumers struct {
	fs  vfs.FS
	dir string

	changed chan struct{} // signalled when there is something to write

	mu      sync.Mutex
	changes map[base.GroupID]bool // the groups to write; true means delete the file
}

// SavedConsumer is a consumer without its progress.
type SavedConsumer struct {
	Config  api.ConsumerConfig `json:"config"`
	Created int64              `json:"created"` // Unix nanoseconds
	Options bool               `json:"options,omitempty"`
	// Stream identifies the stream, because another stream may have had the same group ID.
	// It is empty in the files of 0.3.0.
	Stream string `json:"stream,omitempty"`
}

// savedVersion is the version of the file format.
const savedVersion = 1

type savedFile struct {
	Version int `json:"version"`
	ConsumerList
}

// ConsumerList is the consumers of a memory stream at one time.
type ConsumerList struct {
	// Edition is zero without a cluster. Releases up to 0.7.0 ignore it, and write none.
	Edition   Edition         `json:"edition,omitzero"`
	Consumers []SavedConsumer `json:"consumers"`
}

// Edition orders the lists of one stream that different servers have.
type Edition struct {
	// First is the first replica since the stream last began again. Later replicas have higher IDs.
	First base.ReplicaID `json:"first"`
	// Index is an entry of the stream's log. The list has all changes of durable consumers up to
	// it.
	Index uint64 `json:"index"`
}

// IsAfter reports whether e is the later edition.
func (e Edition) IsAfter(other Edition) bool {
	return e.First > other.First || e.First == other.First && e.Index > other.Index
}

const savedSuffix = ".json"

// openSavedConsumers creates the directory for the files inside the store directory dir.
func openSavedConsumers(fs vfs.FS, dir string) (*SavedConsumers, error) {
	k := &SavedConsumers{fs: fs, dir: fs.PathJoin(dir, storedir.MemoryDir), changed: make(chan struct{}, 1)}
	if err := hostfs.MakeDir(fs, k.dir, 0o750); err != nil {
		return nil, fmt.Errorf("make directory for consumers of memory streams: %w", err)
	}
	return k, nil
}

func (k *SavedConsumers) path(id base.GroupID) string {
	return k.fs.PathJoin(k.dir, strconv.FormatUint(uint64(id), 10)+savedSuffix)
}

// Read returns the consumers that are saved for a group.
func (k *SavedConsumers) Read(id base.GroupID) (none ConsumerList, _ error) {
	raw, err := hostfs.ReadFile(k.fs, k.path(id))
	if errors.Is(err, os.ErrNotExist) {
		return none, nil
	}
	if err != nil {
		return none, err
	}
	var f savedFile
	if err := json.Unmarshal(raw, &f); err != nil {
		return none, base.Corruptf("%s: %w", k.path(id), err)
	}
	if f.Version > savedVersion {
		return none, fmt.Errorf("%s has version %d, this program knows up to %d", k.path(id), f.Version, savedVersion)
	}
	return f.ConsumerList, nil
}

// Write replaces the saved consumers of a group.
func (k *SavedConsumers) Write(id base.GroupID, list ConsumerList) error {
	if len(list.Consumers) == 0 && list.Edition == (Edition{}) {
		return hostfs.RemoveFile(k.fs, k.path(id))
	}
	return hostfs.WriteFile(k.fs, k.path(id), base.JSON(savedFile{savedVersion, list}))
}

// groups returns the groups that have a file.
func (k *SavedConsumers) groups() (ids []base.GroupID, err error) {
	names, err := k.fs.List(k.dir)
	for _, name := range names {
		text, ok := strings.CutSuffix(name, savedSuffix)
		if id, err := strconv.ParseUint(text, 10, 64); ok && err == nil {
			ids = append(ids, base.GroupID(id))
		}
	}
	return ids, err
}

// Note schedules the file of a group to be written, or to be deleted.
func (k *SavedConsumers) Note(id base.GroupID, deleted bool) {
	k.note(id, deleted)
	base.Wake(k.changed)
}

func (k *SavedConsumers) note(id base.GroupID, deleted bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	base.Put(&k.changes, id, deleted)
}

// takeChanges returns the groups that were noted since the last call. The value true means that the
// group's file is to be deleted.
func (k *SavedConsumers) takeChanges() map[base.GroupID]bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	changes := k.changes
	k.changes = nil
	return changes
}

// saveShare limits the share of time spent on the files: after each write, SaveConsumers pauses
// saveShare times as long as the write took.
const saveShare = 9

// SaveConsumers writes the files of Saved as consumers change, until the node stops.
func (s *Stores) SaveConsumers() {
	for {
		select {
		case <-s.cfg.Context.Done():
			return
		case <-s.Saved.changed:
		}
		began := s.cfg.Clock.Now()
		s.WriteSavedConsumers()
		if !s.cfg.Pause(saveShare * max(s.cfg.Clock.Now().Sub(began), time.Millisecond)) {
			return
		}
	}
}

// WriteSavedConsumers writes the changed files. A file that cannot be written is retried with the
// next change.
func (s *Stores) WriteSavedConsumers() {
	for id, gone := range s.Saved.takeChanges() {
		var list ConsumerList
		if !gone {
			var known bool
			if list, known = s.cfg.Replicas.Consumers(id); !known {
				continue
			}
		}
		if err := s.Saved.Write(id, list); err != nil {
			s.cfg.Logger.Errorf("JetStream cannot store the consumers of a memory stream: %v", err)
			s.Saved.note(id, gone)
		}
	}
}

// ForgetSavedConsumers schedules the deletion of the files of groups that no longer have a replica
// on this server.
func (s *Stores) ForgetSavedConsumers(isGone func(base.GroupID) bool) {
	ids, err := s.Saved.groups()
	if err != nil {
		s.cfg.Logger.Errorf("JetStream cannot list the consumers of memory streams: %v", err)
	}
	for _, id := range ids {
		if isGone(id) {
			s.Saved.Note(id, true)
		}
	}
}
