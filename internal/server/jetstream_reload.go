package server

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/jetstream"
	"weir/internal/monitoring/source"
	"weir/internal/store/storedir"
)

// # Turning JetStream on and off
//
// To clients, turning JetStream on or off looks like a restart with the other configuration, except
// that they stay connected. To the other nodes of a cluster it is a restart: a store has its own
// identity, by which nodes know its replicas, and a server without JetStream has no store. So the
// server leaves the cluster and rejoins with another identity. No other code has to handle a node
// that loses its replicas and keeps its identity.

// updateJetStream applies a new configuration. next is the result of prepareJetStream for that
// configuration, which is nil if JetStream is neither turned on nor off.
func (s *Server) updateJetStream(cfg *config.Config, next *jetStream) {
	js := s.js.Load()
	switch {
	case next != nil:
		s.turnJetStream(next)
	case js.node != nil:
		if limit := cfg.JetStream.MaxStore; limit != js.node.Room().MaxStore {
			js.capacity.warnOfSmallDisk(limit, s.log)
		}
		js.updateNode(cfg)
		js.api.SetLimits(&cfg.JetStream.Limits)
		js.api.SetStrict(cfg.JetStream.Strict)
		js.configured.Update(cfg)
	}
}

// updateNode gives the node its settings, with today's defaults for the limits.
func (js *jetStream) updateNode(cfg *config.Config) {
	cfg = js.withCapacity(cfg)
	js.node.Update(func(c *jetstream.Config) { configureJetStream(c, cfg) })
}

// prepareJetStream builds the replacement of the current jetStream if cfg turns JetStream on or
// off, and otherwise returns nil. It opens the store, which is the step that can fail.
func (s *Server) prepareJetStream(old, cfg *config.Config) (*jetStream, error) {
	if cfg.JetStream.Enabled == old.JetStream.Enabled {
		return nil, nil
	}
	if c := s.takeovers.findConflict(cfg); c != nil {
		return nil, c
	}
	store, identity, err := s.openStore(cfg)
	if err != nil {
		return nil, err
	}
	return s.newJetStream(cfg, store, identity)
}

// startAnew restarts JetStream with an empty store. That is needed for a server that ran alone for
// a moment before it became part of a cluster, and for a server that was removed from its cluster
// and returns. An old store that has streams is kept beside the new store, and any other is
// discarded.
func (s *Server) startAnew() {
	s.live.reloading.Lock()
	defer s.live.reloading.Unlock()
	former, cfg := s.js.Load(), s.conf()
	if former.node == nil || !former.node.Meta().CanStartAnew() || base.IsClosed(s.closing) {
		return
	}
	off := withoutJetStream(cfg)
	next, err := s.prepareJetStream(cfg, off)
	if err == nil {
		hasStreams := former.node.HasStreams()
		s.turnJetStream(next)
		switch {
		case !former.node.Meta().CanStartAnew(): // a stream may have been created meanwhile
		case hasStreams:
			err = former.store.putAside(s.clock.Now(), s.log)
		default:
			err = storedir.Discard(former.store.fs, former.store.dir)
		}
	}
	if err == nil {
		next, err = s.prepareJetStream(off, cfg)
	}
	if err != nil {
		s.log.Errorf("JetStream cannot start with an empty store: %v. Restart the server", err)
		return
	}
	s.turnJetStream(next)
}

func (store storeFS) putAside(now time.Time, log base.Logger) error {
	kept, err := storedir.PutAside(store.fs, store.dir, now)
	if err == nil {
		log.Warnf("JetStream: the old store of this server is in %s. Delete it if nothing in it is missing elsewhere", kept)
	}
	return err
}

// turnJetStream replaces the current jetStream with next.
func (s *Server) turnJetStream(next *jetStream) {
	s.starting.Lock() // Shutdown waits for it
	defer s.starting.Unlock()
	if base.IsClosed(s.closing) {
		s.discard(next)
		return
	}
	former := s.js.Load()
	if former.node != nil {
		s.log.Noticef("Turning JetStream off")
		s.retire(former)
	}
	s.rejoin(func() (base.NodeID, bool) {
		s.use(next)
		if next.node != nil {
			next.node.Start()
			if next.takeover != nil {
				next.takeover.Start()
			}
		}
		return next.id, next.node != nil
	})
	if former.node == nil { // not before rejoin, which reports all peers to it as down
		s.discard(former)
	}
	if err := s.interceptAPI(s.accounts.Accounts()); err != nil {
		s.log.Errorf("%v", err)
	}
	if next.node != nil {
		next.configured.Start()
		s.awaitStreams()
	}
	s.monitor.See(source.New(s.seen()))
	s.metrics.See(source.NewMetrics(s.seen(), s.monitor))
	s.clients.SetJetStream(next.node != nil)
	s.joinedMetaGroup()
}

// retire stops JetStream while clients stay connected. It transfers leadership to other nodes
// first, while this node still answers.
func (s *Server) retire(js *jetStream) {
	if s.mesh != nil {
		ctx, cancel := context.WithTimeout(context.Background(), js.drainTime())
		defer cancel()
		if err := js.node.Drain(ctx); err != nil {
			s.log.Warnf("JetStream leadership was not transferred to other servers: %v", err)
		}
	}
	js.requests.ReleaseAll()
	s.discard(js)
	s.router.SetInterestWatcher(func(string, string) {}) // releases the node, which was the watcher
}

func (s *Server) discard(js *jetStream) {
	if err := js.stop((*jetstream.Node).TurnOff, func() {}); err != nil {
		s.log.Errorf("%v", err)
	}
}

// rejoin leaves the cluster, calls meanwhile, and rejoins with the identity that meanwhile returns.
// Outside of a cluster it only calls meanwhile.
func (s *Server) rejoin(meanwhile func() (base.NodeID, bool)) {
	if s.mesh == nil {
		meanwhile()
		return
	}
	if s.far != nil {
		near := meanwhile
		meanwhile = func() (node base.NodeID, jetStream bool) {
			s.far.mesh.Rejoin(func() (base.NodeID, bool) {
				node, jetStream = near()
				return node, jetStream
			})
			return node, jetStream
		}
	}
	s.mesh.Rejoin(meanwhile)
}

// awaitStreams waits until the streams are open, because a message for a stream
// that is not open yet would be lost. In a cluster it does not wait, because other servers lead the
// streams.
func (s *Server) awaitStreams() {
	if s.mesh != nil {
		return
	}
	s.awaitOpening()
	ctx, cancel := context.WithTimeout(context.Background(), openingTime)
	defer cancel()
	if err := s.Ready(ctx); err != nil && !errors.Is(err, ErrClosed) {
		s.log.Warnf("JetStream is starting and not ready yet: %v", err)
	}
}

// withDomain returns cfg with the old JetStream domain if cfg has JetStream off, because such a
// configuration may leave out the whole block. The domain does not change while the server runs.
func withDomain(old, cfg *config.Config) *config.Config {
	if !cfg.JetStream.Enabled {
		c := *cfg
		c.JetStream.Domain = old.JetStream.Domain
		return &c
	}
	return cfg
}

// withoutStore leaves out the changes that only matter to an open store, unless JetStream is on
// both before and after the reload.
func withoutStore(changes []config.Change, enabled bool) (rest []config.Change) {
	turned := slices.ContainsFunc(changes, func(c config.Change) bool { return c.Field == "JetStream.Enabled" })
	if enabled && !turned {
		return changes
	}
	for _, c := range changes {
		if !strings.HasPrefix(c.Field, "JetStream.") || c.Field == "JetStream.Domain" {
			rest = append(rest, c)
		}
	}
	return rest
}
