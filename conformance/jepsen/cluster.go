//go:build linux

package main

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

type node struct {
	i    int
	name string
	dir  string
	use  sync.Mutex // held by the fault that stops, starts or pauses the process
	cmd  *exec.Cmd
	done chan struct{}

	// Under cluster.mu.
	up, paused, empty, expected bool
}

type cluster struct {
	r        *run
	bin, dir string
	tag      string
	nodes    []*node // nodes[0] is n1

	mu sync.Mutex
	// By receiver and sender: how many faults drop these packets; host 0 is the clients.
	cuts   map[[2]int]int
	places map[string][]string // the servers of each stream
	// By stream: when it gained or lost a majority that was up, had its data and was connected.
	good map[string][]change
}

type change struct {
	at time.Duration
	ok bool
}

const conf = `server_name: n%d
listen: 0.0.0.0:4222
http: 0.0.0.0:8222
jetstream { store_dir: "%s", max_mem: 1G, max_file: 10G %s }
cluster { name: C, listen: %s:6222, routes: [%s], %s }
accounts { $SYS { users = [ { user: "admin", pass: "admin" } ] } }
`

func newCluster(r *run, bin, dir, tag string, n int, extra string) (*cluster, error) {
	c := &cluster{r: r, bin: bin, dir: dir, tag: tag, cuts: map[[2]int]int{}, places: map[string][]string{}, good: map[string][]change{}}
	var routes []string
	for i := 1; i <= n; i++ {
		routes = append(routes, "nats://"+addr(i)+":6222")
	}
	for i := 1; i <= n; i++ {
		nd := &node{i: i, name: fmt.Sprint("n", i), dir: filepath.Join(dir, fmt.Sprint("n", i))}
		c.nodes = append(c.nodes, nd)
		text := fmt.Sprintf(conf, i, nd.dir, extra, addr(i), strings.Join(routes, ", "), *links)
		if err := os.WriteFile(nd.dir+".conf", []byte(text), 0o644); err != nil {
			return nil, err
		}
	}
	return c, nil
}

func (c *cluster) start(n *node) {
	log, err := os.OpenFile(n.dir+".log", os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o644)
	must(err)
	defer log.Close()
	fmt.Fprintf(log, "=== +%.3fs start\n", c.r.now().Seconds())
	// ip replaces itself by the server, so the process is the server's.
	n.cmd = exec.Command("ip", "netns", "exec", fmt.Sprint(c.tag, n.i), c.bin, "-c", n.dir+".conf")
	n.cmd.Stdout, n.cmd.Stderr = log, log
	must(n.cmd.Start())
	cmd, done := n.cmd, make(chan struct{})
	n.done = done
	c.set(func() { n.up, n.paused, n.expected = true, false, false })
	go func() {
		err := cmd.Wait()
		c.mu.Lock()
		expected := n.expected
		c.mu.Unlock()
		if !expected {
			c.r.bad("a server ended by itself", "%s: %v, see %s.log", n.name, err, n.dir)
		}
		c.set(func() { n.up = false })
		close(done)
	}()
}

func (c *cluster) signal(n *node, s syscall.Signal) {
	c.set(func() {
		n.paused = s == syscall.SIGSTOP
		n.expected = s == syscall.SIGKILL || s == syscall.SIGTERM
	})
	n.cmd.Process.Signal(s)
}

func (c *cluster) kill(n *node) {
	c.signal(n, syscall.SIGKILL)
	<-n.done
}

// cut makes hosts drop the packets of other hosts (by is 1), or accept them again (by is -1). Each
// pair is a receiver and a sender.
func (c *cluster) cut(pairs [][2]int, by int) {
	c.set(func() {
		changed := map[int]bool{}
		for _, p := range pairs {
			c.cuts[p] += by
			changed[p[0]] = true
		}
		for to := range changed {
			var from []string
			for i := range len(c.nodes) + 1 {
				if c.cuts[[2]int{to, i}] > 0 {
					from = append(from, addr(i))
				}
			}
			rules := "table ip cut\ndelete table ip cut\n"
			if len(from) > 0 {
				rules += "table ip cut { chain in { type filter hook input priority 0; ip saddr { " + strings.Join(from, ", ") + " } drop; }; }\n"
			}
			nft := exec.Command("ip", "netns", "exec", fmt.Sprint(c.tag, to), "nft", "-f", "-")
			nft.Stdin = strings.NewReader(rules)
			if out, err := nft.CombinedOutput(); err != nil {
				must(fmt.Errorf("nft: %w: %s", err, out))
			}
		}
	})
}

// node returns the server with a name. For an unknown name it returns a node that is down, because
// the API may show a removed server without a name.
func (c *cluster) node(name string) *node {
	if i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.name == name }); i >= 0 {
		return c.nodes[i]
	}
	return &node{}
}

// set changes the state of hosts or streams and notes which streams have a majority.
func (c *cluster) set(do func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	do()
	for stream, servers := range c.places {
		ok := false
		for set := range 1 << len(servers) {
			var in []*node
			for i, s := range servers {
				if set&(1<<i) != 0 {
					in = append(in, c.node(s))
				}
			}
			ok = ok || 2*len(in) > len(servers) && !slices.ContainsFunc(in, func(a *node) bool {
				return !a.up || a.paused || a.empty || slices.ContainsFunc(in, func(b *node) bool { return c.cuts[[2]int{a.i, b.i}] > 0 })
			})
		}
		if g := c.good[stream]; len(g) == 0 || g[len(g)-1].ok != ok {
			c.good[stream] = append(g, change{c.r.now(), ok})
		}
	}
}

func (c *cluster) healthy(n *node) bool {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	req, _ := http.NewRequestWithContext(ctx, "GET", "http://"+addr(n.i)+":8222/healthz", nil)
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	res.Body.Close()
	return res.StatusCode == 200
}

var workerMoves = regexp.MustCompile(`weir_consumer_moves_total\{.*reason="workers".*\} (\d+)`)

// movesToWorkers sums the moves that the servers which answer have counted since their last start.
func (c *cluster) movesToWorkers() (sum int) {
	client := http.Client{Timeout: 5 * time.Second}
	for i := range *nodes {
		res, err := client.Get("http://" + addr(i+1) + ":8222/metrics")
		if err != nil {
			continue
		}
		text, _ := io.ReadAll(res.Body)
		res.Body.Close()
		if found := workerMoves.FindSubmatch(text); found != nil {
			n, _ := strconv.Atoi(string(found[1]))
			sum += n
		}
	}
	return sum
}

// waitHealthy waits until all the nodes are healthy, and returns those that are not.
func (c *cluster) waitHealthy(limit time.Duration, nodes ...*node) []string {
	end := time.Now().Add(limit)
	for {
		var sick []string
		for _, n := range nodes {
			if !c.healthy(n) {
				sick = append(sick, n.name)
			}
		}
		if len(sick) == 0 || time.Now().After(end) {
			return sick
		}
		time.Sleep(200 * time.Millisecond)
	}
}
