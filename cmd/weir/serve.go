package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/logging"
	"weir/internal/host/scheduler"
	"weir/internal/jetstream/configured"
	"weir/internal/server"
)

// serve runs one server until a signal ends it.
func (env *environment) serve(args []string) error {
	f, err := parseServeFlags(args)
	if err != nil {
		f.parseRest()
		return env.failAs(logOptions(f.withoutFile()), err)
	}
	switch {
	case f.help:
		fmt.Fprint(env.stdout, usage())
		return nil
	case f.helpTLS:
		printTLSUsage(env.stdout)
		return nil
	case f.version:
		env.printVersion()
		return nil
	case f.signal != "":
		return env.sendSignal(f.signal)
	case f.check && f.config == "":
		return errors.New("-t needs a configuration file (-c)")
	case !f.check && f.reload != "":
		return errors.New("--test_reload can only be used together with -t")
	}
	if env.service {
		f.overrides = append(f.overrides, logToSystem)
	}
	readable := f.withoutFile() // the keys of a file with faults still say how to log them
	cfg, err := f.loadWith(func(c *config.Config) { readable = c })
	if err != nil && f.check {
		return env.checkAsPart(f, err)
	} else if err != nil {
		return env.failAs(logOptions(readable), err)
	}
	if f.check {
		if err := checkStreams(cfg); err != nil && f.reload == "" {
			return env.checkAsPart(f, err)
		}
		if err := env.reportValid(cfg); err != nil || f.reload == "" {
			return err
		}
		return env.testReload(f, cfg)
	}
	opts := logOptions(cfg)
	opts.Writer = env.stderr
	log, err := logging.New(opts)
	if err != nil {
		return env.failAs(opts, err)
	}
	err = env.runServer(cfg, log, f.load)
	if err != nil && (cfg.Log.File != "" || cfg.Log.Syslog && !env.service || cfg.Log.RemoteSyslog != "") {
		log.Fatalf("%v", err)
	}
	log.Close()
	return env.failAs(opts, err)
}

// withoutFile returns the configuration that the flags alone make, unchecked.
func (f *serveFlags) withoutFile() *config.Config {
	cfg := config.Default()
	for _, override := range f.overrides {
		override(cfg)
	}
	return cfg
}

// failAs returns the error that ends a server. If its log is JSON, failAs writes each line of the
// error to standard error as JSON, and returns only the exit status.
func (env *environment) failAs(of logging.Options, err error) error {
	if err == nil || !of.JSON {
		return err
	}
	log, _ := logging.New(logging.Options{JSON: true, Server: of.Server, Time: of.Time, UTC: of.UTC, Writer: env.stderr}) // opens nothing
	defer log.Close()
	for line := range strings.SplitSeq(err.Error(), "\n") {
		log.Fatalf("%s", line)
	}
	return exitStatus(1)
}

// logToSystem sends the log to the system log, unless the configuration names another destination.
func logToSystem(c *config.Config) {
	c.Log.Syslog = c.Log.Syslog || c.Log.File == "" && c.Log.RemoteSyslog == ""
}

func (f *serveFlags) load() (*config.Config, error) { return f.loadWith() }

func (f *serveFlags) loadWith(more ...config.Override) (*config.Config, error) {
	overrides := slices.Concat(f.overrides, more)
	if f.config == "" {
		return config.New(overrides...)
	}
	return config.Load(f.config, overrides...)
}

// checkStreams returns the streams and consumers of a configuration that no server could create.
// They do not keep a server from starting.
func checkStreams(cfg *config.Config) error {
	_, err := configured.Check(cfg.JetStream.Streams, !cfg.Cluster.Enabled())
	return err
}

// checkAsPart is -t for a file that is not valid as that of a server, with the error ofServer. It
// may only declare streams, for weir apply or for the servers of a cluster to include.
func (env *environment) checkAsPart(f *serveFlags, ofServer error) error {
	if f.reload != "" {
		return ofServer
	}
	part, err := loadPart(f.config)
	if part == nil {
		return likelier(ofServer, err)
	}
	if _, err := configured.Check(part.JetStream.Streams, false); err != nil {
		return err
	}
	env.printWarnings(part)
	_, err = fmt.Fprintf(env.stderr, "%s: %s is valid for weir apply, or to include. It is not the whole configuration of a server\n", env.name(), f.config)
	return err
}

