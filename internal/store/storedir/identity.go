package storedir

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/host/hostfs"
	"weir/internal/store/encryptedfs"
)

const IdentityFile = "node.json"

// Identity identifies the node that a store directory belongs to. It is created with the directory,
// and distinguishes a wiped node from its former self.
type Identity struct {
	// Version is the store's layout, and Release is the release that wrote it.
	Version int         `json:"version"`
	Release string      `json:"release,omitempty"`
	Node    base.NodeID `json:"node"`
	Name    string      `json:"name"`
	// Encryption has the keys of the store's files, wrapped by the operator's key; nil if the files
	// are plain.
	Encryption *encryptedfs.Keys `json:"encryption,omitempty"`

	// ring holds the opened keys, or is nil if all files are plain and stay plain. rekeyed means
	// that Encryption must be saved before anything else is written.
	ring    *encryptedfs.Ring
	rekeyed bool
	// isOlder means that the store had a layout before base.OldestFormat when it was opened.
	isOlder bool
	// isNew means that the store does not exist yet, so the identity is not saved. Make creates the
	// store.
	isNew bool
}

// IsNew reports whether there is no store yet.
func (id Identity) IsNew() bool { return id.isNew }

// OpenIdentity reads the identity of the store directory dir, or generates a new identity for the
// server called name if the directory has none. Open checks whether the store belongs to that
// server.
func OpenIdentity(fs vfs.FS, dir, name string) (Identity, error) {
	if err := hostfs.MakeDir(fs, dir, dirMode); err != nil {
		return Identity{}, fmt.Errorf("make store directory: %w", err)
	}
	// Check this before reading the identity, which another process may be about to write.
	used, err := isUsed(fs, dir)
	if err != nil {
		return Identity{}, fmt.Errorf("look into store directory: %w", err)
	}
	path := fs.PathJoin(dir, IdentityFile)
	f, err := fs.Open(path)
	switch {
	case errors.Is(err, os.ErrNotExist) && used:
		return replaceIdentity(fs, dir, name)
	case errors.Is(err, os.ErrNotExist):
		return Identity{Version: base.OldestFormat, Node: NewNodeID(), Name: name, isNew: true}, nil
	}
	if err != nil {
		return Identity{}, fmt.Errorf("open store identity: %w", err)
	}
	defer f.Close()
	// The process that wrote the identity, or another file here, may have ended before the
	// directory entry was durable.
	if err := hostfs.SyncDir(fs, dir); err != nil {
		return Identity{}, fmt.Errorf("sync store directory: %w", err)
	}
	return readIdentity(f, path)
}

func readIdentity(r io.Reader, path string) (Identity, error) {
	raw, err := io.ReadAll(r)
	if err != nil {
		return Identity{}, fmt.Errorf("read store identity: %w", err)
	}
	var id Identity
	if err := json.Unmarshal(raw, &id); err != nil {
		return Identity{}, base.Corruptf("store identity %s: %w", path, err)
	}
	if err := id.checkLayout(); err != nil {
		return Identity{}, err
	}
	id.isOlder, id.Version = id.Version < base.OldestFormat, max(id.Version, base.OldestFormat)
	if id.Node == 0 {
		return Identity{}, base.Corruptf("store identity %s names no node", path)
	}
	return id, nil
}

// replaceIdentity writes a new identity for a store that has lost its identity file. If the
// membership shows that this node formed the meta group alone, the former identity is recovered
// from it, because a crash may lose one file and keep the other.
func replaceIdentity(fs vfs.FS, dir, name string) (Identity, error) {
	if err := checkPlain(fs, dir); err != nil {
		return Identity{}, err
	}
	id := Identity{Version: base.OldestFormat, Node: NewNodeID(), Name: name}
	m, err := ReadMembership(fs, dir)
	if err != nil {
		return Identity{}, err
	}
	if m != nil && len(m.Initial) == 1 {
		id.Node, id.Name = m.Initial[0].Node, m.NameOf(m.Initial[0].Node)
	}
	return id, writeIdentity(fs, dir, id)
}

func writeIdentity(fs vfs.FS, dir string, id Identity) error {
	id.Release = base.Version
	if err := hostfs.WriteFile(fs, fs.PathJoin(dir, IdentityFile), base.JSON(id)); err != nil {
		return fmt.Errorf("write store identity: %w", err)
	}
	return nil
}

// dirMode is the mode of a store's directories.
const dirMode = 0o750

// NewNodeID returns a random, non-zero node ID.
func NewNodeID() base.NodeID {
	var b [8]byte
	for {
		rand.Read(b[:])
		if id := base.NodeID(binary.LittleEndian.Uint64(b[:])); id != 0 {
			return id
		}
	}
}
