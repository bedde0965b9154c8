package server

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/hostfs"
	"weir/internal/raft/raftlog"
	"weir/internal/store/storedir"
)

// storeFS is where JetStream keeps its files.
type storeFS struct {
	fs  vfs.FS
	dir string
}

// chosenStore is the directory that a server has chosen for a value of store_dir. The choice stays
// when the server replaces its store with an empty one.
type chosenStore struct{ storeDir, dir string }

// storeOf says where a configuration has its store. One in memory lasts as long as the server.
func (s *Server) storeOf(cfg *config.Config) (storeFS, error) {
	js := &cfg.JetStream
	if js.InMemory {
		if s.memoryStore == nil {
			s.memoryStore = vfs.NewMem()
		}
		return storeFS{s.memoryStore, "weir"}, nil
	}
	fs := hostfs.New(s.disk, s.clock, s.log)
	if s.chosenStore.dir != "" && s.chosenStore.storeDir == js.StoreDir {
		return storeFS{fs, s.chosenStore.dir}, nil
	}
	dir, err := storedir.Find(fs, js)
	if err == nil {
		err = storedir.CheckVolume(fs, dir, js)
	}
	if err != nil {
		return storeFS{}, fmt.Errorf("JetStream store: %w", err)
	}
	if js.StoreDir == "" {
		if better := storedir.LastingPlace(fs, dir); better != "" {
			s.log.Warnf("The data of an earlier start is in %s, which a reboot may delete. "+
				"Stop the server, and move the contents of that directory to %s", filepath.Dir(dir), filepath.Dir(better))
		}
		if storedir.IsShared(dir) {
			dir = s.freeStore(storeFS{fs, dir})
		}
		s.log.Noticef("JetStream stores its data in %s", dir)
		for _, home := range storedir.Closed(fs, dir) {
			s.log.Warnf("%s may hold streams, but this user cannot use it. To use them in place of those in %s, "+
				"make it writable for user %d (chown -R), and start with --store_dir %[1]s", home, dir, os.Getuid())
		}
		for _, other := range storedir.Overlooked(fs, dir) {
			s.log.Warnf("%s has data of Weir or nats-server that this server does not use. "+
				"To use it in place of that in %s, start with --store_dir %[1]s", other, dir)
		}
	}
	s.chosenStore = chosenStore{js.StoreDir, dir}
	return storeFS{fs, dir}, nil
}

// freeStore returns the first store in the default place that no other server uses. Tests start
// several servers without a store_dir, and nats-server lets them share one.
func (s *Server) freeStore(store storeFS) string {
	dir, end := store.dir, s.clock.Now().Add(restartOverlap/5)
	inUse := func() bool { return raftlog.InUse(store.fs, filepath.Join(dir, storedir.RaftDir)) }
	for inUse() && s.clock.Now().Before(end) {
		base.Sleep(s.clock, restartOverlap/100, nil)
	}
	for n := 2; inUse(); n++ {
		dir = fmt.Sprintf("%s-%d", store.dir, n)
	}
	if dir != store.dir {
		s.log.Warnf("Another server uses the store in %s, so this one has its data in %s. Give each a store_dir", store.dir, dir)
	}
	return dir
}
