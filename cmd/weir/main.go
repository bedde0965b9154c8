// Command weir is the Weir messaging server.
//
// Without a command it runs one server, with the flags of nats-server. commands.go lists the
// commands.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	_ "time/tzdata" // message schedules name time zones, which not every machine has

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/scheduler"
	"weir/internal/protocol/wire"
	"weir/internal/server"
)

// instance is one running server.
type instance interface {
	Start() error
	// Ready waits until the server can do all of its work.
	Ready(ctx context.Context) error
	// LameDuck disconnects the clients gradually, and returns when none is left.
	LameDuck(ctx context.Context)
	// Shutdown returns when everything is stopped and stored.
	Shutdown()
	// Done is closed when the server has shut down, for whatever reason.
	Done() <-chan struct{}
	ClientURL() string
	// Addrs returns the listeners' addresses. The address of a disabled listener is nil.
	Addrs() (client, monitor, cluster net.Addr)
	WebSocketAddr() net.Addr
	// ReloadWith lets the server be reloaded.
	ReloadWith(server.Process)
	// Reload reads and applies the configuration file, and logs the error if it cannot.
	Reload() error
}

// environment holds the parts of the process that subcommands use.
type environment struct {
	program        string // the name by which the program was called
	stdin          io.Reader
	stdout, stderr io.Writer
	signals        <-chan os.Signal
	terminal       bool         // a person can read questions and answer them
	service        bool         // the process is a service of Windows, and has no other output than the log
	ready          func() error // tells the service manager that clients can connect
	newServer      func(*config.Config, base.Logger) (instance, error)
	// How commands reach servers and backups. Tests replace these, to run in virtual time.
	network     base.Network
	disk        vfs.FS
	natsOptions []nats.Option
}

func main() {
	if runsServer(os.Args[1:]) {
		scheduler.Restart(syscall.SIGHUP, reopenSignal)
		limitMemory()
		paceCollector()
		signal.Ignore(syscall.SIGPIPE) // the program that reads the output may end first
	}
	trustPublicRoots()
	signals := make(chan os.Signal, 8)
	env := &environment{
		program: os.Args[0], stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, signals: signals, ready: reportReady, newServer: newServer,
		network: base.SystemNetwork, disk: vfs.Default, terminal: isTerminal(os.Stdin) && isTerminal(os.Stderr),
	}
	if isService() {
		os.Exit(env.runService(signals, os.Args[1:]))
	}
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, reopenSignal, lameDuckSignal, syscall.SIGHUP)
	os.Exit(env.run(os.Args[1:]))
}

// runsServer reports whether args start a server, as opposed to printing information or signalling
// another server.
func runsServer(args []string) bool {
	command, args := split(args)
	switch command {
	case "serve":
		f, err := parseServeFlags(args)
		return err == nil && !f.help && !f.helpTLS && !f.version && !f.check && f.signal == ""
	case "dev":
		_, err := parseDevFlags(args)
		return err == nil
	}
	return false
}

// run runs the subcommand that args name and gives the exit status.
func (env *environment) run(args []string) int {
	command, args := split(args)
	err := env.dispatch(append([]string{command}, args...))
	if status, ok := errors.AsType[exitStatus](err); ok {
		return int(status)
	}
	if err != nil {
		env.complain(err)
		if _, refused := errors.AsType[needsRestart](err); refused {
			return needsRestartStatus
		}
		return 1
	}
	return 0
}

// parse parses the flags of a subcommand. It returns false if the subcommand ends here: with an
// error, or because its usage was asked for and shown.
func (env *environment) parse(set *flag.FlagSet, args []string, usage string) (ok bool, err error) {
	set.SetOutput(io.Discard)
	switch err := parseAll(set, args); {
	case errors.Is(err, flag.ErrHelp):
		fmt.Fprint(env.stdout, usage)
		return false, nil
	case err != nil:
		return false, flagError(set, err, set.Name()+" -h")
	}
	return true, nil
}

// parseAll parses flags before, between and behind other arguments, up to "--".
func parseAll(set *flag.FlagSet, args []string) error {
	others := []string{"--"}
	for len(args) > 0 {
		if err := set.Parse(args); err != nil {
			return err
		}
		read, left := len(args)-set.NArg(), set.Args()
		if read > 0 && args[read-1] == "--" {
			others = append(others, left...)
			break
		}
		if len(left) == 0 {
			break
		}
		others, args = append(others, left[0]), left[1:]
	}
	return set.Parse(others)
}

// split returns the subcommand that args begin with, and its arguments. It skips a leading
// "nats-server", which containers that were set up for an image of nats-server may pass.
func split(args []string) (string, []string) {
	if len(args) > 0 && args[0] == "nats-server" {
		args = args[1:]
	}
	if len(args) > 0 && args[0] != "" && args[0][0] != '-' {
		return args[0], args[1:]
	}
	return "serve", args
}

func (env *environment) complain(err error) {
	fmt.Fprintf(env.stderr, "%s: %v\n", env.name(), err)
}

// name returns the name that the program uses in its output. Scripts that call it through a link
// named nats-server expect the output of nats-server.
func (env *environment) name() string {
	if name := strings.TrimSuffix(filepath.Base(env.program), ".exe"); name == "nats-server" {
		return name
	}
	return "weir"
}

func (env *environment) printVersion() {
	if name := env.name(); name != "weir" {
		fmt.Fprintf(env.stdout, "%s: v%s\n", name, wire.ServerVersion)
	}
	fmt.Fprintf(env.stdout, "weir: v%s\n", base.Version)
	fmt.Fprintf(env.stdout, "protocol: as nats-server v%s\n", wire.ServerVersion)
	if commit := base.Commit(); commit != "" {
		fmt.Fprintf(env.stdout, "commit: %s\n", commit)
	}
	fmt.Fprintf(env.stdout, "built with: %s for %s/%s\n", runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
