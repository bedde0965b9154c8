package bucket_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/store/bucket"
	"weir/internal/store/bucket/buckettest"
)

// TestContract checks that every kind of bucket keeps the contract of the interface.
func TestContract(t *testing.T) {
	t.Run("memory", func(t *testing.T) { testContract(t, buckettest.New(base.SystemClock, 1)) })
	t.Run("directory", func(t *testing.T) { testContract(t, bucket.Directory(vfs.Default, base.SystemClock, t.TempDir())) })
}

func testContract(t *testing.T, b bucket.Bucket) {
	ctx := context.Background()
	names := []string{"a-/x", "a/b/part-1", "a/b/part-2", "a/b0", "a/c/part-1", "a0/x", "älter und größer/x", "z"}
	for _, name := range slices.Backward(names) {
		if err := b.Put(ctx, name, []byte("data of "+name)); err != nil {
			t.Fatal(err)
		}
	}
	for _, prefix := range []string{"", "a", "a/", "a/b", "a/b/", "a/b/part", "a/b/part-2", "nothing", "nothing/here", "z/"} {
		want := slices.Clone(names)
		want = slices.DeleteFunc(want, func(name string) bool { return !strings.HasPrefix(name, prefix) })
		slices.Sort(want)
		var got []string
		err := b.List(ctx, prefix, func(o bucket.Object) error {
			if o.Size != int64(len("data of "+o.Name)) || base.SystemClock.Now().Sub(o.Modified).Abs().Hours() > 1 {
				t.Errorf("list has %+v", o)
			}
			got = append(got, o.Name)
			return nil
		})
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("under %q are %q, %v, not %q", prefix, got, err, want)
		}
	}
	enough := errors.New("enough")
	visits := 0
	if err := b.List(ctx, "a", func(bucket.Object) error { visits++; return enough }); !errors.Is(err, enough) || visits != 1 {
		t.Errorf("a list that is ended after one object ends after %d with %v", visits, err)
	}

	if data, err := b.Get(ctx, "a/b/part-2"); err != nil || string(data) != "data of a/b/part-2" {
		t.Errorf("got %q, %v", data, err)
	}
	for range 2 {
		if err := b.Delete(ctx, "a/b/part-2"); err != nil {
			t.Error(err)
		}
	}
	if _, err := b.Get(ctx, "a/b/part-2"); !errors.Is(err, bucket.ErrNotFound) {
		t.Errorf("a deleted object gives %v", err)
	}
	if data, err := b.Get(ctx, "a/b/part-1"); err != nil || string(data) != "data of a/b/part-1" {
		t.Errorf("got %q, %v", data, err)
	}
	if err := b.Put(ctx, "a/b/empty", nil); err != nil {
		t.Error(err)
	}
	if data, err := b.Get(ctx, "a/b/empty"); err != nil || len(data) != 0 {
		t.Errorf("an empty object is %q, %v", data, err)
	}

	ended, end := context.WithCancel(ctx)
	end()
	if err := b.Put(ended, "late", nil); !errors.Is(err, context.Canceled) {
		t.Errorf("a request that was given up ends with %v", err)
	}
}

// TestNames: no name leads out of a directory.
func TestNames(t *testing.T) {
	ctx := context.Background()
	b := bucket.Directory(vfs.Default, base.SystemClock, t.TempDir())
	for _, name := range []string{"", ".", "..", "../x", "a/../../x", "/x", "a//b", "a/", "a.new"} {
		_, err := b.Get(ctx, name)
		for i, err := range []error{b.Put(ctx, name, nil), err, b.Delete(ctx, name)} {
			if err == nil || errors.Is(err, bucket.ErrNotFound) {
				t.Errorf("request %d accepts the name %q: %v", i, name, err)
			}
		}
	}
	if err := b.List(ctx, "../", func(o bucket.Object) error { return fmt.Errorf("lists %s", o.Name) }); err == nil {
		t.Error("the directory above can be listed")
	}
}
