package storedir

import (
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// removed stands between the name of a store that was put aside and the time of that.
const removed = ".removed-"

// Aside returns the paths of the stores that PutAside has moved away from dir. It finds none if the
// directory above dir cannot be listed.
func Aside(fs vfs.FS, dir string) (paths []string) {
	names, _ := fs.List(fs.PathDir(dir))
	for _, name := range names {
		if strings.HasPrefix(name, fs.PathBase(dir)+removed) {
			paths = append(paths, fs.PathJoin(fs.PathDir(dir), name))
		}
	}
	return paths
}

// Size returns the bytes of all files below a path, for reports. It leaves out files that it cannot
// examine, because an operator may be deleting them.
func Size(fs vfs.FS, path string) (bytes uint64) {
	info, err := fs.Stat(path)
	if err != nil {
		return 0
	}
	if !info.IsDir() {
		return uint64(info.Size())
	}
	names, _ := fs.List(path)
	for _, name := range names {
		bytes += Size(fs, fs.PathJoin(path, name))
	}
	return bytes
}
