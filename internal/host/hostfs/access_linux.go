package hostfs

import (
	"errors"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// CannotCreate reports whether this process is known to be unable to create files in a directory,
// which need not exist yet.
func CannotCreate(dir string) bool {
	err := unix.Access(dir, unix.W_OK|unix.X_OK)
	if above := filepath.Dir(dir); errors.Is(err, unix.ENOENT) && above != dir {
		return CannotCreate(above)
	}
	return err != nil
}
