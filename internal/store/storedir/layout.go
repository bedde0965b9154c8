package storedir

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// The layout of a store is the highest base.Format that its files may have. A program opens every
// older layout, and refuses a newer one. Releases up to 0.4.0 wrote layout 1, or 2 for an encrypted
// store.

// checkLayout refuses a store that a newer release has used.
func (id *Identity) checkLayout() error {
	if id.Version <= base.Format {
		return nil
	}
	return fmt.Errorf("store directory has layout %d, this program knows up to %d. Weir %s cannot read what release %.40q has written. "+
		"Nothing was changed: start that release or a later one", id.Version, base.Format, base.Version, id.Release)
}

// Claim raises an older layout to base.OldestFormat, and saves keys that the operator has
// changed, before any file uses them. The store must be locked.
func (id *Identity) Claim(fs vfs.FS, dir string) error {
	if !id.rekeyed && !id.isOlder {
		return nil
	}
	return writeIdentity(fs, dir, *id)
}

// Save writes the identity of a locked store, after a change of its layout or its keys.
func (id Identity) Save(fs vfs.FS, dir string) error { return writeIdentity(fs, dir, id) }
