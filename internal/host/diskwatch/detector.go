package diskwatch

import (
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
)

// ErrStalled says that the disk hangs. Other servers look for its text.
var ErrStalled = errors.New("the disk does not respond")

// Beat is the interval at which the disk's operations are checked, except in tests. The ages and
// periods below are counted in beats.
const Beat = 250 * time.Millisecond

const (
	// An operation that takes longer means that the disk hangs; see FS for the kinds.
	stalledShort = int(4 * time.Second / Beat)
	stalledBulk  = int(15 * time.Second / Beat)
	// On a working disk, short operations take less than quickOp.
	quickOp = int(time.Second / Beat)
	// responds is how long operations must be quick before the disk counts as working again.
	responds = int(2 * time.Second / Beat)
	// trusted is how long operations must be quick before this node gets work again. The period
	// doubles each time that the disk hangs again within forgiven, up to trustedMost.
	trusted     = int(5 * time.Second / Beat)
	trustedMost = int(time.Minute / Beat)
	forgiven    = int(5 * time.Minute / Beat)
)

// Ages holds the age in beats of the oldest unfinished operation of each kind.
type Ages struct{ Short, Bulk int }

// Hang reports whether a disk with operations of such ages hangs.
func (a Ages) Hang() bool { return a.Short >= stalledShort || a.Bulk >= stalledBulk }

// Detector judges a disk by the ages of its oldest operations.
type Detector struct {
	Stalled bool // the disk hangs
	Avoided bool // the disk hangs or recently did, so other nodes should do the work

	quick int // beats in a row in which all operations were quick
	need  int // how many quick beats end Avoided
	since int // beats since Avoided ended
}

// Beat takes the ages of one more beat.
func (d *Detector) Beat(a Ages) {
	d.quick++
	if a.Short >= quickOp || a.Bulk >= stalledBulk {
		d.quick = 0
	}
	d.since++
	switch {
	case !d.Stalled && a.Hang():
		d.Stalled = true
		if !d.Avoided {
			d.Avoided = true
			if d.need == 0 || d.since > forgiven {
				d.need = trusted
			} else {
				d.need = min(2*d.need, trustedMost)
			}
		}
	case d.Stalled && d.quick >= responds:
		d.Stalled = false
	case !d.Stalled && d.Avoided && d.quick >= d.need:
		d.Avoided, d.since = false, 0
	}
}

// Await waits until the disk of a store responds, before the store is opened. It logs an error if
// that takes long, because the server would otherwise seem to do nothing. Write errors are left for
// the opening of the store to report.
func Await(fs vfs.FS, dir string, clock base.Clock, log base.Logger) {
	if _, err := fs.Stat(dir); err != nil {
		return
	}
	t := clock.AfterFunc(time.Duration(stalledShort)*Beat, func() {
		log.Errorf("JetStream: the disk with %s does not respond; the server starts when it does", dir)
	})
	defer t.Stop()
	_ = Probe(fs, dir)
}

const probeName = "probe"

// Probe writes a small file beside the stores. An FS measures it like a record of the Raft log.
func Probe(fs vfs.FS, dir string) error {
	path := fs.PathJoin(dir, probeName)
	f, err := fs.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte("probe\n"))
	return errors.Join(err, f.SyncData(), f.Close(), fs.Remove(path))
}
