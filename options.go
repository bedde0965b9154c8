package weir

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"unicode"

	"weir/internal/config"
)

// Options configure a server. With the zero value, the server listens on port 4222 of 127.0.0.1,
// admits every client and has no JetStream.
//
// ConfigFile or Config has the configuration. The fields below Logger are applied over it, as flags
// are, and again at each [Server.Reload]. A field that has its zero value changes nothing.
type Options struct {
	// ConfigFile is the path of a configuration file in nats-server's syntax.
	ConfigFile string
	// Config is the text of a configuration file. It is used when ConfigFile is empty.
	Config string
	// Logger takes the log lines. Without one they go to the log_file or the syslog of the
	// configuration, and are dropped if it has neither.
	Logger Logger

	// Debug enables debug lines in the log.
	Debug bool
	// ServerName names the server in monitoring. In a cluster with JetStream each server needs a
	// unique name, and must keep it.
	ServerName string

	// Host is the address that the server listens on for clients. The default is all interfaces if
	// clients need a login, if Port is above 0, if the configuration has a port for clients, or if
	// other machines can reach the port of the cluster. Otherwise it is 127.0.0.1.
	Host string
	// Port is the port for clients; -1 takes a free one.
	Port int
	// DontListen opens no port for clients, whatever Port and the configuration say. They connect
	// with [Server.InProcessConn]. The server then has no port at all, unless Cluster or the
	// configuration gives it one for another purpose.
	DontListen bool
	// TLSConfig makes clients connect with TLS. It must not be changed later: renew certificates
	// with its GetCertificate. The server uses all of its fields, also for HTTPS.
	//
	// It replaces the certificates, authorities, versions and ciphers of the configuration's tls
	// block. The block's other keys stay, such as handshake_first and verify_and_map. If the block
	// verifies clients and TLSConfig does not, New fails. Routes, WebSocket and the other listeners
	// keep their own tls blocks.
	TLSConfig *tls.Config

	// JetStream turns JetStream on.
	JetStream bool
	// StoreDir is the directory of JetStream. Without one, here or in the configuration, it is
	// .local/state/weir in the user's home directory, or the state directory of a systemd service.
	StoreDir string
	// InMemory keeps all of JetStream in memory, also streams with file storage. No directory is
	// used, and everything is lost at Shutdown. It excludes StoreDir.
	InMemory bool

	// Cluster makes the server a part of a cluster.
	Cluster *Cluster
}

// Cluster has the common values of the configuration's cluster block. A field that has its zero
// value changes nothing. Passwords and TLS for routes are in that block.
type Cluster struct {
	// Name is the same on all servers of the cluster.
	Name string
	// Host is the address that the server listens on for other servers. The default is all
	// interfaces, whatever [Options.Host] says.
	Host string
	// Port is the port for other servers; -1 takes a free one.
	Port int
	// Routes are the servers to connect to, such as "nats://host1:6222". The list may include this
	// server.
	Routes []string
}

// loader checks the options, and returns the function that reads the configuration with them.
func (o Options) loader() (func() (*config.Config, error), error) {
	cluster, err := o.Cluster.override()
	if o.InMemory && o.StoreDir != "" {
		err = errors.Join(err, errors.New("Options.InMemory and Options.StoreDir exclude each other"))
	}
	if err = errors.Join(err, checkPort("Options.Port", o.Port)); err != nil {
		return nil, err
	}
	return func() (cfg *config.Config, err error) {
		if o.ConfigFile != "" {
			cfg, err = config.Load(o.ConfigFile, o.apply, cluster)
		} else {
			cfg, err = config.Parse(o.Config, "Options.Config", o.apply, cluster)
		}
		if err == nil {
			cfg.Warnings = append(cfg.Warnings, ignoredKeys(cfg, o.Logger != nil)...)
		}
		return cfg, err
	}, nil
}

// apply puts all fields but Cluster into a configuration.
func (o Options) apply(c *config.Config) {
	c.Log.Debug = c.Log.Debug || o.Debug
	c.ServerName = cmp.Or(o.ServerName, c.ServerName)
	c.Host, c.Port = cmp.Or(o.Host, c.Host), cmp.Or(o.Port, c.Port)
	if o.Port > 0 {
		c.OverridePort(o.Port)
	}
	if o.DontListen {
		c.DontListen, c.Port = true, 0
	}
	if o.TLSConfig != nil {
		c.UseTLS(o.TLSConfig)
	}
	js := &c.JetStream
	js.Enabled, js.StoreDir = js.Enabled || o.JetStream, cmp.Or(o.StoreDir, js.StoreDir)
	if o.InMemory {
		js.InMemory, js.StoreDir = true, ""
	}
}

// override checks and copies the fields. The receiver may be nil.
func (c *Cluster) override() (config.Override, error) {
	if c == nil {
		return func(*config.Config) {}, nil
	}
	given := config.Cluster{Name: c.Name, Host: c.Host, Port: c.Port}
	err := checkPort("Options.Cluster.Port", c.Port)
	for _, text := range c.Routes {
		route, invalid := config.ParseRoute(text)
		if invalid != nil {
			err = errors.Join(err, fmt.Errorf("Options.Cluster.Routes %w", invalid))
		}
		given.Routes = append(given.Routes, route)
	}
	if strings.ContainsFunc(c.Name, unicode.IsSpace) {
		err = errors.Join(err, fmt.Errorf("Options.Cluster.Name %q must not contain spaces", c.Name))
	}
	return func(cfg *config.Config) {
		to := &cfg.Cluster
		to.Name, to.Host, to.Port = cmp.Or(given.Name, to.Name), cmp.Or(given.Host, to.Host), cmp.Or(given.Port, to.Port)
		if len(given.Routes) > 0 {
			to.Routes = given.Routes
		}
	}, err
}

func checkPort(field string, port int) error {
	if port < -1 || port > 65535 {
		return fmt.Errorf("%s must be from -1 to 65535, not %d", field, port)
	}
	return nil
}

// ignoredKeys warns of keys that concern the whole process, which belongs to the program.
func ignoredKeys(c *config.Config, hasLogger bool) (warnings config.Errors) {
	const logger = "Options.Logger takes the log"
	for _, k := range []struct {
		key     string
		isSet   bool
		instead string
	}{
		{"pid_file", c.PIDFile != "", "write the file in the program"},
		{"ports_file_dir", c.PortsFileDir != "", "Server.Addrs has the ports"},
		{"prof_port", c.ProfPort != 0, "serve net/http/pprof in the program"},
		{"prof_block_rate", c.ProfBlockRate != 0, "call runtime.SetBlockProfileRate in the program"},
		{"log_file", hasLogger && c.Log.File != "", logger},
		{"log_format", hasLogger && c.Log.Format == config.LogJSON, logger},
		{"syslog", hasLogger && c.Log.Syslog, logger},
		{"remote_syslog", hasLogger && c.Log.RemoteSyslog != "", logger},
	} {
		if k.isSet {
			warnings.Addf(c.KeyPos(k.key), "key %q has no effect in an embedded server: %s", k.key, k.instead)
		}
	}
	return warnings
}
