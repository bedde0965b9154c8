package raftlog

import (
	"errors"
	"syscall"
	"testing"

	pb "go.etcd.io/raft/v3/raftpb"

	"weir/internal/host/faultfs"
)

// If the sync of an entry fails after the entry was applied, its store must never become durable.
func TestSyncFailsAfterEarlyApply(t *testing.T) {
	fs := faultfs.New()
	l, err := Open(Options{FS: fs, Dir: "log", SegmentSize: 64 << 10})
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	applied, done := make(chan struct{}), make(chan error, 1)
	fs.FailSyncs(func(string) error {
		<-applied
		return syscall.EIO
	})
	entry := &pb.Entry{Index: new(uint64(1)), Term: new(uint64(1)), Data: []byte("a")}
	l.Append(Batch{Group: 7, Replica: 1, Entries: []*pb.Entry{entry}}, func(err error) { done <- err })
	if !l.Group(7, 1).AllowEarlyApply() {
		t.Error("the entry may not be applied early")
	}
	close(applied)
	<-done
	if err := l.SyncApplied(); !errors.Is(err, syscall.EIO) {
		t.Errorf("SyncApplied returns %v", err)
	}
	if l.Group(7, 1).AllowEarlyApply() {
		t.Error("a failed log allows entries to be applied early")
	}
}
