package main

import (
	"cmp"
	"errors"
	"flag"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"weir/internal/config"
)

// serveFlags are the flags of serve: nats-server's names.
type serveFlags struct {
	config string
	check  bool
	// reload is the file of --test_reload: a configuration to test as a reload of the checked
	// configuration.
	reload  string
	help    bool
	helpTLS bool
	version bool
	signal  string
	// invalid is the error of a flag with an invalid address. It replaces the error of the flag
	// package, which would show a password in the address.
	invalid error
	// overrides are the flags that change the configuration.
	overrides []config.Override

	set *flag.FlagSet
}

// parseServeFlags returns the flags before a wrong one with its error.
func parseServeFlags(args []string) (*serveFlags, error) {
	f := &serveFlags{set: flag.NewFlagSet("weir", flag.ContinueOnError)}
	f.set.SetOutput(io.Discard)
	f.define()
	err := f.set.Parse(args)
	switch {
	case errors.Is(err, flag.ErrHelp):
		f.help = true
		return f, nil
	case f.invalid != nil:
		return f, f.invalid
	case err != nil && laterCommand(args) != "":
		return f, fmt.Errorf("%w; write the command first: weir %s [flags]", err, laterCommand(args))
	case err != nil:
		return f, flagError(f.set, err, "weir help")
	}
	switch f.set.Arg(0) {
	case "":
	case "help":
		f.help = true
	case "version":
		f.version = true
	default:
		return f, fmt.Errorf("unexpected argument%s; see weir help", f.describeArgument())
	}
	return f, nil
}

// parseRest reads the flags after a wrong argument, because they may say how to log the error.
func (f *serveFlags) parseRest() {
	for rest := f.set.Args(); len(rest) > 0; {
		_ = f.set.Parse(rest) // only the first error is reported
		rest = rest[max(1, len(rest)-f.set.NArg()):]
	}
}

// describeArgument names an argument that is no flag, unless it may be the rest of a
// password.
func (f *serveFlags) describeArgument() string {
	text := fmt.Sprintf(" %q", f.set.Arg(0))
	f.set.Visit(func(given *flag.Flag) {
		if given.Name == "pass" || given.Name == "auth" {
			text = ", perhaps of a value with spaces that needs quotes"
		}
	})
	return text
}

// address records err, if it is not nil, as the error of a flag that holds an address, and returns
// it.
func (f *serveFlags) address(name string, err error) error {
	if err != nil {
		f.invalid = fmt.Errorf("flag -%s: %w; see weir help", name, err)
	}
	return err
}

func (f *serveFlags) define() {
	f.set.StringVar(&f.config, "c", "", "")
	f.set.StringVar(&f.config, "config", "", "")
	f.set.BoolVar(&f.check, "t", false, "")
	f.set.StringVar(&f.reload, "test_reload", "", "")
	f.set.BoolVar(&f.version, "v", false, "")
	f.set.BoolVar(&f.version, "version", false, "")
	f.set.StringVar(&f.signal, "sl", "", "")
	f.set.StringVar(&f.signal, "signal", "", "")
	f.defineServer()
	f.defineTLS()
	f.defineLog()
	f.defineCluster()
}

func (f *serveFlags) defineServer() {
	f.text(func(c *config.Config, v string) { c.Host = v }, "a", "addr", "net")
	f.port(func(c *config.Config, n int) { c.OverridePort(cmp.Or(n, config.DefaultPort)) }, "p", "port")
	f.text(func(c *config.Config, v string) { c.ServerName = v }, "n", "name", "server_name")
	f.text(func(c *config.Config, v string) { c.PIDFile = v }, "P", "pid")
	f.port(func(c *config.Config, n int) { c.HTTPPort = n }, "m", "http_port")
	f.port(func(c *config.Config, n int) { c.HTTPSPort = n }, "ms", "https_port")
	f.port(func(c *config.Config, n int) { c.ProfPort = n }, "profile")
	f.text(func(c *config.Config, v string) { c.ClientAdvertise = v }, "client_advertise")
	f.text(func(c *config.Config, v string) { c.PortsFileDir = v }, "ports_file_dir")
	f.bool(func(c *config.Config, v bool) { c.JetStream.Enabled = v }, "js", "jetstream")
	f.text(func(c *config.Config, v string) { c.JetStream.StoreDir = v }, "sd", "store_dir")
	f.login(func(c *config.Config, v string) { c.Authorization.OverrideUser(v) }, "user")
	f.login(func(c *config.Config, v string) { c.Authorization.Password = v }, "pass")
	f.login(func(c *config.Config, v string) { c.Authorization.OverrideToken(v) }, "auth")
}

