//go:build !unix

package overlayfs

import (
	"io"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// lockUnchanged locks a file, which is empty and stays so.
func lockUnchanged(fs vfs.FS, name string) (io.Closer, error) { return fs.Lock(name) }
