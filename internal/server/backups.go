package server

import (
	"cmp"
	"fmt"
	"sync"

	"weir/internal/config"
	"weir/internal/jetstream"
	"weir/internal/jetstream/backups"
	"weir/internal/jetstream/replica"
	"weir/internal/monitoring/monitor"
	"weir/internal/store/bucket"
	"weir/internal/store/offsite"
)

// bucketStore is the bucket with the backups of the configuration in force.
type bucketStore struct {
	mu    sync.Mutex
	of    *config.Backups // that store was opened with
	store *offsite.Store
}

// backups returns the backups in the bucket.
func (s *Server) backups() (*offsite.Store, error) {
	b, cfg := &s.bucket, &s.conf().Backups
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case !cfg.Enabled():
		return nil, fmt.Errorf("the configuration of server %s has %w", s.name, backups.ErrNoBucket)
	case b.of != nil && b.of.Equal(cfg):
		return b.store, nil
	}
	in, err := bucket.Open(cfg, s.network, s.backupsDisk, s.clock, s.log)
	if err != nil {
		return nil, err
	}
	store, err := offsite.Open(in, cfg.Key)
	if err != nil {
		return nil, err
	}
	b.of, b.store = cfg, store
	return store, nil
}

// startBackups saves the streams that a node leads, as the configuration in force says.
func (s *Server) startBackups(n *jetstream.Node) *backups.Saver {
	return backups.StartSaver(backups.ForNode(n, s.clock, s.log, func() (settings backups.Settings, err error) {
		cfg := s.conf()
		if !cfg.Backups.Enabled() || cfg.Backups.ReadOnly {
			return settings, nil
		}
		settings.Name = cmp.Or(s.meshName(), s.name)
		settings.To, settings.Every, settings.Keep = cfg.Backups.To, cfg.Backups.Every, cfg.Backups.Keep
		settings.Store, err = s.backups()
		return settings, err
	}))
}

// backupOf says how the backups of a stream stand that this server leads; nil: it has none.
func (js *jetStream) backupOf(st *replica.Stream) *monitor.StreamBackup {
	state, ok, fault := js.backups.State(backups.IDOf(js.node, st))
	if !ok && fault == nil {
		return nil
	}
	b := &monitor.StreamBackup{Time: state.Newest, Unsaved: state.Unsaved, Loss: state.Loss, Unread: state.Unread && fault == nil}
	if err := cmp.Or(fault, state.Err); err != nil {
		b.Error = err.Error()
	}
	return b
}
