package replica

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/apierr"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/store/backup"
)

// messagesOnly is an archive with a given number of messages and no consumers.
type messagesOnly struct {
	left int
	data []byte
}

func (a *messagesOnly) State() (*backup.State, error)       { return &backup.State{}, nil }
func (a *messagesOnly) Consumer() (*backup.Consumer, error) { return nil, nil }
func (a *messagesOnly) Missing() uint64                     { return 0 }
func (a *messagesOnly) Close() error                        { return nil }

func (a *messagesOnly) Message(m *msg.Message) (bool, error) {
	a.left--
	m.Seq++
	m.Subject, m.Data = "s", a.data
	return a.left >= 0, nil
}

// While other streams use the disk, a restore keeps only one small command in flight, so that their
// messages do not wait long behind it.
func TestLoadLeavesTheDiskToOthers(t *testing.T) {
	for _, c := range []struct {
		shared bool
		most   int
	}{{true, 1}, {false, maxLoading}} {
		synctest.Test(t, func(t *testing.T) {
			s := &slowTarget{shared: c.shared}
			to := &loadTarget{Clock: base.SystemClock, Logger: base.NopLogger{}, loading: s}
			if err := loadArchive(context.Background(), &messagesOnly{left: 200, data: make([]byte, 100<<10)}, to); err != nil {
				t.Fatal(err)
			}
			if s.most != c.most || s.largest > 400<<10 {
				t.Errorf("shared %v: %d commands at a time, of up to %d bytes", c.shared, s.most, s.largest)
			}
		})
	}
}

// slowTarget applies each command after a millisecond. It records the highest number of commands in
// flight and the size of the largest command.
type slowTarget struct {
	shared               bool
	mu                   sync.Mutex
	under, most, largest int
}

func (*slowTarget) CheckSpace(int) *apierr.Error { return nil }
func (*slowTarget) reserve(int)                  {}
func (*slowTarget) isMirror() bool               { return true }
func (s *slowTarget) sharesDisk() bool           { return s.shared }

func (s *slowTarget) ProposeFunc(cmd groupstate.Command, done func(groupstate.Reply, error)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.under++
	s.most = max(s.most, s.under)
	if load, ok := cmd.(*groupstate.Load); ok {
		s.largest = max(s.largest, len(load.Body))
	}
	time.AfterFunc(time.Millisecond, func() {
		s.mu.Lock()
		s.under--
		s.mu.Unlock()
		done(groupstate.Reply{}, nil)
	})
	return nil
}
