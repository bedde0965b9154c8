package memfs

import (
	"bytes"
	"io"
	"sync"
)

const pageSize = 16 << 10

var (
	// sparePages has the pages of deleted files, with their old bytes.
	sparePages = sync.Pool{New: func() any { return new([pageSize]byte) }}
	zeros      [pageSize]byte
)

// content is the bytes of a file.
type content struct {
	mu sync.RWMutex
	// Page i begins at the offset i*pageSize. The bytes beyond its length count as zeros.
	pages [][]byte
	size  int64
	users int // the names of the file, and how often it is open
}

func (c *content) hold() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users++
}

// release gives the pages to other files once the file has no name and is not open.
func (c *content) release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.users--
	if c.users > 0 {
		return
	}
	for _, page := range c.pages {
		if cap(page) == pageSize {
			sparePages.Put((*[pageSize]byte)(page[:pageSize]))
		}
	}
	c.pages, c.size = nil, 0
}

func (c *content) length() int64 {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.size
}

func (c *content) readAt(b []byte, off int64) (n int, err error) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if rest := max(c.size-off, 0); int64(len(b)) > rest {
		b, err = b[:rest], io.EOF
	}
	for n < len(b) {
		page, at := c.pages[off/pageSize], int(off%pageSize)
		part := b[n:min(len(b), n+pageSize-at)]
		clear(part[copy(part, page[min(at, len(page)):]):])
		n, off = n+len(part), off+int64(len(part))
	}
	return n, err
}

func (c *content) writeAt(b []byte, off int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(b) > 0 {
		i, at := int(off/pageSize), int(off%pageSize)
		part := b[:min(len(b), pageSize-at)]
		for len(c.pages) <= i {
			c.pages = append(c.pages, nil)
		}
		// The log fills its new files with zeros, which need no memory.
		if at < len(c.pages[i]) || !bytes.Equal(part, zeros[:len(part)]) {
			c.writePage(i, at, part)
		}
		b, off = b[len(part):], off+int64(len(part))
		c.size = max(c.size, off)
	}
}

func (c *content) writePage(i, at int, part []byte) {
	page, end := c.pages[i], at+len(part)
	switch {
	case end <= cap(page):
	case i == 0: // there may be thousands of small files
		page = append(make([]byte, 0, min(end+len(page)/2, pageSize)), page...)
	default:
		page = sparePages.Get().(*[pageSize]byte)[:0]
	}
	clear(page[min(len(page), at):at])
	copy(page[at:end], part)
	c.pages[i] = page[:max(len(page), end)]
}
