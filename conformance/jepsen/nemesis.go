//go:build linux

package main

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// nemesis causes the faults of a run.
type nemesis struct {
	r       *run
	c       *cluster
	js      jetstream.JetStream // connected to any server
	sys     *nats.Conn          // connected to any server, in the system account
	streams []string            // the streams that faults scale, step down and so on
	// members is held while a server lacks its store or a stream's servers change, so that only one
	// such fault is under way at a time.
	members sync.Mutex
	wg      sync.WaitGroup
}

func newNemesis(r *run, js jetstream.JetStream) *nemesis {
	m := &nemesis{r: r, c: r.c, js: js, sys: r.dial(*nodes, nats.UserInfo("admin", "admin"))}
	names := js.StreamNames(context.Background())
	for name := range names.Name() {
		m.streams = append(m.streams, name)
	}
	must(names.Err())
	slices.Sort(m.streams)
	return m
}

func (m *nemesis) start(faults []fault) {
	for _, f := range faults {
		m.wg.Go(func() {
			if !m.r.sleepUntil(f.at) {
				return
			}
			began := m.r.now()
			what, undo := m.begin(f)
			if undo != nil {
				m.r.sleepUntil(f.at + f.lasts)
				if more := undo(); more != "" {
					what += ", " + more
				}
			}
			m.r.note("%7.2f – %6.2f s  %s", began.Seconds(), m.r.now().Seconds(), f.kind+" "+what)
		})
	}
}

// both returns the pairs that cut two groups of hosts off from each other, in both directions.
func both(a, b []int) (pairs [][2]int) {
	for _, x := range a {
		for _, y := range b {
			pairs = append(pairs, [2]int{x, y}, [2]int{y, x})
		}
	}
	return pairs
}

func (m *nemesis) partition(what string, pairs [][2]int) (string, func() string) {
	m.c.cut(pairs, 1)
	return what, func() string {
		m.c.cut(pairs, -1)
		return ""
	}
}

// watch records the servers of each stream, once a second.
func (m *nemesis) watch() {
	for {
		for _, s := range m.streams {
			if i := m.info(s); i.Cluster.Leader != "" {
				servers := []string{i.Cluster.Leader}
				for _, p := range i.Cluster.Replicas {
					servers = append(servers, p.Name)
				}
				m.c.set(func() { m.c.places[s] = servers })
			}
		}
		if !m.r.sleepUntil(m.r.now() + time.Second) {
			return
		}
	}
}

// begin starts a fault. It returns a description, and a function that ends the fault or nil.
func (m *nemesis) begin(f fault) (string, func() string) {
	n, one := len(f.who), f.who[:1]
	if strings.HasSuffix(f.kind, "-leader") {
		stream := m.streams[f.pick%len(m.streams)]
		l := m.info(stream).Cluster.Leader
		if l == "" {
			return "skipped, no leader known", nil
		}
		i := int(l[1] - '0')
		f.who = append([]int{i}, slices.DeleteFunc(f.who, func(x int) bool { return x == i })...)
		one = f.who[:1]
	}
	switch f.kind {
	case "split":
		k := 1 + f.pick%(n/2)
		return m.partition(fmt.Sprint(f.who[:k], " from ", f.who[k:]), both(f.who[:k], f.who[k:]))
	case "isolate", "isolate-leader":
		return m.partition(fmt.Sprint(one), both(one, f.who[1:]))
	case "bridge":
		k := 1 + (n-1)/2
		return m.partition(fmt.Sprint(f.who[1:k], " from ", f.who[k:], ", both see ", one), both(f.who[1:k], f.who[k:]))
	case "oneway":
		k := 2 + f.pick%(n-1)
		pairs := both(one, f.who[1:k])
		pairs = slices.DeleteFunc(pairs, func(p [2]int) bool { return (p[0] == one[0]) != (f.pick%2 == 0) })
		if f.pick%2 == 0 {
			return m.partition(fmt.Sprint(one, " does not hear ", f.who[1:k]), pairs)
		}
		return m.partition(fmt.Sprint(f.who[1:k], " do not hear ", one), pairs)
	case "clients":
		return m.partition(fmt.Sprint(one, " is cut off from clients"), both(one, []int{0}))
	case "kill", "kill-leader", "pause", "pause-leader":
		return m.killOrPause(f)
	case "restart":
		return m.restart(f)
	case "wipe", "leave":
		return m.wipe(f)
	case "stepdown":
		return m.stepDown(f)
	case "scale", "peer-remove":
		return m.changeReplicas(f)
	case "hang", "hang-leader", "hang-elected":
		return m.hangDisk(f)
	case "slow", "slow-leader", "slow-power", "slow-power-leader":
		return m.slowDisk(f)
	}
	panic("unknown fault " + f.kind)
}

