//go:build unix

package overlayfs

import (
	"errors"
	"io"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// lockUnchanged takes a read lock, which conflicts with the write lock of vfs.FS.Lock in another
// process. vfs.FS.Lock itself would truncate the file, and fail on a disk that is mounted
// read-only.
func lockUnchanged(fs vfs.FS, name string) (io.Closer, error) {
	f, err := fs.Open(name)
	if err != nil {
		return nil, err
	}
	if f.Fd() == vfs.InvalidFd { // the file is in memory
		defer f.Close()
		return fs.Lock(name)
	}
	if err := syscall.FcntlFlock(f.Fd(), syscall.F_SETLK, &syscall.Flock_t{Type: syscall.F_RDLCK}); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
