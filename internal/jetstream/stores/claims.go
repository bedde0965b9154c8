package stores

import (
	"cmp"
	"fmt"
	"syscall"

	"weir/internal/base"
)

// Claim is disk space that is set aside for the copy of a stream, so that copies which begin
// together do not count on the same free bytes. The nil Claim sets nothing aside.
type Claim struct {
	disk *Disk
	left uint64 // bytes that are not written yet; guarded by disk.claims
}

// NoRoomError is the error for a copy that does not fit on a server.
type NoRoomError struct {
	// Needed and Available are in bytes.
	Needed, Available uint64
	// Contended means that other copies are being written, after which there may be more room.
	Contended bool
	// Limit is the configuration key whose value is in the way, or "" if the disk is.
	Limit string
	kept  string
}

func (e *NoRoomError) Error() string {
	text := fmt.Sprintf("a replica of the stream needs %s, and %s has room for %s", base.Size(e.Needed), cmp.Or(e.Limit, "the disk"), base.Size(e.Available))
	if e.kept != "" {
		text += ". " + e.kept
	}
	return text
}

func (e *NoRoomError) Unwrap() error { return syscall.ENOSPC }

// Margin returns how many bytes an additional copy must leave free. The server refuses messages
// below the size of its reserve, and the other streams get as much again.
func (d *Disk) Margin() uint64 {
	_, reserve := d.FS.Room.Free()
	return 2 * reserve
}

// IndexMargin is Margin for the index of a copy that has begun. With that much free, the server
// takes messages, also after its disk was full.
func (d *Disk) IndexMargin() uint64 { return d.Margin() / 8 * 5 }

// Available returns how many bytes copies of streams may take on the disk. known is false if the
// disk does not report its size.
func (d *Disk) Available() (bytes uint64, known bool) {
	free, reserve := d.FS.Room.Free()
	return min(free-min(free, d.Margin()), 1<<62), reserve > 0
}

// CopySize is the size in bytes of a stream's copy.
type CopySize struct {
	Messages uint64 `json:"messages"`
	Index    uint64 `json:"index"`
}

// WithSlack raises an estimate, so that an operator who provides that much room has to do so once.
func WithSlack(bytes uint64) uint64 { return bytes + bytes/8 }

// RoomFor returns what a copy needs beyond Margin. Its index may take a part of that margin.
func (d *Disk) RoomFor(size CopySize) uint64 {
	return size.Messages + size.Index - min(size.Index, d.Margin()-d.IndexMargin())
}

// Lacks returns how many bytes would be missing for a copy and its Margin after the removal of
// freed bytes. A disk that is nearly full first takes its reserve back.
func (d *Disk) Lacks(size CopySize, freed uint64) uint64 {
	free, reserve := d.FS.Room.Free()
	needed := d.RoomFor(size) + d.Margin()
	if d.IsFull() {
		needed += reserve
	}
	d.claims.Lock()
	defer d.claims.Unlock()
	needed += d.claimed
	return needed - min(needed, free+freed)
}

// NewClaim returns a claim of no bytes. The caller must release it.
func (d *Disk) NewClaim() *Claim { return &Claim{disk: d} }

// Set changes the size of the claim if margin bytes stay free. Otherwise it returns a *NoRoomError,
// and the claim stays as it is. A disk that does not report its size has room for everything.
func (c *Claim) Set(bytes, margin uint64) error { return c.set(bytes, margin, false) }

// Cover is like Set, for a copy that has begun. It does not shrink the claim, and without a margin
// it counts the reserve as free.
func (c *Claim) Cover(bytes, margin uint64) error { return c.set(bytes, margin, true) }

func (c *Claim) set(bytes, margin uint64, hasBegun bool) error {
	d := c.disk
	d.claims.Lock()
	spent := d.spent
	d.claims.Unlock()
	d.FS.Room.Look()
	free, reserve := d.FS.Room.Free()
	if hasBegun && margin == 0 && !d.IsFull() {
		free += reserve
	}
	d.claims.Lock()
	// Bytes that were written while the disk was measured may still count as free.
	others := d.claimed - c.left + d.spent - spent
	available := free - min(free, others+margin)
	fits := bytes <= available || reserve == 0
	if fits && (!hasBegun || bytes > c.left) {
		c.left, d.claimed = bytes, d.claimed-c.left+bytes
	}
	d.claims.Unlock()
	if fits {
		return nil
	}
	err := &NoRoomError{Needed: bytes, Available: available, Contended: others > 0}
	if d.Kept != nil {
		err.kept = d.Kept()
	}
	return err
}

// Wrote records that a part of the copy is on the disk, where it no longer counts as free.
func (c *Claim) Wrote(bytes int) { c.reduce(uint64(bytes)) }

// Release gives back the rest of the claim. It may be called again.
func (c *Claim) Release() { c.reduce(^uint64(0)) }

func (c *Claim) reduce(bytes uint64) {
	if c == nil {
		return
	}
	c.disk.claims.Lock()
	defer c.disk.claims.Unlock()
	bytes = min(bytes, c.left)
	c.left -= bytes
	c.disk.claimed -= bytes
	c.disk.spent += bytes
}