// killOrPause takes one server, a minority, a majority or all of them.
func (m *nemesis) killOrPause(f fault) (string, func() string) {
	n := len(f.who)
	k := 1
	if !strings.HasSuffix(f.kind, "-leader") {
		k = []int{1, 1, n / 2, n/2 + 1, n}[f.pick%5]
	}
	took := m.take(f.who[:k])
	for _, nd := range took {
		if strings.HasPrefix(f.kind, "kill") {
			m.c.signal(nd, syscall.SIGKILL)
		} else {
			m.c.signal(nd, syscall.SIGSTOP)
		}
	}
	return names(took), func() string {
		for _, nd := range took {
			if strings.HasPrefix(f.kind, "kill") {
				<-nd.done
				m.c.start(nd)
			} else {
				m.c.signal(nd, syscall.SIGCONT)
			}
			nd.use.Unlock()
		}
		return ""
	}
}

// restart stops a server in an orderly way and starts it again.
func (m *nemesis) restart(f fault) (string, func() string) {
	took := m.take(f.who[:1])
	for _, nd := range took {
		defer nd.use.Unlock()
		m.c.signal(nd, syscall.SIGTERM)
		select {
		case <-nd.done:
		case <-time.After(30 * time.Second):
			m.r.bad("a server did not stop within 30 s of SIGTERM", "%s", nd.name)
			m.c.kill(nd)
		}
		m.c.start(nd)
	}
	return names(took), nil
}

// wipe kills a server and deletes its store. For leave, the cluster also removes the server.
func (m *nemesis) wipe(f fault) (string, func() string) {
	if !m.members.TryLock() {
		return "skipped, members change", nil
	}
	took := m.take(f.who[:1])
	if len(took) == 0 {
		m.members.Unlock()
		return "skipped, in use", nil
	}
	nd, answer := took[0], ""
	m.c.kill(nd)
	if f.kind == "leave" {
		answer = m.ask(m.sys, "$JS.API.SERVER.REMOVE", `{"peer":"`+nd.name+`"}`)
	}
	must(os.RemoveAll(nd.dir))
	m.c.set(func() { nd.empty = true })
	return nd.name + answer, func() string {
		m.c.start(nd)
		nd.use.Unlock()
		// No other server may lose its store before this server has recovered its data.
		m.wg.Go(func() {
			defer m.members.Unlock()
			for !m.r.over() && len(m.c.waitHealthy(time.Second, nd)) > 0 {
			}
			m.c.set(func() { nd.empty = false })
			m.r.note("%7.2f s  %s is healthy after it lost its store: %v", m.r.now().Seconds(), nd.name, !m.r.over())
		})
		return ""
	}
}

// stepDown asks the leader of a stream, of a consumer or of the meta group to step down.
func (m *nemesis) stepDown(f fault) (string, func() string) {
	s := m.streams[f.pick%len(m.streams)]
	switch f.pick / 10 % 4 {
	case 0:
		return "meta" + m.ask(m.sys, "$JS.API.META.LEADER.STEPDOWN", ""), nil
	case 1:
		return "consumer workers" + m.ask(m.js.Conn(), "$JS.API.CONSUMER.LEADER.STEPDOWN.JOBS.workers", ""), nil
	}
	return s + m.ask(m.js.Conn(), "$JS.API.STREAM.LEADER.STEPDOWN."+s, ""), nil
}

