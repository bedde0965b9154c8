package bucket_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"weir/internal/base"
	"weir/internal/host/faultfs"
	"weir/internal/host/hostfs"
	"weir/internal/store/bucket"
)

// TestDirectoryAfterCrash checks that the effects of Put and Delete survive a power failure.
func TestDirectoryAfterCrash(t *testing.T) {
	ctx := context.Background()
	fs := faultfs.New()
	if err := hostfs.MakeDir(fs, "/backups", 0o700); err != nil {
		t.Fatal(err)
	}
	b := bucket.Directory(fs, base.SystemClock, "/backups")
	for i := range 10 {
		if err := b.Put(ctx, fmt.Sprintf("a/%d/part", i), []byte("data")); err != nil {
			t.Fatal(err)
		}
	}
	for i := range 5 {
		if err := b.Delete(ctx, fmt.Sprintf("a/%d/part", i)); err != nil {
			t.Fatal(err)
		}
	}
	after := fs.Restart(vfs.CrashCloneCfg{UnsyncedDataPercent: 50, RNG: rand.New(rand.NewPCG(1, 1))})
	b = bucket.Directory(after, base.SystemClock, "/backups")
	for i := range 10 {
		data, err := b.Get(ctx, fmt.Sprintf("a/%d/part", i))
		if i < 5 && !errors.Is(err, bucket.ErrNotFound) || i >= 5 && (err != nil || string(data) != "data") {
			t.Errorf("object %d is %q, %v", i, data, err)
		}
	}
}

// TestDirectoryIsMissing checks that requests fail and create nothing if the directory does not
// exist, as when a volume is not mounted.
func TestDirectoryIsMissing(t *testing.T) {
	ctx := context.Background()
	root := t.TempDir() + "/mnt"
	b := bucket.Directory(vfs.Default, base.SystemClock, root)
	_, err := b.Get(ctx, "x")
	for i, err := range []error{err, b.Put(ctx, "x", nil), b.Delete(ctx, "x"), b.List(ctx, "", nil)} {
		if err == nil || errors.Is(err, bucket.ErrNotFound) || !strings.Contains(err.Error(), "does not exist: create it") {
			t.Errorf("request %d: %v", i, err)
		}
	}
	if _, err := os.Stat(root); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory was created: %v", err)
	}
}

// TestDirectoryKeepsNothingElse checks that a folder is removed with its last object, and that the
// temporary files of a crashed writer are removed after a day.
func TestDirectoryKeepsNothingElse(t *testing.T) {
	ctx := context.Background()
	root := t.TempDir()
	b := bucket.Directory(vfs.Default, base.SystemClock, root)
	for _, name := range []string{"a/b/c/1", "a/b/c/2"} {
		if err := errors.Join(b.Put(ctx, name, nil), b.Delete(ctx, name)); err != nil {
			t.Fatal(err)
		}
	}
	for name, age := range map[string]time.Duration{"old.new": 25 * time.Hour, "fresh.new": time.Hour} {
		path, written := root+"/"+name, base.SystemClock.Now().Add(-age)
		if err := errors.Join(os.WriteFile(path, []byte("half"), 0o600), os.Chtimes(path, written, written)); err != nil {
			t.Fatal(err)
		}
	}
	if err := b.List(ctx, "", func(o bucket.Object) error { return fmt.Errorf("lists %s", o.Name) }); err != nil {
		t.Error(err)
	}
	left, err := os.ReadDir(root)
	if err != nil || len(left) != 1 || left[0].Name() != "fresh.new" {
		t.Errorf("the directory has %v, %v", left, err)
	}
}

// TestDirectoryHangs checks that requests to a disk that does not respond time out and start only a
// few goroutines. The bucket works again when the disk responds.
func TestDirectoryHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := context.Background()
		responds := make(chan struct{})
		calls := make(chan string, 1000)
		mem := vfs.NewMem()
		if err := mem.MkdirAll("/backups", 0o700); err != nil {
			t.Fatal(err)
		}
		b := bucket.Directory(hanging{mem, responds, calls}, base.SystemClock, "/backups")
		for range 30 {
			start := base.SystemClock.Now()
			err := b.Put(ctx, "x", []byte("data"))
			if err == nil || !strings.Contains(err.Error(), "did not respond for 30s") {
				t.Fatal(err)
			}
			if took := base.SystemClock.Now().Sub(start); took > time.Minute {
				t.Fatalf("it took %s", took)
			}
		}
		if len(calls) > 16 {
			t.Errorf("%d operations wait for the disk", len(calls))
		}
		close(responds)
		synctest.Wait()
		if err := b.Put(ctx, "y", []byte("data")); err != nil {
			t.Error(err)
		}
	})
}

// hanging is a filesystem whose lookups block until responds is closed.
type hanging struct {
	vfs.FS
	responds <-chan struct{}
	calls    chan<- string
}

func (h hanging) Stat(name string) (vfs.FileInfo, error) {
	h.calls <- name
	<-h.responds
	return h.FS.Stat(name)
}

// systemd's ProtectSystem makes a directory read-only for the server alone, which is hard to guess.
func TestDirectoryIsReadOnly(t *testing.T) {
	fs := errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate {
			return syscall.EROFS
		}
		return nil
	}))
	if err := fs.MkdirAll("/backups", 0o700); err != nil {
		t.Fatal(err)
	}
	err := bucket.Check(context.Background(), bucket.Directory(fs, base.SystemClock, "/backups"))
	if err == nil || !strings.Contains(err.Error(), "ReadWritePaths=/backups") {
		t.Errorf("the error is %v", err)
	}
}
