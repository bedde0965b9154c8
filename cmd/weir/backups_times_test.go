package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
)

// asCopies gives the files of a bucket the times that they have in a copy, and calls check after
// each way to copy: all within a second, in the order of their names, and in the opposite order.
func asCopies(t *testing.T, dir string, check func()) {
	t.Helper()
	for _, step := range []time.Duration{0, time.Minute, -time.Minute} {
		for i, path := range filesIn(t, dir, "") {
			at := time.Now().Add(12*time.Hour + time.Duration(i)*step)
			if err := os.Chtimes(path, at, at); err != nil {
				t.Fatal(err)
			}
		}
		check()
	}
}

// deleteSaved deletes a stream, and waits until the bucket says so.
func (s *site) deleteSaved(name string) {
	s.t.Helper()
	marks := len(filesIn(s.t, s.bucket, "deleted-"))
	s.must("STREAM.DELETE."+name, "")
	basetest.Until(s.t, "the stream is marked as deleted", func() bool { return len(filesIn(s.t, s.bucket, "deleted-")) > marks })
}

// moment returns the flag for a time between all that has happened and all that follows.
func moment() string {
	time.Sleep(3 * time.Second)
	defer time.Sleep(3 * time.Second)
	return "--before " + time.Now().Format(time.RFC3339)
}

// A copy of a bucket knows which streams were deleted, and which cluster has replaced another one.
func TestCopiedBucket(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		first := production(t)
		first.deleteSaved("USERS")
		first.Shutdown()
		second := startSite(t, first.bucket, "")
		second.restore("", 0)
		second.publish("ORDERS", 5, "later")
		second.saved()
		second.signed()
		id := clusterOf(second.Server)
		second.Shutdown()
		asCopies(t, first.bucket, func() {
			s := startSite(t, first.bucket, "read_only: true")
			s.restore("--cluster "+id, 0, "1 stream restored", "1 more was deleted")
			s.has("ORDERS", words{"real": 20, "later": 5})
		})
	})
}

// In a copy of a bucket, a staging cluster is not taken for the successor of production.
func TestCopiedBucketWithStaging(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		prod := production(t)
		staging := startSite(t, prod.bucket, "")
		staging.restore("", 0)
		staging.saved()
		time.Sleep(time.Second) // production is idle, and writes only its signs
		prod.Shutdown()
		staging.Shutdown()
		s := startSite(t, prod.bucket, "read_only: true")
		asCopies(t, prod.bucket, func() { s.restore("", 1, "--cluster ID") })
	})
}

// A restore to an earlier time brings the streams that existed then, whether they were idle or not.
func TestBeforeDeletion(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := production(t)
		s.create("EARLIER")
		s.saved()
		s.deleteSaved("EARLIER")
		before := moment()
		s.publish("ORDERS", 1, "later")
		s.create("LATER")
		s.saved()
		for _, name := range []string{"ORDERS", "USERS", "LATER"} {
			s.deleteSaved(name)
		}
		s.read("fetch", before+" "+t.TempDir(), 0, "ORDERS: 20 messages", "USERS: 20 messages")
		s.restore(before, 0, "2 streams restored", "1 more was deleted")
		s.saved()
		s.restore(before, 0, "0 streams restored, 2 exist already")
		s.has("ORDERS", words{"real": 20})
		s.has("USERS", words{"real": 20})
	})
}

// A stream that was saved while the clock was ahead does not hide its successor.
func TestRestoreAfterAClockWasAhead(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		bucket := t.TempDir()
		c := startAlone(t, siteAccounts+fmt.Sprintf("backups { to: %q, every: 24h }", bucket))
		s := siteOf(t, c, bucket)
		c.SetClock(0, 2*time.Hour)
		s.create("ORDERS")
		s.publish("ORDERS", 5, "old")
		s.saveNow()
		meanwhile := time.Now().Add(2*time.Hour + time.Second)
		c.SetClock(0, 0)
		s.deleteSaved("ORDERS")
		s.create("ORDERS")
		s.publish("ORDERS", 50, "new")
		s.saveNow()
		c.Shutdown()
		for _, args := range []string{"", "ORDERS"} {
			next := startSite(t, bucket, "read_only: true")
			if out := next.read("list", "", 0, "ORDERS"); strings.Contains(out, "deleted") {
				t.Errorf("the stream is listed as deleted:\n%s", out)
			}
			next.restore(args, 0, "50 messages")
			next.has("ORDERS", words{"new": 50})
		}
		time.Sleep(time.Until(meanwhile))
		next := startSite(t, bucket, "read_only: true")
		next.restore("--before "+meanwhile.Format(time.RFC3339)+" ORDERS", 0, "5 messages")
		next.has("ORDERS", words{"old": 5})
	})
}

// A stream that is deleted while the bucket or its server is away has no mark until the next sweep.
func TestRestoreAfterADeletionWithoutMark(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		bucket := t.TempDir()
		s := siteOf(t, startAlone(t, siteAccounts+fmt.Sprintf("backups { to: %q, every: 24h }", bucket)), bucket)
		s.create("ORDERS")
		s.publish("ORDERS", 5, "old")
		s.saveNow()
		time.Sleep(3 * time.Second)
		if err := errors.Join(os.Rename(bucket, bucket+".away"), os.WriteFile(bucket, nil, 0o600)); err != nil {
			t.Fatal(err)
		}
		s.must("STREAM.DELETE.ORDERS", "")
		time.Sleep(15 * time.Second)
		if err := errors.Join(os.Remove(bucket), os.Rename(bucket+".away", bucket)); err != nil {
			t.Fatal(err)
		}
		s.create("ORDERS")
		s.publish("ORDERS", 50, "new")
		s.saveNow()
		s.deleteSaved("ORDERS")
		startSite(t, bucket, "read_only: true").read("list", "", 0, "deleted")
		s.restore("ORDERS", 0, "50 messages")
		s.has("ORDERS", words{"new": 50})
	})
}

// A stream that exists with other messages than those of the wanted backup fails the restore.
func TestOtherStreamInTheWay(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := production(t)
		before := moment()
		s.publish("ORDERS", 1, "later")
		s.saved()
		s.deleteSaved("ORDERS")
		s.restore("ORDERS", 0, "21 messages")
		s.deleteSaved("USERS")
		s.create("USERS")
		s.restore(before, 1, "ORDERS FAILED", "USERS FAILED")
		s.restore("USERS --as ORDERS", 1, "another stream has this name")
		s.restore("ORDERS --as OLD "+before, 0, "20 messages")
		s.restore("ORDERS --as OLD", 1, "another stream has this name")
	})
}

// A stream fails the restore if the bucket shows that it existed, but has no backup that fits.
func TestStreamWithoutFittingBackup(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		prod := production(t)
		removeOfOrders := func(backups []string) {
			for _, path := range slices.DeleteFunc(backups, func(path string) bool { return !strings.Contains(path, "ORDERS") }) {
				remove(t, path)
			}
		}
		before, old := moment(), filesIn(t, prod.bucket, "backup-")
		prod.must("STREAM.PURGE.ORDERS", "")
		prod.saved()
		prod.Shutdown()
		removeOfOrders(old)
		s := startSite(t, prod.bucket, "read_only: true")
		s.restore(before, 1, "USERS restored", "ORDERS FAILED", "its oldest backup is")
		s.read("fetch", before+" "+t.TempDir(), 1, "USERS: 20 messages", "ORDERS FAILED")
		removeOfOrders(filesIn(t, prod.bucket, "backup-"))
		s.restore("", 1, "ORDERS FAILED", "no complete backup")
		s.read("list", "", 0, "USERS")
	})
}