// changeReplicas scales a stream between three and five replicas, or removes one of its peers.
func (m *nemesis) changeReplicas(f fault) (string, func() string) {
	if len(f.who) < 5 {
		return "skipped, too few servers", nil
	}
	if !m.members.TryLock() {
		return "skipped, members change", nil
	}
	info, answer := m.info(m.streams[f.pick%len(m.streams)]), ""
	replicas, name := info.Config.Replicas, info.Config.Name
	if f.kind == "scale" && replicas > 0 {
		info.Config.Replicas = 8 - replicas // 3 or 5
		body, _ := json.Marshal(info.Config)
		answer = fmt.Sprint(name, " to ", info.Config.Replicas, m.ask(m.js.Conn(), "$JS.API.STREAM.UPDATE."+name, string(body)))
	} else if replicas == 3 {
		peer := info.Cluster.Leader
		if f.pick%3 < len(info.Cluster.Replicas) {
			peer = info.Cluster.Replicas[f.pick%3].Name
		}
		answer = name + " " + peer + m.ask(m.js.Conn(), "$JS.API.STREAM.PEER.REMOVE."+name, `{"peer":"`+peer+`"}`)
	} else {
		m.members.Unlock()
		return "skipped, " + name + " is on all servers or away", nil
	}
	m.wg.Go(func() { // holds members until the stream is settled
		defer m.members.Unlock()
		for !m.r.over() && !settled(m.info(name)) {
			m.r.sleepUntil(m.r.now() + 300*time.Millisecond)
		}
	})
	return answer, nil
}

// take reserves those of the given servers that no other fault is using.
func (m *nemesis) take(who []int) (took []*node) {
	for _, i := range who {
		if nd := m.c.nodes[i-1]; nd.use.TryLock() {
			took = append(took, nd)
		}
	}
	return took
}

func names(nodes []*node) string {
	if len(nodes) == 0 {
		return "skipped, in use"
	}
	var s []string
	for _, n := range nodes {
		s = append(s, n.name)
	}
	return strings.Join(s, " ")
}

// ask sends a request. It returns the error as a suffix for the log, or "" after success.
func (m *nemesis) ask(nc *nats.Conn, subject, body string) string {
	msg, err := nc.Request(subject, []byte(body), 5*time.Second)
	if err != nil {
		return ": " + err.Error()
	}
	var res struct {
		Error *struct{ Description string }
	}
	json.Unmarshal(msg.Data, &res)
	if res.Error != nil {
		return ": " + res.Error.Description
	}
	return ""
}

// info returns a stream's info, which is empty if the stream is unavailable.
func (m *nemesis) info(stream string) *jetstream.StreamInfo {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if s, err := m.js.Stream(ctx, stream); err == nil && s.CachedInfo().Cluster != nil {
		return s.CachedInfo()
	}
	return &jetstream.StreamInfo{Cluster: &jetstream.ClusterInfo{}}
}

// settled tells if a stream has a leader and as many replicas as it should, all up to date.
func settled(i *jetstream.StreamInfo) bool {
	return i.Cluster.Leader != "" && len(i.Cluster.Replicas) == i.Config.Replicas-1 &&
		!slices.ContainsFunc(i.Cluster.Replicas, func(p *jetstream.PeerInfo) bool { return !p.Current })
}

// heal waits until all faults have ended, which they do when the run's context ends, and starts the
// servers that are down.
func (m *nemesis) heal() {
	m.wg.Wait()
	for _, nd := range m.c.nodes {
		m.c.mu.Lock()
		up := nd.up
		m.c.mu.Unlock()
		if !up {
			m.c.start(nd)
		}
	}
}

// awaitRecovery waits until all servers are healthy and all streams have their replicas.
func (m *nemesis) awaitRecovery() {
	r, healed := m.r, m.r.now()
	if sick := m.c.waitHealthy(*heal, m.c.nodes...); len(sick) > 0 {
		r.bad("not healthy after the faults", "%v after %v", sick, *heal)
	}
	for _, s := range m.streams {
		info := m.info(s)
		for ; !settled(info) && r.now()-healed < *heal; info = m.info(s) {
			time.Sleep(200 * time.Millisecond)
		}
		if !settled(info) {
			text, _ := json.Marshal(info.Cluster)
			r.bad("a stream lacks its leader or a replica", "%s, %d replicas: %s", s, info.Config.Replicas, text)
		}
	}
	r.note("%7.2f s  faults are over; all healthy after %.1f s", healed.Seconds(), (r.now() - healed).Seconds())
}
