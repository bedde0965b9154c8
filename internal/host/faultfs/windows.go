package faultfs

import (
	"os"
	"strings"
)

// The filesystem also refuses what Windows refuses, so that tests on any system find it: to replace
// an open file, to rename a directory with an open file, and to sync a file that is open for
// reading.

func (p *pages) isOpen() bool {
	p.mu.RLock()
	defer p.mu.RUnlock()
	return p.open > 0
}

func (fs *FS) checkRenameLocked(from, to string) error {
	for name, p := range fs.files {
		if (name == to || strings.HasPrefix(name, from+"/")) && p.isOpen() {
			return &os.LinkError{Op: "rename", Old: from, New: to, Err: os.ErrPermission}
		}
	}
	return nil
}

type readOnlyFile struct{ *file }

func (f readOnlyFile) Sync() error {
	return &os.PathError{Op: "sync", Path: f.name, Err: os.ErrPermission}
}
func (f readOnlyFile) SyncData() error { return f.Sync() }
