package operations

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"
	"time"
	"unsafe"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

// lossyDisk is a file system in a file. It can lose all data that Linux has not yet written.
type lossyDisk struct {
	t       *testing.T
	image   string
	mounted string
}

// volume is the kind of a file system, "ext4" or "xfs", and the size of its device.
type volume struct{ kind, size string }

func (v volume) String() string { return v.kind + "-" + v.size }

func newLossyDisk(t *testing.T, v volume) *lossyDisk {
	t.Helper()
	dir := os.Getenv("WEIR_IMAGE_DIR")
	if dir == "" {
		t.Skip("needs root, loop devices, and WEIR_IMAGE_DIR, a directory for a file system of 4 GiB")
	}
	dir, err := os.MkdirTemp(dir, "power-")
	if err != nil {
		t.Fatal(err)
	}
	d := &lossyDisk{t, filepath.Join(dir, "disk.img"), filepath.Join(dir, "disk")}
	t.Cleanup(func() {
		_ = exec.Command("umount", d.mounted).Run() // a failed test may have unmounted it already
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	d.run("mkdir", d.mounted)
	d.run("truncate", "-s", v.size, d.image)
	if v.kind == "xfs" {
		d.run("mkfs.xfs", "-q", d.image)
	} else {
		d.run("mkfs.ext4", "-q", "-m0", "-Tdefault", d.image)
	}
	d.mount()
	return d
}

func (d *lossyDisk) run(name string, args ...string) {
	d.t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		d.t.Fatalf("%s: %v: %s", name, err, out)
	}
}

func (d *lossyDisk) mount() { d.t.Helper(); d.run("mount", "-o", "loop", d.image, d.mounted) }

// cut shuts the file system down at once, as xfstests do (EXT4_IOC_SHUTDOWN). Neither data nor the
// journal reach the disk after that.
func (d *lossyDisk) cut() {
	d.t.Helper()
	root, err := os.Open(d.mounted)
	if err != nil {
		d.t.Fatal(err)
	}
	defer root.Close()          //nolint:errcheck // it was read at most
	const shutdown = 0x8004587d // _IOR('X', 125, __u32)
	withoutLog := uint32(2)
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, root.Fd(), shutdown, uintptr(unsafe.Pointer(&withoutLog))); errno != 0 {
		d.t.Fatal("shut the file system down: ", errno)
	}
	runtime.KeepAlive(&withoutLog)
}

// TestPowerLoss cuts the power of a server again and again while publishers work. Each time, all
// acknowledged messages must be stored, and `weir scrub` must find no damage.
func TestPowerLoss(t *testing.T) {
	d, ctx := newLossyDisk(t, volume{"ext4", "4G"}), trial.Context(t)
	spec := procs.Spec{Bin: trial.Weir, Dir: t.TempDir(), Nodes: 1}
	if err := os.MkdirAll(filepath.Join(spec.Dir, "n1"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(filepath.Join(d.mounted, "store"), filepath.Join(spec.Dir, "n1", "store")); err != nil {
		t.Fatal(err)
	}
	d.run("mkdir", filepath.Join(d.mounted, "store"))
	c := trial.StartSpec(ctx, t, spec)
	nc, js := trial.Connect(t, c.URLs())
	sizes := map[string]int{"SMALL": 100, "MEDIUM": 16 << 10, "LARGE": 1<<20 - 1024}
	for name := range sizes {
		if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name}, AllowDirect: true, MaxBytes: 256 << 20}); err != nil {
			t.Fatal(err)
		}
	}
	for round := range 5 {
		f := &filler{t: t, ctx: ctx, c: c, acked: map[string]map[string]uint64{}, errs: map[string]int{}, stop: make(chan struct{})}
		for name, size := range sizes {
			f.acked[name] = map[string]uint64{}
			for range 4 {
				f.running.Go(func() { f.publishSized(js, name, size) })
			}
		}
		f.more(200 + rand.IntN(2000))
		d.cut()
		c.Nodes[0].Kill()
		f.end()
		d.run("umount", d.mounted)
		d.mount()
		d.run(trial.Weir, "scrub", "--data", c.Nodes[0].StoreDir())
		if err := c.Nodes[0].Start(); err != nil {
			t.Fatal(err)
		}
		if err := c.Nodes[0].Ready(ctx); err != nil {
			t.Fatal(err)
		}
		for name, size := range sizes {
			at := map[uint64]string{}
			all := workload.ReadStream(ctx, t, nc, name)
			for _, m := range all {
				at[m.Seq] = m.ID
			}
			for id, seq := range f.acked[name] {
				if seq >= all[0].Seq && at[seq] != id {
					t.Errorf("round %d: message %d of %s was acknowledged as %s and is %q", round, seq, name, id, at[seq])
				}
			}
			t.Logf("round %d: %d messages of %d bytes acknowledged, %d there", round, len(f.acked[name]), size, len(all))
		}
	}
}

// publishSized publishes messages of one size.
func (f *filler) publishSized(js jetstream.JetStream, stream string, size int) {
	for body := make([]byte, size); ; {
		select {
		case <-f.stop:
			return
		default:
		}
		f.mu.Lock()
		f.next++
		id := fmt.Sprintf("%p-%d", f, f.next)
		f.mu.Unlock()
		ctx, cancel := context.WithTimeout(f.ctx, time.Second)
		ack, err := js.Publish(ctx, stream, body, jetstream.WithMsgID(id), jetstream.WithRetryAttempts(0))
		cancel()
		f.mu.Lock()
		if err == nil {
			f.count++
			f.acked[stream][id] = ack.Sequence
		}
		f.mu.Unlock()
	}
}
