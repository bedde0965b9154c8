package faultfs

import (
	"errors"
	"io"

	"weir/internal/host/hostfs"
)

// The page cache is as small as it can be: it has the pages that are not synced yet, and those that
// were read.

// Evict drops all synced pages from the cache. From then on, each read that needs the disk first
// calls miss with the file's name.
func (fs *FS) Evict(miss func(name string)) {
	fs.miss.Store(&miss)
	fs.mu.Lock()
	defer fs.mu.Unlock()
	for _, p := range fs.files {
		p.cached.Clear()
	}
}

// ReadCached implements hostfs.CacheReader.
func (f *file) ReadCached(b []byte, off int64) error {
	if !f.isCached(off, len(b)) {
		f.fs.Refused.Add(1)
		return hostfs.ErrUncached
	}
	_, err := f.ReadAt(b, off)
	if errors.Is(err, io.EOF) {
		return hostfs.ErrUncached
	}
	return err
}

func (f *file) isCached(off int64, n int) bool {
	f.pages.mu.RLock()
	defer f.pages.mu.RUnlock()
	for page := off / pageSize; page*pageSize < off+int64(n); page++ {
		_, dirty := f.pages.dirty[page]
		if _, read := f.pages.cached.Load(page); !read && !dirty {
			return false
		}
	}
	return true
}

func (f *file) fetch(off int64, n int) {
	if f.isCached(off, n) {
		return
	}
	if miss := f.fs.miss.Load(); miss != nil {
		(*miss)(f.name)
	}
	for page := off / pageSize; page*pageSize < off+int64(n); page++ {
		f.pages.cached.Store(page, true)
	}
}
