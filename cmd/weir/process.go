package main

import (
	"errors"
	"net"
	"runtime"

	"weir/internal/config"
	"weir/internal/host/logging"
)

// process applies the settings that concern the process and not the server: the destination of the
// log, and the pid and ports files.
type process struct {
	log *logging.Logger
	srv instance
	cfg *config.Config // of the last update

	profiles net.Addr // nil without prof_port
	ports    string   // path of the ports file; empty without one
}

// update applies a configuration. After an error nothing has changed.
func (p *process) update(cfg *config.Config) error {
	old := p.cfg
	if err := p.log.Update(logOptions(cfg)); err != nil {
		return err
	}
	ports := p.ports
	if cfg.PortsFileDir != old.PortsFileDir || schemesOf(cfg) != schemesOf(old) {
		var err error
		if ports, err = p.writePorts(cfg); err != nil {
			return errors.Join(err, p.log.Update(logOptions(old)))
		}
	}
	if cfg.PIDFile != "" && cfg.PIDFile != old.PIDFile {
		if err := writePID(cfg.PIDFile); err != nil {
			if ports != p.ports {
				err = errors.Join(err, removePorts(ports))
			}
			return errors.Join(err, p.log.Update(logOptions(old)))
		}
	}
	if ports != p.ports {
		if err := removePorts(p.ports); err != nil {
			p.log.Warnf("%v", err)
		}
	}
	if cfg.ProfBlockRate != old.ProfBlockRate {
		runtime.SetBlockProfileRate(cfg.ProfBlockRate)
	}
	p.cfg, p.ports = cfg, ports
	return nil
}

// Close removes the ports file. The pid file stays.
func (p *process) Close() error { return removePorts(p.ports) }

func logOptions(cfg *config.Config) logging.Options { return cfg.LogOptions() }

// schemes holds the URL schemes for the ports file.
type schemes struct{ clients, nodes, monitoring, webSocket string }

func schemesOf(cfg *config.Config) schemes {
	s := schemes{"nats", "nats", "http", "ws"}
	if cfg.TLS.Required(cfg.AllowNonTLS) {
		s.clients = "tls"
	}
	if cfg.Cluster.TLS != nil {
		s.nodes = "tls"
	}
	if cfg.HTTPSPort != 0 {
		s.monitoring = "https"
	}
	if cfg.WebSocket.TLS != nil {
		s.webSocket = "wss"
	}
	return s
}

// writePorts writes the ports file, if the configuration wants one.
func (p *process) writePorts(cfg *config.Config) (path string, err error) {
	if cfg.PortsFileDir == "" {
		return "", nil
	}
	client, monitor, cluster := p.srv.Addrs()
	s := schemesOf(cfg)
	return writePortsFile(cfg.PortsFileDir, portURLs{
		Nats:       listenerURLs(s.clients, client),
		Monitoring: listenerURLs(s.monitoring, monitor),
		Cluster:    listenerURLs(s.nodes, cluster),
		Profile:    listenerURLs("http", p.profiles),
		WebSocket:  listenerURLs(s.webSocket, p.srv.WebSocketAddr()),
	})
}

func removePorts(path string) error {
	if path == "" {
		return nil
	}
	return removePortsFile(path)
}
