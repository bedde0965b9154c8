//go:build !linux || !(amd64 || arm64)

package hostfs

import (
	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

func withPageCache(f vfs.File, _ base.Clock) vfs.File { return f }
