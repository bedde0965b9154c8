package main

import (
	"archive/tar"
	"compress/gzip"
	"errors"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// TestBackupsOfEarlierReleases restores the buckets that releases wrote. They are kept for ever.
func TestBackupsOfEarlierReleases(t *testing.T) {
	basetest.Long(t)
	for _, c := range []struct{ name, block, flags string }{
		{"v0.3.0-plain", "", ""},
		{"v0.3.0-encrypted", "key: upgrade", ""},
		{"v0.3.0-key-added", "key: upgrade", "--allow-unencrypted"},
		{"v0.4.0-plain", "", ""},
		{"v0.4.0-encrypted", "key: upgrade", ""},
		{"v0.5.0-plain", "", ""},
		{"v0.5.0-encrypted", "key: upgrade", ""},
		{"v0.6.0-plain", "", ""},
		{"v0.6.0-encrypted", "key: upgrade", ""},
		{"v0.7.0-plain", "", ""},
		{"v0.7.0-encrypted", "key: upgrade", ""},
		{"v0.8.0-plain", "", ""},
		{"v0.8.0-encrypted", "key: upgrade", ""},
		{"v0.9.0-plain", "", ""},
		{"v0.9.0-encrypted", "key: upgrade", ""},
		{"v0.10.0-plain", "", ""},
		{"v0.10.0-encrypted", "key: upgrade", ""},
	} {
		virtualtest.Case(t, c.name, func(t *testing.T) {
			s := startSite(t, unpackBucket(t, c.name), c.block)
			s.restore(c.flags, 0, "4 streams restored", "Shop > cart restored: 7 messages", "1 more was deleted")
			var consumer api.ConsumerInfo
			s.ask("CONSUMER.INFO.ORDERS.C", "", &consumer)
			if consumer.AckFloor.Stream != 10 || consumer.NumPending != 94 {
				t.Errorf("the consumer is %+v", consumer)
			}
			s.publish("orders.x", 2, "later")
			s.has("ORDERS", words{"old": 99, "new": 5, "later": 2})
			s.comesTo("COPY", "later", words{"old": 100, "new": 5, "later": 2})
			s.comesTo("ALL", "later", words{"old": 100, "new": 5, "later": 2})
			s.has("GONE", nil)
			s.restore(c.flags+" GONE", 0)
			s.has("GONE", words{"gone": 3})
		})
	}
}

// The marks and signs of 0.4.0 have no times. In a copy of its bucket, a deleted stream stays
// deleted all the same, and a staging cluster is not taken for production.
func TestCopiedBucketOfEarlierRelease(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := unpackBucket(t, "v0.4.0-staging")
		check := func() {
			s := startSite(t, dir, "read_only: true")
			id := regexp.MustCompile(`(\w+) \(prod`).FindStringSubmatch(s.restore("", 1, "--cluster ID", "(prod"))[1]
			s.restore("--cluster "+id, 0, "4 streams restored", "1 more was deleted")
		}
		check()
		asCopies(t, dir, check)
	})
}

// unpackBucket returns a directory with a bucket of testdata. Its files keep their times.
func unpackBucket(t *testing.T, name string) string {
	t.Helper()
	packed, err := os.Open(filepath.Join("../../testdata/upgrade/backups", name+".tar.gz"))
	if err != nil {
		t.Fatal(err)
	}
	defer packed.Close()
	plain, err := gzip.NewReader(packed)
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	for files := tar.NewReader(plain); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return dir
		}
		if err != nil {
			t.Fatal(err)
		}
		path := filepath.Join(dir, h.Name)
		if h.Typeflag == tar.TypeReg {
			data, err := io.ReadAll(files)
			err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, data, 0o600), os.Chtimes(path, h.ModTime, h.ModTime))
			if err != nil {
				t.Fatal(err)
			}
		}
	}
}
