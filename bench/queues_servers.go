package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/conformance/procs"
)

// queueSystem is a column of `bench queues`.
type queueSystem struct {
	name, syncs string
	client      string   // its name in queues/systems.ts
	programs    []string // those that it needs in PATH
	start       func(*queueServer) error
	isBroker    bool // it has neither delays nor keys
}

func queueSystems() []queueSystem {
	const first = "before it confirms"
	return []queueSystem{
		{name: "Weir", syncs: first, client: "weir", start: (*queueServer).weir},
		{name: "Weir, 300 jobs ahead", syncs: first, client: "weirAhead", start: (*queueServer).plainWeir},
		{name: "BullMQ on Valkey", syncs: first, client: "bullmq", programs: []string{"valkey-server"}, start: valkey("always")},
		{name: "BullMQ, as usual", syncs: "once a second", client: "bullmq", programs: []string{"valkey-server"}, start: valkey("everysec")},
		{name: "RabbitMQ, quorum queue", syncs: first, client: "rabbitmq", programs: []string{"rabbitmq-server", "epmd"}, start: (*queueServer).rabbitMQ, isBroker: true},
		{name: "Graphile Worker on PostgreSQL", syncs: first, client: "postgresql", programs: []string{"postgres", "initdb"}, start: (*queueServer).postgres},
	}
}

// installedQueues returns the systems whose programs exist, and names the others.
func installedQueues() []queueSystem {
	return slices.DeleteFunc(queueSystems(), func(s queueSystem) bool {
		return slices.ContainsFunc(s.programs, func(program string) bool {
			_, err := exec.LookPath(program)
			if err != nil {
				fmt.Fprintf(os.Stderr, "Skipping %s: %s is not in PATH.\n", s.name, program)
			}
			return err != nil
		})
	})
}

// queueServer is the server of one cell, with its helpers.
type queueServer struct {
	*options
	ctx     context.Context
	row     queueRow
	home    string
	ports   []string // clients use the first
	env     []string
	started []*os.Process
}

func (o *options) newQueueServer(ctx context.Context, row queueRow) (*queueServer, error) {
	ports, err := procs.FreePorts(3)
	if err != nil {
		return nil, err
	}
	s := &queueServer{options: o, ctx: ctx, row: row}
	for _, port := range ports {
		s.ports = append(s.ports, strconv.Itoa(port))
	}
	s.home, err = os.MkdirTemp(o.dir, "queue-")
	return s, err
}

// run starts a command in the server's directory, and waits until its output has the text ready.
func (s *queueServer) run(ready string, command ...string) error {
	log, err := os.CreateTemp(s.home, "log-")
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(command[0], command[1:]...)
	cmd.Dir, cmd.Env, cmd.Stdout, cmd.Stderr, cmd.SysProcAttr = s.home, append(os.Environ(), s.env...), log, log, procs.ChildAttributes()
	if err := cmd.Start(); err != nil {
		return err
	}
	s.started = append(s.started, cmd.Process)
	ctx, cancel := context.WithTimeout(s.ctx, time.Minute)
	defer cancel()
	return procs.Until(ctx, command[0]+" is ready", func() error {
		text, err := os.ReadFile(log.Name())
		if err == nil && !strings.Contains(string(text), ready) {
			return fmt.Errorf("its output is %q", text)
		}
		return err
	})
}

// processes returns the started processes and all their descendants, parents first.
func (s *queueServer) processes() (pids []int) {
	for _, p := range s.started {
		pids = append(pids, p.Pid)
	}
	for i := 0; i < len(pids); i++ {
		lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pids[i])) // the pattern is valid
		for _, name := range lists {
			text, _ := os.ReadFile(name) // the thread may have ended
			for field := range strings.FieldsSeq(string(text)) {
				if pid, err := strconv.Atoi(field); err == nil {
					pids = append(pids, pid)
				}
			}
		}
	}
	return pids
}

// memory returns the MiB of all processes. Pages that they share count once.
func (s *queueServer) memory() (float64, error) {
	sum := 0
	for _, pid := range s.processes() {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/smaps_rollup", pid)) // the process may have ended
		_, rest, _ := strings.Cut(string(text), "\nPss:")
		var kib int
		if _, err := fmt.Sscan(rest, &kib); err == nil {
			sum += kib
		}
	}
	if sum == 0 {
		return 0, errors.New("the server's memory cannot be read")
	}
	return float64(sum) / 1024, nil
}

