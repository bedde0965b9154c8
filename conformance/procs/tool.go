package procs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// Weir is compared with this release of nats-server. Its module asks for a newer Go than Weir's.
const (
	natsServerModule  = "github.com/nats-io/nats-server/v2"
	natsServerVersion = "v2.15.4"
	natsServerGo      = "go1.27.3"
)

// NatsServer finds nats-server: any release that NATS_SERVER names, or else the one that Weir is
// compared with.
func NatsServer() (string, error) {
	path, err := tool("nats-server", "NATS_SERVER")
	if err != nil || os.Getenv("NATS_SERVER") != "" {
		return path, err
	}
	version, err := exec.Command(path, "--version").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s --version: %w", path, err)
	}
	if !strings.HasSuffix(strings.TrimSpace(string(version)), " "+natsServerVersion) {
		return "", fmt.Errorf("%s is not %s, with which Weir is compared; NATS_SERVER may name it all the same", path, natsServerVersion)
	}
	return path, nil
}

// InstallNatsServer builds the release that Weir is compared with, in dir.
func InstallNatsServer(ctx context.Context, dir string) (string, error) {
	module := natsServerModule + "@" + natsServerVersion
	cmd := exec.CommandContext(ctx, "go", "install", module)
	cmd.Dir, cmd.Env = dir, append(os.Environ(), "GOBIN="+dir, "GOTOOLCHAIN="+natsServerGo)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("install %s with %s: %w\n%s", module, natsServerGo, err, out)
	}
	return filepath.Join(dir, "nats-server"), nil
}

// NatsCLI finds the stock command line: NATS_CLI, or nats.
func NatsCLI() (string, error) { return tool("nats", "NATS_CLI") }

// NSC finds the stock tool for operators: NSC, or nsc.
func NSC() (string, error) { return tool("nsc", "NSC") }

// tool finds a program by the environment, on the path, or where go install puts it.
func tool(name, env string) (string, error) {
	if path := os.Getenv(env); path != "" {
		return exec.LookPath(path)
	}
	if path, err := exec.LookPath(name); err == nil {
		return path, nil
	}
	gopath := os.Getenv("GOPATH")
	if gopath == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", err
		}
		gopath = filepath.Join(home, "go")
	}
	path, err := exec.LookPath(filepath.Join(gopath, "bin", name))
	if err != nil {
		return "", fmt.Errorf("there is no %s; %s may name it", name, env)
	}
	return path, nil
}
