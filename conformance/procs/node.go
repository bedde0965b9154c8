package procs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Node is one server: its files, its ports and its process, if that runs.
type Node struct {
	Name                                  string
	Client, Monitor, Route, Gateway, MQTT int // ports
	Dir                                   string

	bin    string
	host   string        // see Spec.Hosts; empty: loopback
	alone  bool          // the configuration has no cluster block
	cmd    *exec.Cmd     // nil before the first start
	exited chan struct{} // closed when cmd has ended
}

// URL is the client address.
func (n *Node) URL() string { return "nats://" + n.address(n.Client) }

func (n *Node) address(port int) string {
	if n.host == "" {
		return loopback(port)
	}
	return net.JoinHostPort(n.host, strconv.Itoa(port))
}

// ConfigFile is the path of the configuration.
func (n *Node) ConfigFile() string { return filepath.Join(n.Dir, "server.conf") }

// StoreDir is the directory that JetStream stores in.
func (n *Node) StoreDir() string { return filepath.Join(n.Dir, "store") }

// LogFile is the path of the file with the output of all processes of this node.
func (n *Node) LogFile() string { return filepath.Join(n.Dir, "server.log") }

// Replace makes the next Start run another program, on the same store and configuration.
func (n *Node) Replace(bin string) { n.bin = bin }

// IsNatsServer reports whether the program that the node started last is nats-server.
func (n *Node) IsNatsServer() bool {
	log := n.Log()
	return strings.LastIndex(log, "Starting nats-server") > strings.LastIndex(log, "Starting Weir")
}

// Start starts the process. It does not wait until the server listens; Ready does.
func (n *Node) Start() error {
	if n.Running() {
		return fmt.Errorf("start %s: it runs", n.Name)
	}
	log, err := os.OpenFile(n.LogFile(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return fmt.Errorf("start %s: %w", n.Name, err)
	}
	defer log.Close() // the process has its own descriptor
	command := []string{n.bin, "-c", n.ConfigFile()}
	if n.host != "" {
		command = append([]string{"ip", "netns", "exec", n.host}, command...)
	}
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = ChildAttributes()
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start %s: %w", n.Name, err)
	}
	exited := make(chan struct{})
	go func() {
		_ = cmd.Wait() // ProcessState has the exit status
		close(exited)
	}()
	n.cmd, n.exited = cmd, exited
	return nil
}

// Running says whether there is a process.
func (n *Node) Running() bool {
	if n.cmd == nil {
		return false
	}
	select {
	case <-n.exited:
		return false
	default:
		return true
	}
}

// PID is the process's number; 0 when there is none.
func (n *Node) PID() int {
	if !n.Running() {
		return 0
	}
	return n.cmd.Process.Pid
}

// Kill ends the process with SIGKILL and waits until it is gone.
func (n *Node) Kill() {
	if n.cmd == nil {
		return
	}
	n.signalKill()
	<-n.exited
}

// Pause stops the process with SIGSTOP, and returns when it has stopped; its connections stay open.
func (n *Node) Pause() {
	n.send(pauseSignal)
	awaitStop(n.PID())
}

// Resume lets a paused process continue.
func (n *Node) Resume() { n.send(resumeSignal) }

// Reload makes the process read its configuration again.
func (n *Node) Reload() { n.send(syscall.SIGHUP) }

// LameDuck puts the process into lame duck mode, in which it disconnects its clients gradually and
// then ends.
func (n *Node) LameDuck() { n.send(lameDuckSignal) }

func (n *Node) send(sig os.Signal) {
	if n.Running() {
		_ = n.cmd.Process.Signal(sig) // an error means that it has ended
	}
}

func (n *Node) signalKill() {
	if n.Running() {
		_ = n.cmd.Process.Kill() // an error means that it has ended
	}
}

// Stop asks the process to end and waits. If ctx ends first, Stop kills the process and returns an
// error.
func (n *Node) Stop(ctx context.Context) error {
	if !n.Running() {
		return nil
	}
	_ = n.cmd.Process.Signal(syscall.SIGTERM) // an error means that it has ended
	select {
	case <-n.exited:
		return nil
	case <-ctx.Done():
		n.Kill()
		return fmt.Errorf("stop %s: still there after SIGTERM: %w", n.Name, ctx.Err())
	}
}

// Ready waits until the node says that it is healthy. A process that ended is an
// error with the last lines of its log.
func (n *Node) Ready(ctx context.Context) error { return n.readyAmong(ctx, []*Node{n}) }

// readyAmong waits until n is healthy, and gives up when one of nodes has ended.
func (n *Node) readyAmong(ctx context.Context, nodes []*Node) error {
	wait, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	err := Until(wait, n.Name+" is healthy", func() error {
		for _, node := range nodes {
			if !node.Running() {
				err := fmt.Errorf("%s has ended: %s", node.Name, node.LogTail(2000))
				cancel(err)
				return err
			}
		}
		var health struct{ Status, Error string }
		if err := n.Get(ctx, "/healthz", &health); err != nil {
			return err
		}
		if health.Status != "ok" {
			return errors.New(health.Error)
		}
		return nil
	})
	if err != nil && n.Running() {
		return fmt.Errorf("%w; the log of %s ends: %s", err, n.Name, n.LogTail(2000))
	}
	return err
}

// getTime bounds one request to the monitoring port.
const getTime = 10 * time.Second

// Get reads a JSON document of the monitoring port, whatever its status.
func (n *Node) Get(ctx context.Context, path string, into any) error {
	text, err := n.Text(ctx, path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal([]byte(text), into); err != nil {
		return fmt.Errorf("read %s of %s: %w", path, n.Name, err)
	}
	return nil
}

// Text returns the body of a page of the monitoring port, whatever its status.
func (n *Node) Text(ctx context.Context, path string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, getTime)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+n.address(n.Monitor)+path, nil)
	if err != nil {
		return "", err
	}
	req.Close = true // no keep-alive, as servers restart
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return "", fmt.Errorf("read %s of %s: %w", path, n.Name, err)
	}
	return string(text), nil
}

// Log returns the output of all processes of this node.
func (n *Node) Log() string {
	text, err := os.ReadFile(n.LogFile())
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// LogTail is the last bytes of Log.
func (n *Node) LogTail(bytes int) string {
	text := n.Log()
	return text[max(0, len(text)-bytes):]
}
