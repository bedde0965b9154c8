package takeover

import (
	"fmt"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/host/hostfs"
	"weir/internal/raft/raftlog"
	"weir/internal/store/natsstore"
	"weir/internal/store/storedir"
)

// Conflict is the error for an old store that nats-server has changed after Weir took it over. Each
// of the two stores may have acknowledged messages that the other lacks, under the same sequences.
// So the operator has to choose a store, with Again or Keep.
type Conflict struct {
	From    string
	Changed time.Time
}

func (c *Conflict) Error() string {
	return fmt.Sprintf("nats-server wrote to %s at %s, after Weir took its streams over. Choose on all servers: "+
		`"weir takeover --again -c FILE" takes the data of nats-server, "weir takeover --keep -c FILE" continues with the data of Weir`,
		c.From, c.Changed.Format(time.RFC3339))
}

// FindConflict compares the old store with the mark in Weir's store, which is in dir and is not
// open. It returns nil if they agree. It also returns nil if one of them cannot be read, which the
// Service reports later.
func FindConflict(fs vfs.FS, dir string, from *natsstore.Store) *Conflict {
	m, _ := readMark(fs, dir)
	if m == nil {
		return nil
	}
	// Copying a disk changes the times of files, and deleting a part of the store changes its
	// content. Only nats-server changes both.
	changed, err := from.Changed()
	if err != nil || !changed.After(m.Changed) || !hasStreams(from) {
		return nil
	}
	if content, err := from.Fingerprint(); err != nil || content == m.Content {
		return nil
	}
	// Release 0.3.0 only warns. If it has run since the change, the operator has
	// chosen Weir's data.
	if m.Content == "" && lastWritten(fs, fs.PathJoin(dir, storedir.RaftDir)).After(changed) {
		return nil
	}
	return &Conflict{From: from.Path(), Changed: changed}
}

// hasStreams reports whether an old store holds a stream or lists one.
func hasStreams(from *natsstore.Store) bool {
	if accounts, err := from.Accounts(); err != nil || len(accounts) > 0 {
		return true
	}
	c, err := from.Cluster()
	return err != nil || c != nil && len(c.Streams) > 0
}

// lastWritten returns when a file in a directory was last changed, or the zero time if that is
// unknown.
func lastWritten(fs vfs.FS, dir string) (last time.Time) {
	names, _ := fs.List(dir)
	for _, name := range names {
		// Skip empty files, because checking whether the store is in use writes the lock file.
		if info, err := fs.Stat(fs.PathJoin(dir, name)); err == nil && info.Size() > 0 && info.ModTime().After(last) {
			last = info.ModTime()
		}
	}
	return last
}

// Chosen returns a function that reports whether the operator has run Again or Keep since Chosen
// was called.
func Chosen(fs vfs.FS, dir string) func() bool {
	read := func() string {
		data, _ := hostfs.ReadFile(fs, fs.PathJoin(dir, markFile))
		return string(data)
	}
	before := read()
	return func() bool { return read() != before }
}

// Again moves Weir's store aside, so that the old store is taken over again, and returns the new
// location.
func Again(fs vfs.FS, dir string, from *natsstore.Store, now time.Time) (kept string, err error) {
	if _, err := Survey(from, func(string) error { return nil }); err != nil {
		return "", err
	}
	if !hasStreams(from) {
		return "", fmt.Errorf("%s has no streams of nats-server", from.Path())
	}
	if raftlog.InUse(fs, fs.PathJoin(dir, storedir.RaftDir)) {
		return "", fmt.Errorf("a server uses the store in %s: stop it first", dir)
	}
	return storedir.PutAside(fs, dir, now)
}

// Keep makes Weir continue with its own store, without the data that nats-server has stored since
// the takeover.
func Keep(fs vfs.FS, dir string, from *natsstore.Store, now time.Time) error {
	m, err := readMark(fs, dir)
	if err != nil {
		return err
	}
	if m == nil {
		m = &mark{Begun: now, Ended: now}
	}
	before := m.Changed
	if err := m.describe(from); err != nil || !m.Changed.After(before) {
		return err
	}
	m.lose("what nats-server stored after the takeover")
	return m.write(fs, dir)
}

// HasWrongKey is for a Weir store in dir that the configured key does not open. It reports whether
// that store is left over from a start with a wrong key: nothing was taken over, no message was
// stored, and the configured key opens the old store.
func HasWrongKey(fs vfs.FS, dir string, from *natsstore.Store) bool {
	if m, err := readMark(fs, dir); m != nil || err != nil || raftlog.InUse(fs, fs.PathJoin(dir, storedir.RaftDir)) {
		return false
	}
	if segments, _ := fs.List(fs.PathJoin(dir, storedir.StreamsDir, "segments")); len(segments) > 0 {
		return false
	}
	return from.NeedsKey()
}
