package server

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"weir/internal/auth/operator"
	"weir/internal/base"
	"weir/internal/base/panics"
	"weir/internal/clients/conn"
	"weir/internal/config"
	"weir/internal/links/cluster"
	"weir/internal/protocol/wire"
)

// Process connects a reload to the process that runs the server.
type Process struct {
	// Load reads the configuration again as it was read at the start.
	Load func() (*config.Config, error)
	// Update applies the settings that concern the process, such as the destination of its log.
	// After an error nothing has changed.
	Update func(*config.Config) error
}

// live holds the current configuration. Server.cfg is the configuration that the server started
// with, and is used for settings that a reload cannot change.
type live struct {
	reloading base.LongMutex // one reload at a time
	process   Process
	config    atomic.Pointer[config.Config]
	loaded    atomic.Pointer[time.Time]
	failure   atomic.Pointer[error] // the result of the last reload, or nil before the first
}

// conf returns the current configuration.
func (s *Server) conf() *config.Config { return s.live.config.Load() }

func (s *Server) configLoaded() time.Time { return *s.live.loaded.Load() }

func (s *Server) failedReload() string {
	if err := s.live.failure.Load(); err != nil && *err != nil {
		return (*err).Error()
	}
	return ""
}

func (s *Server) adopt(cfg *config.Config) {
	now := s.clock.Now()
	s.live.config.Store(cfg)
	s.live.loaded.Store(&now)
}

// ReloadWith lets the server be reloaded.
func (s *Server) ReloadWith(p Process) {
	s.live.reloading.Lock()
	defer s.live.reloading.Unlock()
	s.live.process = p
}

var errNoFile = errors.New("can only reload config when a file is provided using -c or --config")

// Reload reads the configuration file again and applies all of it. It applies nothing if any
// setting is wrong or cannot change while the server runs. It also logs the error.
func (s *Server) Reload() error {
	s.live.reloading.Lock()
	defer s.live.reloading.Unlock()
	err := s.reload()
	if err != nil {
		s.log.Errorf("Failed to reload server configuration: %v", err)
	}
	if !errors.Is(err, errNoFile) { // no later reload could end that problem
		s.live.failure.Store(&err)
	}
	return err
}

func (s *Server) reload() error {
	old, p := s.conf(), s.live.process
	switch {
	case !s.IsRunning():
		return errors.New("the server is not running")
	case old.File == "" || p.Load == nil:
		return errNoFile
	}
	var cfg *config.Config
	err := panics.ContainRequest(s.log, func() (err error) {
		cfg, err = p.Load()
		return err
	})
	if err != nil {
		return err
	}
	if cfg, err = withDomain(old, cfg).KeepHost(old); err != nil {
		return err
	}
	changes, err := compare(old, cfg)
	if err != nil {
		return err
	}
	// Only the first three steps can fail.
	next, err := s.newRevocation(cfg)
	if err != nil {
		return err
	}
	defer func() {
		if s.revocations.present.Load() != next {
			next.stop()
		}
	}()
	jetStream, err := s.prepareJetStream(old, cfg)
	if err != nil {
		return err
	}
	if err := s.updateAccounts(old, cfg); err != nil {
		if jetStream != nil {
			s.discard(jetStream)
		}
		return err
	}
	s.adopt(cfg)
	s.updateCluster()
	s.updateJetStream(cfg, jetStream)
	s.updateOperator(cfg)
	s.clients.Update(func(c *conn.Config) { configureClients(c, cfg) })
	s.updatePorts(cfg, next)
	s.leaves.Recheck()
	s.warnOfCertificates(true)
	s.watchCertificates()
	s.clients.Recheck()
	s.checkBucket(old)
	s.system.SetLabels(cfg.Tags, cfg.Metadata)
	s.mesh.Announce()
	s.addresses.announce()
	for _, w := range cfg.Warnings {
		s.log.Warnf("%s", w)
	}
	for _, text := range describeChanges(changes) {
		s.log.Noticef("Reloaded: %s", text)
	}
	s.log.Noticef("Reloaded server configuration (%s)", cfg.Digest)
	return nil
}

// updatePorts applies a configuration to the TLS of clients, and to WebSocket, gateways, leaf nodes
// and MQTT.
func (s *Server) updatePorts(cfg *config.Config, next *revocation) {
	s.clients.UpdateTLS(cfg.TLS, cfg.AllowNonTLS)
	s.webSocketTLS.Update(cfg.WebSocket.TLS)
	s.updateGatewayTLS(&cfg.Gateway)
	s.leaves.TLS().Update(cfg.LeafNodes.TLS)
	s.mqttTLS.Update(cfg.MQTT.TLS)
	s.revocations.replace(next) // after the updates above, which drop the OCSP staples
	s.leaves.Update()
	if s.mqtt != nil {
		s.mqtt.Update(&cfg.MQTT)
	}
}

// updateAccounts changes the process and the accounts, or neither.
func (s *Server) updateAccounts(old, cfg *config.Config) error {
	update := s.live.process.Update
	if err := update(cfg); err != nil {
		return err
	}
	if err := s.accounts.Update(cfg); err != nil {
		return errors.Join(err, update(old))
	}
	return nil
}

// CheckReload returns why a server that runs with one configuration would refuse to reload another.
func CheckReload(old, next *config.Config) error {
	next, err := withDomain(old, next).KeepHost(old)
	if err != nil {
		return err
	}
	_, err = compare(old, next)
	return err
}

// compare returns the changes that a reload would make, or the reason why it would be refused.
func compare(old, next *config.Config) ([]config.Change, error) {
	changes := config.Diff(withRenewedGateways(old, next), next)
	if err := refuse(withoutStore(changes, next.JetStream.Enabled)); err != nil {
		return nil, err
	}
	if err := config.CheckOperators(old, next); err != nil {
		return nil, err
	}
	if err := operator.CheckVersion(&next.Operator, wire.ServerVersion); err != nil {
		return nil, err
	}
	return changes, config.CheckLeafRemotes(old, next)
}

// refuse returns an error if something has changed that needs a restart.
func refuse(changes []config.Change) error {
	var refused []string
	for _, c := range changes {
		if !c.Live {
			refused = append(refused, fmt.Sprintf("%s: old=%s, new=%s", c.Key, c.Old, c.New))
		}
	}
	if len(refused) == 0 {
		return nil
	}
	return fmt.Errorf("config reload not supported for %s", strings.Join(refused, "; "))
}

// describeChanges describes the changes for the log. It leaves out the values of lists, which are
// too long.
func describeChanges(changes []config.Change) (texts []string) {
	for _, c := range changes {
		text := strings.ReplaceAll(c.Key, ".", " ")
		if !strings.HasPrefix(c.New, "(") && !strings.HasPrefix(c.New, "[") && !strings.HasPrefix(c.New, "map[") {
			text += " = " + c.New
		}
		texts = append(texts, text)
	}
	return texts
}

// configureClients sets the client settings that a reload may change.
func configureClients(c *conn.Config, cfg *config.Config) {
	c.Advertise, c.ProxyProtocol, c.Log = cfg.ClientAdvertise, cfg.ProxyProtocol, cfg.Log
	c.Limits, c.AuthTimeout = cfg.Limits, cfg.Authorization.Timeout
}

func (s *Server) updateCluster() {
	if s.mesh != nil {
		s.mesh.TLS().Update(s.conf().Cluster.TLS)
		s.mesh.Update(func(c *cluster.Config) { s.configureCluster(c, s.conf()) })
	}
}
