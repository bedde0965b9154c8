//go:build !linux || !(amd64 || arm64)

package hostfs

import "github.com/cockroachdb/pebble/v2/vfs"

func withPageCache(f vfs.File) vfs.File { return f }