func (s *queueServer) end() {
	for _, pid := range s.processes() {
		if p, err := os.FindProcess(pid); err == nil {
			_ = p.Kill() // it may have ended
		}
	}
	for _, p := range s.started {
		_, _ = p.Wait()
	}
	os.RemoveAll(s.home)
}

var manualQueue = regexp.MustCompile("(?s)```\nREPLICAS: 3(.*?weir.worker_in_flight: )4(.*?)```")

// weir starts a server with the queue.conf of the manual.
func (s *queueServer) weir() error {
	page, err := os.ReadFile("../docs/operators-queue.md")
	if err != nil {
		return err
	}
	m := manualQueue.FindSubmatch(page)
	if m == nil {
		return errors.New("docs/operators-queue.md lacks queue.conf")
	}
	text := fmt.Appendf(nil, "REPLICAS: 1%s%d%s", m[1], cmp.Or(s.row.atOnce, 4), m[2])
	if err := os.WriteFile(filepath.Join(s.home, "queue.conf"), text, 0o600); err != nil {
		return err
	}
	return s.runWeir("-c", "queue.conf")
}

// plainWeir starts a server without a configuration, for a client that declares its queue.
func (s *queueServer) plainWeir() error { return s.runWeir("-js") }

func (s *queueServer) runWeir(flags ...string) error {
	program, err := filepath.Abs(s.options.weir)
	if err != nil {
		return err
	}
	return s.run("Server is ready", append([]string{program, "-sd", ".", "-a", "127.0.0.1", "-p", s.ports[0]}, flags...)...)
}

// valkey has the settings of BullMQ's page "Going to production", with a choice of syncs.
func valkey(sync string) func(*queueServer) error {
	return func(s *queueServer) error {
		return s.run("Ready to accept", "valkey-server", "--bind", "127.0.0.1", "--port", s.ports[0],
			"--save", "", "--appendonly", "yes", "--appendfsync", sync, "--maxmemory-policy", "noeviction")
	}
}

// rabbitMQ has the setting for small messages from its page on quorum queues.
func (s *queueServer) rabbitMQ() error {
	home, err := filepath.Abs(s.home)
	if err != nil {
		return err
	}
	config := filepath.Join(home, "rabbitmq.conf")
	if err := os.WriteFile(config, []byte("raft.segment_max_entries = 32768\n"), 0o644); err != nil {
		return err
	}
	s.env = []string{
		"RABBITMQ_CONFIG_FILE=" + config,
		"HOME=" + home, "RABBITMQ_MNESIA_BASE=" + home, "RABBITMQ_LOG_BASE=" + home, "RABBITMQ_LOGS=-", "RABBITMQ_NODENAME=bench@localhost",
		"RABBITMQ_NODE_IP_ADDRESS=127.0.0.1", "RABBITMQ_NODE_PORT=" + s.ports[0], "RABBITMQ_DIST_PORT=" + s.ports[1], "ERL_EPMD_PORT=" + s.ports[2],
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
	}
	// Otherwise Erlang starts this as a daemon, which outlives the server.
	if err := s.run("", "epmd", "-address", "127.0.0.1"); err != nil {
		return err
	}
	return s.run("Server startup complete", "rabbitmq-server")
}

// postgres has buffers for all jobs, and a log that is long enough for them without a checkpoint.
func (s *queueServer) postgres() error {
	var user []string
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		const nobody = 65534
		user = strings.Fields(fmt.Sprintf("setpriv --reuid %d --regid %[1]d --clear-groups --pdeathsig keep", nobody))
		if err := errors.Join(os.Chmod(s.dir, 0o711), os.Chown(s.home, nobody, nobody)); err != nil {
			return err
		}
	}
	s.env = []string{"LC_ALL=C"}
	if err := s.run("Success", append(user, "initdb", "-U", "bench", "-A", "trust", "data")...); err != nil {
		return err
	}
	return s.run("ready to accept", append(user, "postgres", "-D", "data", "-k", "", "-h", "127.0.0.1", "-p", s.ports[0],
		"-c", "shared_buffers=1GB", "-c", "max_wal_size=4GB")...)
}
