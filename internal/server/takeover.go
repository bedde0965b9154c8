package server

import (
	"errors"
	"math"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream/takeover"
	"weir/internal/store/encryptedfs"
	"weir/internal/store/natsstore"
	"weir/internal/store/storedir"
)

// takeovers holds this server's state for taking over the store of nats-server.
type takeovers struct {
	server *Server
	// conflict keeps the store closed until the operator has chosen; nil if there is none.
	conflict atomic.Pointer[conflict]
}

// oldStore is where nats-server has its streams, beside Weir's store.
func (at storeFS) oldStore(cfg *config.Config) *natsstore.Store {
	return natsstore.Open(at.fs, filepath.Join(filepath.Dir(at.dir), natsstore.Dir), cfg.JetStream.Encryption)
}

// newService creates the service that takes over the streams that nats-server has left beside the
// store. It returns nil for a store in memory.
func (t *takeovers) newService(js *jetStream, cfg *config.Config) *takeover.Service {
	s := t.server
	if cfg.JetStream.InMemory {
		return nil
	}
	return takeover.New(takeover.Config{
		Node: js.node, Name: s.name, Cluster: s.meshName(), From: js.store.oldStore(cfg),
		FS: js.store.fs, Dir: js.store.dir, Account: takeover.MayHaveStreams(s.accounts), Clock: s.clock, Logger: s.log,
		IsTemporary: js.isTemporary, HasLeaves: cfg.LeafNodes.Enabled() || len(cfg.LeafNodes.Remotes) > 0,
		Room: func() takeover.Space {
			return takeover.Space{Disk: js.store.freeWithLog(), Limit: js.node.Room().MaxStore}
		},
	})
}

// freeWithLog returns the free space on the store's disk plus the size of its Raft log. A takeover
// includes the log in the space that it needs, and its dry run measures before a log exists.
func (at storeFS) freeWithLog() int64 {
	disk, err := at.fs.GetDiskUsage(at.dir)
	if err != nil {
		return math.MaxInt64
	}
	return int64(min(disk.AvailBytes, math.MaxInt64/2)) + storedBytes(at.fs, at.fs.PathJoin(at.dir, storedir.RaftDir))
}

// TakeoverSpace is the space that a server with a configuration would have for a takeover into the
// store in dir, which need not exist yet.
func TakeoverSpace(cfg *config.Config, dir string) takeover.Space {
	at := storeFS{vfs.Default, dir}
	if _, err := at.fs.Stat(dir); err != nil {
		at = storeFS{withoutFiles{vfs.Default}, filepath.Dir(dir)}
	}
	space := takeover.Space{Disk: at.freeWithLog(), Limit: cfg.JetStream.MaxStore}
	if isUnset(space.Limit) {
		space.Limit = newCapacity(at).defaultLimit(0)
	}
	return space
}

// withoutFiles shows the disk of a directory, and none of the files in it.
type withoutFiles struct{ vfs.FS }

func (withoutFiles) List(string) ([]string, error) { return nil, nil }

// putAsideAfterWrongKey handles an error from opening the store. If an earlier start had a wrong
// key for the store of nats-server, Weir has encrypted its own empty store with that key. In that
// case the function puts Weir's store aside and returns true.
func (t *takeovers) putAsideAfterWrongKey(store storeFS, cfg *config.Config, err error) bool {
	s := t.server
	if !errors.Is(err, encryptedfs.ErrWrongKey) || !takeover.HasWrongKey(store.fs, store.dir, store.oldStore(cfg)) {
		return false
	}
	s.log.Warnf("JetStream starts with a new store: %s has no messages, and another key than the store of nats-server", store.dir)
	if err := store.putAside(s.clock.Now(), s.log); err != nil {
		s.log.Errorf("JetStream: %v", err)
		return false
	}
	return true
}

// # A conflict with the store of nats-server
//
// If nats-server has run again since the takeover, Weir must not acknowledge anything before the
// operator has chosen one of the two stores. So the server starts as if JetStream were off and
// leaves its store closed. It refuses JetStream requests, is not healthy, and turns JetStream on
// once the operator has chosen.

// conflict is the state of a server that waits for the operator to choose a store.
type conflict struct {
	*takeover.Conflict
	refusal *takeover.Refusal
	chosen  func() bool
}

// findConflict returns nil if the store of a configuration may be opened.
func (t *takeovers) findConflict(cfg *config.Config) *conflict {
	s := t.server
	if !cfg.JetStream.Enabled || cfg.JetStream.InMemory {
		return nil
	}
	store, err := s.storeOf(cfg)
	if err != nil {
		return nil // opening the store reports the error
	}
	chosen := takeover.Chosen(store.fs, store.dir)
	found := takeover.FindConflict(store.fs, store.dir, store.oldStore(cfg))
	if found == nil {
		return nil
	}
	return &conflict{Conflict: found, refusal: takeover.NewRefusal(s.router, cfg.JetStream.Domain), chosen: chosen}
}

func withoutJetStream(cfg *config.Config) *config.Config {
	off := *cfg
	off.JetStream.Enabled = false
	return &off
}

// startsWithJetStream reports whether the server opens its store when it starts.
func (t *takeovers) startsWithJetStream() bool {
	return t.server.cfg.JetStream.Enabled && t.conflict.Load() == nil
}

// start begins the takeover, or the wait for the operator's choice.
func (t *takeovers) start() {
	s := t.server
	if c := t.conflict.Load(); c != nil {
		s.log.Errorf("JetStream waits: %v", c)
		s.renewing.Go(func() {
			for base.Sleep(s.clock, choiceEvery, s.closing) && !t.endConflict(c) {
			}
		})
	} else if service := s.js.Load().takeover; service != nil {
		service.Start()
	}
}

// choiceEvery is how often a server looks whether the operator has chosen a store.
const choiceEvery = 200 * time.Millisecond

// endConflict reports whether the wait is over: the operator has chosen a store, or a reload has
// turned JetStream off.
func (t *takeovers) endConflict(c *conflict) bool {
	s := t.server
	s.live.reloading.Lock()
	defer s.live.reloading.Unlock()
	if s.js.Load().taker != requestTaker(c.refusal) {
		c.refusal.End()
		t.conflict.Store(nil)
		return true
	}
	if !c.chosen() {
		return false
	}
	cfg := s.conf()
	next, err := s.prepareJetStream(withoutJetStream(cfg), cfg)
	if err != nil {
		s.log.Errorf("JetStream cannot start: %v. Restart the server", err)
		return true
	}
	c.refusal.End()
	s.turnJetStream(next)
	t.conflict.Store(nil)
	return true
}

// status returns the progress of the takeover or the reason why it waits. It returns nil if there
// is no takeover.
func (t *takeovers) status() *takeover.Status {
	s := t.server
	if c := t.conflict.Load(); c != nil {
		return &takeover.Status{From: c.From, Waits: c.Error()}
	}
	return s.js.Load().takeover.Status()
}