func (f *serveFlags) defineLog() {
	f.set.Func("log_format", "", func(v string) error {
		format := config.LogFormat(strings.ToLower(v))
		if format != config.LogText && format != config.LogJSON {
			return errors.New("must be text or json")
		}
		f.overrides = append(f.overrides, func(c *config.Config) { c.Log.Format = format })
		return nil
	})
	f.text(func(c *config.Config, v string) { c.Log.File = v }, "l", "log")
	f.bool(func(c *config.Config, v bool) { c.Log.Syslog = v }, "s", "syslog")
	f.text(func(c *config.Config, v string) { c.Log.RemoteSyslog = v }, "r", "remote_syslog")
	f.count(func(c *config.Config, n int) { c.Log.SizeLimit = int64(n) }, "log_size_limit")
	f.count(func(c *config.Config, n int) { c.Log.MaxTracedLen = n }, "max_traced_msg_len")
	f.bool(func(c *config.Config, v bool) { c.Log.Time = v }, "T", "logtime")
	f.bool(func(c *config.Config, v bool) { c.Log.UTC = v }, "logtime_utc")
	f.bool(func(c *config.Config, v bool) { c.Log.Debug = v }, "D", "debug")
	f.bool(func(c *config.Config, v bool) { c.Log.Trace = v }, "V", "trace")
	f.bool(func(c *config.Config, v bool) { c.Log.TraceVerbose = v }, "VV")
	f.bool(func(c *config.Config, v bool) { c.Log.Debug, c.Log.Trace = v, v }, "DV")
	f.bool(func(c *config.Config, v bool) { c.Log.Debug, c.Log.TraceVerbose = v, v }, "DVV")
}

func (f *serveFlags) defineCluster() {
	for _, name := range []string{"cluster", "cluster_listen"} {
		f.set.Func(name, "", func(v string) error {
			listen, err := config.ParseClusterListen(v)
			if err == nil {
				f.overrides = append(f.overrides, listen)
			}
			return f.address(name, err)
		})
	}
	f.set.Func("routes", "", func(v string) error {
		routes, err := config.ParseRoutes(v)
		if err == nil {
			f.overrides = append(f.overrides, func(c *config.Config) { c.Cluster.Routes = routes })
		}
		return f.address("routes", err)
	})
	f.text(func(c *config.Config, v string) { c.Cluster.Name = v }, "cluster_name")
	f.text(func(c *config.Config, v string) { c.Cluster.Advertise = v }, "cluster_advertise")
	f.bool(func(c *config.Config, v bool) { c.NoAdvertise = v }, "no_advertise")
	f.count(func(c *config.Config, n int) { c.Cluster.ConnectRetries = n }, "connect_retries")
}

// login defines a flag for a name or a secret. It refuses the empty value of an unset variable,
// which would leave the server without a login.
func (f *serveFlags) login(apply func(*config.Config, string), name string) {
	f.set.Func(name, "", func(v string) error {
		if v == "" {
			return errors.New("must not be empty; give it a value, or leave out the flag")
		}
		f.overrides = append(f.overrides, func(c *config.Config) { apply(c, v) })
		return nil
	})
}

// text, bool, count and port define one flag under several names.

func (f *serveFlags) text(apply func(*config.Config, string), names ...string) {
	for _, name := range names {
		f.set.Func(name, "", func(v string) error {
			f.overrides = append(f.overrides, func(c *config.Config) { apply(c, v) })
			return nil
		})
	}
}

func (f *serveFlags) bool(apply func(*config.Config, bool), names ...string) {
	for _, name := range names {
		f.set.BoolFunc(name, "", func(text string) error {
			v, err := strconv.ParseBool(text)
			if err != nil {
				return fmt.Errorf("must be true or false")
			}
			f.overrides = append(f.overrides, func(c *config.Config) { apply(c, v) })
			return nil
		})
	}
}

// count defines a number where -1 means 0, as in the configuration file.
func (f *serveFlags) count(apply func(*config.Config, int), names ...string) {
	f.integer(-1, min(1<<62, math.MaxInt), func(c *config.Config, n int) { apply(c, max(n, 0)) }, names)
}

func (f *serveFlags) port(apply func(*config.Config, int), names ...string) {
	f.integer(-1, 65535, apply, names)
}

func (f *serveFlags) integer(low, high int, apply func(*config.Config, int), names []string) {
	for _, name := range names {
		f.set.Func(name, "", func(text string) error {
			n, err := strconv.Atoi(text)
			if err != nil || n < low || n > high {
				return fmt.Errorf("must be an integer from %d to %d", low, high)
			}
			f.overrides = append(f.overrides, func(c *config.Config) { apply(c, n) })
			return nil
		})
	}
}

// laterCommand returns the first argument that is a command, or "".
func laterCommand(args []string) string {
	for _, word := range args {
		if commandOf(word).run != nil {
			return word
		}
	}
	return ""
}