func (env *environment) printWarnings(cfg *config.Config) {
	for _, w := range cfg.Warnings {
		fmt.Fprintf(env.stderr, "%s: warning: %s\n", env.name(), w)
	}
	ofStreams, _ := configured.Check(cfg.JetStream.Streams, false) // checkStreams returns the faults
	for _, w := range slices.Concat(server.CertificateWarnings(cfg), ofStreams) {
		fmt.Fprintf(env.stderr, "%s: warning: %s\n", env.name(), w)
	}
}

func (env *environment) reportValid(cfg *config.Config) error {
	env.printWarnings(cfg)
	if cfg.StaysOnLoopback() {
		fmt.Fprintf(env.stderr, "%s: %s\n", env.name(), config.LoopbackNotice)
	}
	_, err := fmt.Fprintf(env.stderr, "%s: configuration file %s is valid (%s)\n", env.name(), cfg.File, cfg.Digest)
	return err
}

// needsRestart is the error for a reload that would be refused. It has its own exit status.
type needsRestart struct{ error }

const needsRestartStatus = 3

// testReload answers whether a server that runs with one configuration may reload another, with the
// same flags.
func (env *environment) testReload(f *serveFlags, old *config.Config) error {
	next, err := config.Load(f.reload, f.overrides...)
	if err != nil {
		return err
	}
	if err := checkStreams(next); err != nil {
		return err
	}
	if err := server.CheckReload(old, next); err != nil {
		return needsRestart{err}
	}
	_, err = fmt.Fprintf(env.stderr, "%s: configuration file %s can be reloaded\n", env.name(), f.reload)
	return err
}

// runServer starts the server with its pid and ports files and stays until it
// has shut down. load reads the configuration again.
func (env *environment) runServer(cfg *config.Config, log *logging.Logger, load func() (*config.Config, error)) error {
	log.Noticef("Starting Weir v%s", base.Version)
	if cfg.File != "" {
		log.Noticef("Using configuration file: %s (%s)", cfg.File, cfg.Digest)
	}
	if flags := cfg.DescribeFlags(); flags != "" {
		log.Noticef("Feature flags: %s", flags)
	}
	for _, w := range cfg.Warnings {
		log.Warnf("%s", w)
	}
	profiles, err := serveProfiles(cfg, log)
	if err != nil {
		return err
	}
	defer profiles.Close()
	srv, err := env.newServer(cfg, log)
	if err != nil {
		return err
	}
	if err := srv.Start(); err != nil {
		srv.Shutdown()
		return err
	}
	// This comes after Start, because libraries size their pools by GOMAXPROCS while the server
	// starts.
	defer scheduler.AdaptProcessors(base.SystemClock).Close()
	p := &process{log: log, srv: srv, cfg: &config.Config{}, profiles: profiles.Addr()}
	if err := p.update(cfg); err != nil {
		srv.Shutdown()
		return err
	}
	srv.ReloadWith(server.Process{Load: load, Update: p.update})
	if err := env.ready(); err != nil {
		log.Warnf("systemd does not know that the server is ready: %v", err)
	}
	env.serveSignals(srv, log)
	return p.Close()
}

// serveSignals acts on signals until one has shut the server down.
func (env *environment) serveSignals(srv instance, log *logging.Logger) {
	var lameDuckDone chan struct{}
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for {
		select {
		case <-srv.Done():
			return // the server has logged why
		case <-lameDuckDone:
			srv.Shutdown()
			return
		case sig := <-env.signals:
			switch sig {
			case reopenSignal:
				reopen(log)
			case syscall.SIGHUP:
				log.Noticef("Trapped %q signal", sig)
				srv.Reload() // logs its own result
			case lameDuckSignal:
				if lameDuckDone == nil {
					lameDuckDone = make(chan struct{})
					go func() {
						srv.LameDuck(ctx)
						close(lameDuckDone)
					}()
				}
			default:
				if sig == syscall.SIGTERM && lameDuckDone != nil {
					continue // lame duck mode ends with a shutdown
				}
				log.Noticef("Shutting down on signal: %v", sig)
				cancel()
				if lameDuckDone != nil {
					<-lameDuckDone
				}
				srv.Shutdown()
				return
			}
		}
	}
}

func reopen(log *logging.Logger) {
	if err := log.Reopen(); err != nil {
		log.Errorf("Reopening the log: %v", err)
		return
	}
	log.Noticef("File log re-opened")
}
