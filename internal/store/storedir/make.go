package storedir

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/host/hostfs"
	"weir/internal/raft/raftlog"
)

// Directories of a store.
const (
	RaftDir    = "raft"
	StreamsDir = "streams"
	MemoryDir  = "memory" // consumers of streams in memory
	PullsDir   = "pulls"  // open pulls of clients
	// PayloadsDir has the data of large entries, for the log and the streams.
	PayloadsDir = "payloads"
	// DivergedDir has backups of replicas whose history the other servers lack.
	DivergedDir = "diverged"
	// SpoolDir holds the backups that are being restored. Leftovers of a crash are removed at the
	// next start.
	SpoolDir = "restoring"
)

// Make creates the store that id belongs to, unless it exists. The identity is durable before
// anything else is written to the store. Files without an identity belong to a store that was never
// finished. They are removed, unless another process is using them.
func (id *Identity) Make(fs vfs.FS, dir string) error {
	if !id.isNew {
		return nil
	}
	if err := fs.RemoveAll(dir + discarded); err != nil {
		return fmt.Errorf("make store: %w", err)
	}
	clean := func() error {
		switch _, err := fs.Stat(fs.PathJoin(dir, IdentityFile)); {
		case err == nil:
			return fmt.Errorf("%w: another server has just made it", raftlog.ErrInUse)
		case !errors.Is(err, os.ErrNotExist):
			return err
		}
		for _, name := range []string{StreamsDir, MemoryDir, PullsDir, PayloadsDir, IdentityFile + hostfs.NewFile, membershipFile + hostfs.NewFile} {
			if err := fs.RemoveAll(fs.PathJoin(dir, name)); err != nil {
				return err
			}
		}
		return nil
	}
	err := raftlog.Clear(fs, fs.PathJoin(dir, RaftDir), clean, func() error {
		return errors.Join(hostfs.SyncDir(fs, fs.PathJoin(dir, RaftDir)), writeIdentity(fs, dir, *id))
	})
	if err != nil {
		return fmt.Errorf("make store: %w", err)
	}
	id.isNew, id.rekeyed = false, false
	return nil
}

// discarded is the suffix of the directory of a store that is being removed.
const discarded = ".discarded"

// Discard removes the closed store in dir. After a crash, the store is either complete or gone.
func Discard(fs vfs.FS, dir string) error {
	err := fs.RemoveAll(dir + discarded)
	if err == nil {
		err = fs.Rename(dir, dir+discarded)
	}
	if err == nil {
		err = errors.Join(hostfs.SyncDir(fs, fs.PathDir(dir)), fs.RemoveAll(dir+discarded))
	}
	if err != nil {
		return fmt.Errorf("remove the empty store: %w", err)
	}
	return nil
}

// PutAside renames the closed store in dir to make room for a new store, and returns its new path.
func PutAside(fs vfs.FS, dir string, now time.Time) (kept string, err error) {
	kept = dir + removed + now.UTC().Format("20060102T150405")
	if err = fs.Rename(dir, kept); err == nil {
		err = hostfs.SyncDir(fs, fs.PathDir(dir))
	}
	if err != nil {
		return "", fmt.Errorf("put the old store aside: %w", err)
	}
	return kept, nil
}

// isUsed reports whether a store has anything to lose, whether or not it has an identity.
func isUsed(fs vfs.FS, dir string) (bool, error) {
	if _, err := fs.Stat(fs.PathJoin(dir, membershipFile)); !errors.Is(err, os.ErrNotExist) {
		return err == nil, err
	}
	segments, err := fs.List(fs.PathJoin(dir, StreamsDir, "segments"))
	if errors.Is(err, os.ErrNotExist) {
		return false, nil
	}
	return len(segments) > 0, err
}
