// Package procs runs clusters of real server processes on loopback, each from a
// configuration file in nats-server's syntax. Weir and nats-server take the same
// files, so either can be run.
package procs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Spec describes a cluster.
type Spec struct {
	Bin   string // the server program
	Dir   string // for configuration, logs and stores; made if missing
	Nodes int    // 0 means three; a single server has no cluster block
	Name  string // the cluster's name; "trial" unless set
	// NodeNames is how the names of the nodes begin; "n" unless set. They are n1, n2 and so on.
	NodeNames string
	Extra     string // further lines of every configuration file
	Core      bool   // without JetStream
	// JetStream has further keys of the jetstream block, with commas between them, and Cluster
	// further lines of the cluster block. In all of it {dir} is the directory of the node, and
	// {mqtt} its port for MQTT.
	JetStream, Cluster string
	// Prepare may put files into a node's directory; nil for none.
	Prepare func(*Node)
	// Hosts are the addresses of the nodes; nil means loopback. Each node then runs in the network
	// namespace that is named like its address.
	Hosts []string
	// Tags returns the server tags of a node, by its index. It may be nil.
	Tags func(i int) []string
}

// Cluster is a set of server processes that know of each other.
type Cluster struct {
	Name  string
	Nodes []*Node
	spec  Spec
}

const portsOfNode = 5

// New writes the configuration files of a cluster and starts nothing.
func New(spec Spec) (*Cluster, error) {
	if spec.Nodes == 0 {
		spec.Nodes = 3
	}
	spec.Name, spec.NodeNames = cmp.Or(spec.Name, "trial"), cmp.Or(spec.NodeNames, "n")
	c := &Cluster{Name: spec.Name, spec: spec}
	if err := c.grow(spec.Nodes); err != nil {
		return nil, err
	}
	return c, nil
}

// Add writes the configuration of another node, with routes to all others. It does not start it.
func (c *Cluster) Add() (*Node, error) {
	if err := c.grow(1); err != nil {
		return nil, err
	}
	return c.Nodes[len(c.Nodes)-1], nil
}

// grow adds nodes and writes their configuration files.
func (c *Cluster) grow(count int) error {
	spec, first := &c.spec, len(c.Nodes)
	ports, err := FreePorts(portsOfNode * count)
	if err != nil {
		return err
	}
	for i := range count {
		name, own := spec.NodeNames+strconv.Itoa(first+i+1), ports[portsOfNode*i:]
		n := &Node{Name: name, Client: own[0], Monitor: own[1], Route: own[2], Gateway: own[3], MQTT: own[4], Dir: filepath.Join(spec.Dir, name), bin: spec.Bin, alone: spec.Nodes == 1}
		if spec.Hosts != nil {
			n.host = spec.Hosts[first+i]
		}
		c.Nodes = append(c.Nodes, n)
	}
	var routes []string
	for _, n := range c.Nodes {
		if !n.alone {
			routes = append(routes, "nats://"+n.address(n.Route))
		}
	}
	for i, n := range c.Nodes[first:] {
		extra := spec.Extra
		if spec.Tags != nil {
			extra += fmt.Sprintf("server_tags: [%s]\n", strings.Join(spec.Tags(first+i), ", "))
		}
		if err := n.configure(routes, spec, extra); err != nil {
			return err
		}
		if spec.Prepare != nil {
			spec.Prepare(n)
		}
	}
	return nil
}

// Start starts every process and waits until all are healthy.
func (c *Cluster) Start(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := n.Start(); err != nil {
			return err
		}
	}
	return c.Ready(ctx)
}

// Ready waits until every node says that it is healthy. It fails as soon as any node has ended.
func (c *Cluster) Ready(ctx context.Context) error {
	for _, n := range c.Nodes {
		if err := n.readyAmong(ctx, c.Nodes); err != nil {
			return err
		}
	}
	return nil
}

// Kill ends every process at once, without a chance to write anything.
func (c *Cluster) Kill() {
	for _, n := range c.Nodes {
		n.signalKill()
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
}

// Stop asks every process to end and waits for all. A process that does not end in time is killed
// and reported.
func (c *Cluster) Stop(ctx context.Context) error {
	stopped := make(chan error)
	for _, n := range c.Nodes {
		go func() { stopped <- n.Stop(ctx) }()
	}
	var errs []error
	for range c.Nodes {
		errs = append(errs, <-stopped)
	}
	return errors.Join(errs...)
}

// Named is the node of that name; nil if there is none.
func (c *Cluster) Named(name string) *Node {
	for _, n := range c.Nodes {
		if n.Name == name {
			return n
		}
	}
	return nil
}

// URLs are the client addresses of all nodes, as nats.Connect takes them.
func (c *Cluster) URLs() string {
	var urls []string
	for _, n := range c.Nodes {
		urls = append(urls, n.URL())
	}
	return strings.Join(urls, ",")
}

// pollEvery is the interval at which Until calls its check.
const pollEvery = 20 * time.Millisecond

// Until calls check until it returns nil. If ctx ends first, the error names what, the awaited
// condition, and the last error of check.
func Until(ctx context.Context, what string, check func() error) error {
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	var reason error
	for {
		err := check()
		if err == nil {
			return nil
		}
		if reason == nil || ctx.Err() == nil { // a check that was cut short does not tell the reason
			reason = err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waiting until %s: %w (%w)", what, reason, context.Cause(ctx))
		case <-tick.C:
		}
	}
}

// configText is a node's configuration file.
func configText(n *Node, routes []string, spec *Spec, extra string) string {
	var b strings.Builder
	fmt.Fprintf(&b, "server_name: %s\nlisten: %q\nhttp: %q\n", n.Name, n.address(n.Client), n.address(n.Monitor))
	if !spec.Core {
		fmt.Fprintf(&b, "jetstream { store_dir: %q\n%s }\n", n.StoreDir(), spec.JetStream)
	}
	if len(routes) > 0 {
		fmt.Fprintf(&b, "cluster {\n  name: %s\n  listen: %q\n  routes: [\n", spec.Name, n.address(n.Route))
		for _, r := range routes {
			fmt.Fprintf(&b, "    %q\n", r)
		}
		fmt.Fprintf(&b, "  ]\n%s\n}\n", spec.Cluster)
	}
	b.WriteString(extra)
	return strings.NewReplacer("{dir}", n.Dir, "{mqtt}", strconv.Itoa(n.MQTT)).Replace(b.String())
}

func (n *Node) configure(routes []string, spec *Spec, extra string) error {
	if err := os.MkdirAll(n.Dir, 0o755); err != nil {
		return fmt.Errorf("make the directory of %s: %w", n.Name, err)
	}
	if err := os.WriteFile(n.ConfigFile(), []byte(configText(n, routes, spec, extra)), 0o644); err != nil {
		return fmt.Errorf("write the configuration of %s: %w", n.Name, err)
	}
	return nil
}
