package servertest

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/config"
	"weir/internal/host/virtual"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/server"
)

// TestTime bounds the duration of a whole test.
const TestTime = 8 * time.Minute

// RequestTime is how long a test waits for the answer to a request: as long as stock clients do.
const RequestTime = 5 * time.Second

// Cluster is a cluster of servers in this process, on loopback.
type Cluster struct {
	T       testing.TB
	Configs []string
	Servers []*server.Server
	// Protocols has the server.Machine.Protocol of the servers that play an older release.
	Protocols map[int]int
	// WrapDisk, if set, wraps the disk in memory of each server that starts.
	WrapDisk func(vfs.FS) vfs.FS
	// onDisk: the servers have their stores on the machine's disk, and not in memory, where they
	// start in a third of the time.
	onDisk bool
	disks  map[int]*vfs.MemFS // the disks in memory, by the number of their server
	hosts  map[int]*virtual.Host
	log    *clusterLog
	ahead  map[int]time.Duration // see SetClock
}

// StartCluster starts n servers that know each other's routes, and waits until
// they are ready.
func StartCluster(t testing.TB, n int) *Cluster {
	t.Helper()
	return StartClusterWith(t, n, "")
}

// StartClusterWith is StartCluster with more configuration for every server. {DIR} in it, which no
// key or token can have, is a directory of the server's own.
func StartClusterWith(t testing.TB, n int, more string) *Cluster {
	t.Helper()
	routes := virtualtest.FreeAddresses(t, n)
	c := &Cluster{T: t, Servers: make([]*server.Server, n)}
	for i, r := range routes {
		c.Configs = append(c.Configs, fmt.Sprintf(`
			server_name: n%d, listen: "127.0.0.1:-1"
			jetstream { store_dir: %q }
			cluster { name: test, listen: %q, routes: [ "nats://%s" ] }
			%s`,
			i+1, t.TempDir(), r, strings.Join(routes, `", "nats://`), strings.ReplaceAll(more, "{DIR}", t.TempDir())))
	}
	c.StartAll()
	return c
}

// StartAll starts all servers, which end with the test, and waits until they are ready.
func (c *Cluster) StartAll() {
	c.T.Cleanup(c.Shutdown)
	for i := range c.Servers {
		c.Start(i)
	}
	for i := range c.Servers {
		c.Ready(i)
	}
}

// Start starts a server that is down. Ready waits until it has joined the others. With -short, a
// test with several servers is skipped.
func (c *Cluster) Start(i int) {
	c.T.Helper()
	if len(c.Servers) > 1 {
		basetest.Long(c.T)
	}
	cfg, err := config.Parse(c.Configs[i], "test")
	if err != nil {
		c.T.Fatal(err)
	}
	if c.log == nil {
		c.log = newClusterLog(c.T)
	}
	c.Servers[i], err = server.New(cfg, serverLog{all: c.log, name: cfg.ServerName}, c.Machine(i))
	if err != nil {
		c.T.Fatal(err)
	}
	if err := c.Servers[i].Start(); err != nil {
		c.T.Fatal(err)
	}
}

// Machine returns the machine for the next start of a server: a new host, with the disk of the
// server's earlier runs.
func (c *Cluster) Machine(i int) server.Machine {
	machine, host := newMachine(c.T, fmt.Sprint("n", i+1))
	base.Put(&c.hosts, i, host)
	if host != nil {
		host.Clock().KeepMonotonic()
		host.Clock().SetAhead(c.ahead[i])
	}
	machine.Protocol = c.Protocols[i]
	if !c.onDisk {
		machine.Disk = c.Disk(i)
	}
	if c.WrapDisk != nil {
		machine.Disk = c.WrapDisk(machine.Disk)
	}
	return machine
}

// Disk is the disk in memory that has a server's store.
func (c *Cluster) Disk(i int) *vfs.MemFS {
	if c.disks[i] == nil {
		base.Put(&c.disks, i, vfs.NewMem())
		c.disks[i].TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: 1 << 40, TotalBytes: 1 << 40})
	}
	return c.disks[i]
}

// Host is the host that a server runs on, within virtualtest.Run. Its name is n1 for the first
// server, and so on. Its clock suspends the server.
func (c *Cluster) Host(i int) *virtual.Host { return c.hosts[i] }

// SetClock steps the clock of a server's machine to the right time plus ahead, as NTP or an
// operator does. The clock keeps that error over restarts.
func (c *Cluster) SetClock(i int, ahead time.Duration) {
	base.Put(&c.ahead, i, ahead)
	c.hosts[i].Clock().SetAhead(ahead)
}

// LoseStore makes a stopped server start with an empty disk.
func (c *Cluster) LoseStore(i int) { delete(c.disks, i) }

// Stop shuts a server down.
func (c *Cluster) Stop(i int) {
	c.Servers[i].Shutdown()
	c.Servers[i] = nil
}

// Shutdown ends all servers.
func (c *Cluster) Shutdown() {
	for _, s := range c.Servers {
		if s != nil {
			s.Shutdown()
		}
	}
}

// Ready waits until a server can do all of its work.
func (c *Cluster) Ready(i int) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), basetest.Patience)
	defer cancel()
	if err := c.Servers[i].Ready(ctx); err != nil {
		c.T.Fatal(err)
	}
}

// patient makes a client reconnect without limit.
var patient = []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(50 * time.Millisecond)}

// Connect connects a client that has no account of its own to a server.
func (c *Cluster) Connect(i int) (*nats.Conn, jetstream.JetStream) {
	c.T.Helper()
	nc := dial(c.T, c.Servers[i], patient...)
	js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(basetest.Patience))
	if err != nil {
		c.T.Fatal(err)
	}
	return nc, js
}

// TryPublish publishes an empty message once, without the stock client's own retries.
func TryPublish(ctx context.Context, js jetstream.JetStream, subj string, opts ...jetstream.PublishOpt) error {
	ctx, cancel := context.WithTimeout(ctx, RequestTime)
	defer cancel()
	_, err := js.Publish(ctx, subj, nil, append(opts, jetstream.WithRetryAttempts(0))...)
	return err
}

// Publish is TryPublish for a message that has to be acknowledged.
func Publish(ctx context.Context, t testing.TB, js jetstream.JetStream, subj string, opts ...jetstream.PublishOpt) {
	t.Helper()
	if err := TryPublish(ctx, js, subj, opts...); err != nil {
		t.Fatalf("publish to %s: %v", subj, err)
	}
}

// ConnectAs connects a user whose password is its name.
func (c *Cluster) ConnectAs(i int, user string, opts ...nats.Option) *nats.Conn {
	c.T.Helper()
	return dial(c.T, c.Servers[i], slices.Concat(opts, patient, []nats.Option{nats.UserInfo(user, user)})...)
}

// UntilCopied waits until a mirror or a stream with sources has so many messages.
func UntilCopied(ctx context.Context, t testing.TB, js jetstream.JetStream, name string, want uint64) {
	t.Helper()
	basetest.Until(t, fmt.Sprintf("%d messages in %s", want, name), func() bool {
		s, err := js.Stream(ctx, name)
		return err == nil && s.CachedInfo().State.LastSeq >= want
	})
}

// Linked is how many other servers a server has links to.
func (c *Cluster) Linked(i int) int {
	names := map[string]bool{}
	for _, r := range c.Servers[i].Monitor().Routez(monitor.RoutezOptions{}).Routes {
		names[r.RemoteName] = true
	}
	return len(names)
}
