package nodetest

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

// StallingFS is a filesystem whose writes do not end while it hangs; one file whose name has part
// in it can do so alone. It can also be slow.
type StallingFS struct {
	vfs.FS
	mu   sync.Mutex
	part string
	hung chan struct{}
	// syncTime and segmentTime are as in SlowDown.
	syncTime, segmentTime time.Duration
}

func newStallingFS() *StallingFS {
	s := &StallingFS{}
	s.FS = errorfs.Wrap(vfs.NewMem(), errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind.ReadOrWrite() == errorfs.OpIsWrite {
			s.mu.Lock()
			hung, delay := s.hung, s.delayLocked(op)
			if !strings.Contains(op.Path, s.part) {
				hung = nil
			}
			s.mu.Unlock()
			if hung != nil {
				<-hung
			}
			if delay > 0 {
				<-time.After(delay)
			}
		}
		return nil
	}))
	return s
}

// SlowDown sets the time of a sync of the Raft log or of a probe, and that of a write to a segment.
func (s *StallingFS) SlowDown(sync, segment time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.syncTime, s.segmentTime = sync, segment
}

func (s *StallingFS) delayLocked(op errorfs.Op) time.Duration {
	switch {
	case op.Kind == errorfs.OpFileSyncData && !strings.Contains(op.Path, "/streams/"):
		return s.syncTime
	case op.Kind == errorfs.OpFileWrite && strings.Contains(op.Path, "/segments/"):
		return s.segmentTime
	}
	return 0
}

func (s *StallingFS) Hang(part string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.part, s.hung = part, make(chan struct{})
}

func (s *StallingFS) Resume() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hung != nil {
		close(s.hung)
		s.hung = nil
	}
}

// StartStalling starts three nodes whose disks can hang. They look at them once in a beat.
func StartStalling(t *testing.T, beat time.Duration) (*Cluster, map[*Server]*StallingFS) {
	c := NewCluster(t, 3)
	c.BalanceAfter, c.diskBeat = 100*time.Millisecond, beat
	disks := make(map[*Server]*StallingFS)
	for i := range 3 {
		disk := newStallingFS()
		h := &Server{T: t, FS: disk, Name: fmt.Sprintf("n%d", i+1)}
		c.All, disks[h] = append(c.All, h), disk
		c.Create(h)
		c.Launch(h)
		t.Cleanup(disk.Resume)
	}
	c.UntilHealthy()
	return c, disks
}
