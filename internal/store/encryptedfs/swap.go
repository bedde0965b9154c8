package encryptedfs

import (
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
)

// Windows cannot replace a file that is open, but it can rename one. So there the old file moves
// aside first, under a name that says where it belongs. NTFS keeps renames in their order.
//
// The invariant: a file is missing only while its old version is aside. Nothing looks for files
// meanwhile (FS.swapping), and after a crash Recover puts it back.

const asidePrefix = "aside-"

// renameOver is Rename onto a file that may be open.
func (fs *FS) renameOver(from, to string) error {
	err := fs.FS.Rename(from, to)
	inStore, outside := filepath.Rel(fs.dir, to)
	if !errors.Is(err, os.ErrPermission) || outside != nil {
		return err
	}
	fs.swapping.Lock()
	defer fs.swapping.Unlock()
	aside := fs.PathJoin(fs.dir, temporaryDir, asidePrefix+url.PathEscape(filepath.ToSlash(inStore)))
	if err := fs.FS.Rename(to, aside); err != nil {
		return err
	}
	if err := fs.FS.Rename(from, to); err != nil {
		return errors.Join(err, fs.FS.Rename(aside, to))
	}
	// A deleted file may keep its name until it is closed, and Recover must not find that name.
	if err := fs.FS.Rename(aside, from); err != nil {
		return err
	}
	return fs.FS.Remove(from)
}

// Recover undoes a replacement that a crash has interrupted. Call it before any file is opened.
func (fs *FS) Recover() error {
	dir := fs.PathJoin(fs.dir, temporaryDir)
	names, err := fs.FS.List(dir)
	for _, name := range names {
		escaped, isAside := strings.CutPrefix(name, asidePrefix)
		inStore, bad := url.PathUnescape(escaped)
		if !isAside || bad != nil || !filepath.IsLocal(inStore) {
			continue
		}
		aside, home := fs.PathJoin(dir, name), fs.PathJoin(fs.dir, inStore)
		_, err := fs.FS.Stat(home)
		if err == nil {
			err = fs.FS.Remove(aside)
		} else if errors.Is(err, os.ErrNotExist) {
			err = fs.FS.Rename(aside, home)
		}
		if err != nil {
			return fmt.Errorf("recover %s from a change of its encryption: %w", home, err)
		}
	}
	return ignoreGone(err)
}

func (fs *FS) List(dir string) ([]string, error) {
	fs.swapping.RLock()
	defer fs.swapping.RUnlock()
	return fs.FS.List(dir)
}
