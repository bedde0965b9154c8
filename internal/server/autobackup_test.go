package server_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/backups"
	"weir/internal/server"
	"weir/internal/server/servertest"
	"weir/internal/state/msg"
	"weir/internal/store/backup"
	"weir/internal/store/bucket"
	"weir/internal/store/offsite"
)

// TestBackupsWhileLeadersGo lets three servers save a stream in a directory while clients publish
// and delete messages and each leader in turn shuts down. Every backup must match the stream.
func TestBackupsWhileLeadersGo(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startSaved(t)
		ctx := t.Context()
		stop := make(chan struct{})
		var publisher sync.WaitGroup
		publisher.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
					s.publish(ctx, i)
				}
			}
		})
		for round := range 5 {
			s.awaitBackup(fmt.Sprintf("round %d", round))
			s.deleteSome(ctx, round)
			s.awaitBackup(fmt.Sprintf("deletes of round %d", round))
			leader := s.leader()
			s.services[leader].Stop()
			s.c.Stop(leader)
			s.awaitBackup(fmt.Sprintf("another leader after round %d", round))
			s.c.Start(leader)
			s.c.Ready(leader)
			s.save(leader)
		}
		close(stop)
		publisher.Wait()
		s.awaitBackup("the last messages")
		for _, service := range s.services {
			service.Stop()
		}
		if n := s.check(ctx); n < 10 {
			t.Errorf("%d backups", n)
		}
	})
}

// saved is a cluster whose stream S is saved.
type saved struct {
	t        *testing.T
	c        *servertest.Cluster
	store    *offsite.Store
	services []*backups.Saver
	js       jetstream.JetStream

	mu      sync.Mutex
	texts   map[uint64]string // the payloads of acknowledged messages, by sequence
	deleted []uint64
}

func startSaved(t *testing.T) *saved {
	store, err := offsite.Open(bucket.Directory(vfs.Default, base.SystemClock, t.TempDir()), "secret")
	if err != nil {
		t.Fatal(err)
	}
	s := &saved{t: t, store: store, c: servertest.StartCluster(t, 3), services: make([]*backups.Saver, 3), texts: map[uint64]string{}}
	for i := range s.services {
		s.save(i)
	}
	t.Cleanup(func() {
		for _, service := range s.services {
			service.Stop()
		}
	})
	var urls string
	for _, server := range s.c.Servers {
		urls += server.ClientURL() + ","
	}
	nc, err := virtualtest.Connect(t, urls, nats.MaxReconnects(-1), nats.ReconnectWait(50*time.Millisecond))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(nc.Close)
	s.js, err = jetstream.New(nc)
	if err != nil {
		t.Fatal(err)
	}
	cfg := jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, Replicas: 3}
	if _, err := s.js.CreateStream(t.Context(), cfg); err != nil {
		t.Fatal(err)
	}
	return s
}

// save starts saving the streams that the given server leads.
func (s *saved) save(server int) {
	settings := backups.Settings{Store: s.store, Every: 50 * time.Millisecond, Keep: time.Hour}
	s.services[server] = backups.StartSaver(backups.ForNode(s.c.Servers[server].Node(), base.SystemClock, base.NopLogger{},
		func() (backups.Settings, error) { return settings, nil }))
}

func (s *saved) publish(ctx context.Context, i int) {
	text := fmt.Sprint("message ", i)
	for ctx.Err() == nil {
		tryCtx, cancel := context.WithTimeout(ctx, 2*time.Second)
		ack, err := s.js.Publish(tryCtx, "s.a", []byte(text), jetstream.WithMsgID(text))
		cancel()
		if err == nil {
			s.mu.Lock()
			s.texts[ack.Sequence] = text
			s.mu.Unlock()
			return
		}
	}
}

func (s *saved) leader() int {
	at := -1
	basetest.Until(s.t, "a leader", func() bool {
		at = slices.IndexFunc(s.c.Servers, func(x *server.Server) bool {
			if x == nil {
				return false
			}
			st := x.Node().Stream(account.GlobalName, "S")
			return st != nil && st.Ready()
		})
		return at >= 0
	})
	return at
}

// awaitBackup waits for a backup that contains everything stored before the call.
func (s *saved) awaitBackup(what string) {
	s.t.Helper()
	index := s.c.Servers[s.leader()].Node().Stream(account.GlobalName, "S").Applied()
	basetest.Until(s.t, "a backup with "+what, func() bool {
		found := false
		err := s.store.Catalog(s.t.Context(), "", "S", func(x *offsite.Saved) error {
			found = x.Backups[0].Index >= index
			return nil
		})
		return err == nil && found
	})
}

func (s *saved) deleteSome(ctx context.Context, round int) {
	s.t.Helper()
	st, err := s.js.Stream(ctx, "S")
	if err != nil {
		s.t.Fatal(err)
	}
	s.mu.Lock()
	var list []uint64
	for seq := range s.texts {
		if seq%7 == uint64(round) && !slices.Contains(s.deleted, seq) && len(list) < 50 {
			list = append(list, seq)
		}
	}
	s.deleted = append(s.deleted, list...)
	s.mu.Unlock()
	for i, seq := range list {
		remove := st.DeleteMsg
		if i%2 == 0 {
			remove = st.SecureDeleteMsg
		}
		if err := remove(ctx, seq); err != nil {
			s.t.Fatal(err)
		}
	}
}

// check compares all backups with the acknowledged messages, and returns the number of backups.
func (s *saved) check(ctx context.Context) (count int) {
	s.t.Helper()
	err := s.store.Catalog(ctx, "", "", func(x *offsite.Saved) error {
		for i, e := range x.Backups {
			count++
			if err := s.checkOne(ctx, e, i == 0); err != nil {
				return fmt.Errorf("backup at %d: %w", e.Index, err)
			}
		}
		return nil
	})
	if err != nil {
		s.t.Error(err)
	}
	return count
}

func (s *saved) checkOne(ctx context.Context, e offsite.Entry, newest bool) error {
	b, err := s.store.Read(ctx, e)
	if err != nil {
		return err
	}
	var archive bytes.Buffer
	if err := s.store.Fetch(ctx, b, &archive); err != nil {
		return err
	}
	in, err := backup.Open(&archive, nil)
	if err != nil {
		return err
	}
	if _, err := in.State(); err != nil {
		return err
	}
	if _, err := in.Consumer(); err != nil {
		return err
	}
	next := uint64(1)
	for {
		var m msg.Message
		ok, err := in.Message(&m)
		if err != nil {
			return err
		}
		if !ok {
			m.Seq = b.State.LastSeq + 1
		}
		for ; next < m.Seq; next++ {
			if !slices.Contains(s.deleted, next) {
				return fmt.Errorf("message %d is missing", next)
			}
		}
		if !ok {
			break
		}
		if want := s.texts[m.Seq]; want != string(m.Data) {
			return fmt.Errorf("message %d is %q, want %q", m.Seq, m.Data, want)
		}
		if newest && slices.Contains(s.deleted, m.Seq) {
			return fmt.Errorf("message %d was deleted", m.Seq)
		}
		next++
	}
	if newest && b.State.LastSeq != uint64(len(s.texts)) {
		return fmt.Errorf("the newest backup ends at %d, the stream at %d", b.State.LastSeq, len(s.texts))
	}
	return nil
}
