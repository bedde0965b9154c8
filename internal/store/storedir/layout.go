package storedir

import (
	"fmt"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// Layout is the version of all that this program may write to a store. A program opens every older
// layout, and refuses a newer one. The layout rises only when something is stored in a new way.
//
// Releases up to 0.4.0 wrote layout 1, or 2 for an encrypted store.
const Layout = 6

// checkLayout refuses a store that a newer release has used.
func (id *Identity) checkLayout() error {
	if id.Version <= Layout {
		return nil
	}
	return fmt.Errorf("store directory has layout %d, this program knows up to %d. Weir %s cannot read what release %.40q has written. "+
		"Nothing was changed: start that release or a later one", id.Version, Layout, base.Version, id.Release)
}

// Claim saves this program's layout, and keys that the operator has changed, before any file uses
// them. The store must be locked.
func (id *Identity) Claim(fs vfs.FS, dir string) error {
	if !id.rekeyed && !id.isOlder {
		return nil
	}
	return writeIdentity(fs, dir, *id)
}
