//go:build linux

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// run is one cluster, with its clients and faults, and the anomalies that were found.
type run struct {
	began time.Time
	ctx   context.Context // ends with the faults
	wg    sync.WaitGroup  // waits for the clients
	c     *cluster

	mu     sync.Mutex
	faults []string
	wrong  map[string][]string
}

func (r *run) now() time.Duration { return time.Since(r.began) }
func (r *run) over() bool         { return r.ctx.Err() != nil }

// sleepUntil returns false if the run ends first.
func (r *run) sleepUntil(at time.Duration) bool {
	select {
	case <-time.After(at - r.now()):
		return !r.over()
	case <-r.ctx.Done():
		return false
	}
}

func (r *run) note(format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.faults = append(r.faults, fmt.Sprintf(format, args...))
}

// bad notes an anomaly of a kind.
func (r *run) bad(kind, format string, args ...any) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.wrong[kind] = append(r.wrong[kind], fmt.Sprintf(format, args...))
}

// dial connects client i to server i+1. If there is no such server, the client may use any server.
func (r *run) dial(i int, opts ...nats.Option) *nats.Conn {
	var urls []string
	for s := range *nodes {
		if i >= *nodes || s == i {
			urls = append(urls, "nats://"+addr(s+1)+":4222")
		}
	}
	nc, err := nats.Connect(strings.Join(urls, ","), append(opts, nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond), nats.Timeout(time.Second),
		nats.PingInterval(2*time.Second), nats.MaxPingsOutstanding(2), nats.RetryOnFailedConnect(true), nats.IgnoreDiscoveredServers(),
		nats.ErrorHandler(func(nc *nats.Conn, sub *nats.Subscription, err error) {
			if errors.Is(err, nats.ErrSlowConsumer) { // a subscription of the client library got more than it asked for
				r.note("%7.2f s  client at %s: %v: %s", r.now().Seconds(), nc.ConnectedServerName(), err, sub.Subject)
			}
		}))...)
	must(err)
	return nc
}

func (r *run) js(i int) (*nats.Conn, jetstream.JetStream) {
	if *home > 0 {
		i = *home - 1
	}
	nc := r.dial(i)
	js, err := jetstream.New(nc)
	must(err)
	return nc, js
}

// oneRun starts a cluster, runs the workloads under faults, and reports whether all checks passed.
func oneRun(chosen []namedWorkload) bool {
	rng := rand.New(rand.NewPCG(*seed, 1))
	r := startRun(filepath.Join(*dir, fmt.Sprint("seed-", *seed)))
	allowed := strings.Split(*only, ",")
	if *only == "" {
		allowed = slices.Sorted(maps.Keys(kinds))
		rng.Shuffle(len(allowed), func(i, j int) { allowed[i], allowed[j] = allowed[j], allowed[i] })
		allowed = allowed[:2+rng.IntN(6)]
	}
	replicas := func() int { return 3 + 2*rng.IntN(1+(*nodes-3)/2) }
	_, js := r.js(*nodes)
	for _, w := range chosen {
		must(w.setup(js, replicas))
	}
	m := newNemesis(r, js)
	faults := plan(rng, *nodes, *length, *every, allowed)
	fmt.Printf("seed %d  %s, %d servers, %v, faults: %s\n", *seed, filepath.Base(*bin), *nodes, *length, strings.Join(allowed, " "))

	ctx, cancel := context.WithTimeout(context.Background(), *length)
	defer cancel()
	r.began, r.ctx = time.Now(), ctx
	m.wg.Go(m.watch)
	for _, w := range chosen {
		w.clients(r)
	}
	m.start(faults)
	<-ctx.Done()
	m.heal()
	m.awaitRecovery()
	r.wg.Wait()

	var results []string
	for _, w := range chosen {
		results = append(results, fmt.Sprintf("  %-9s %s", w.name, w.check(r, js)))
	}
	r.report(append(results, fmt.Sprintf("  at least %d consumers have moved to their workers", r.c.movesToWorkers())))
	r.end(chosen)
	return len(r.wrong) == 0
}

// startRun starts the servers, with their files in a new directory.
func startRun(where string) *run {
	must(os.RemoveAll(where))
	must(os.MkdirAll(where, 0o755))
	r := &run{began: time.Now(), wrong: map[string][]string{}, ctx: context.Background()}
	c, err := newCluster(r, *bin, where, *tag, *nodes, *extra)
	must(err)
	must(c.useDisks())
	r.c = c
	for _, n := range c.nodes {
		c.start(n)
	}
	if sick := c.waitHealthy(60*time.Second, c.nodes...); len(sick) > 0 {
		must(fmt.Errorf("not healthy after the start: %v, see %s", sick, where))
	}
	return r
}

// report prints the faults, the results of the workloads, and the first anomalies of each kind.
func (r *run) report(results []string) {
	slices.Sort(r.faults)
	fmt.Println("  " + strings.Join(r.faults, "\n  ") + "\n" + strings.Join(results, "\n"))
	for _, k := range slices.Sorted(maps.Keys(r.wrong)) {
		fmt.Printf("  ANOMALY %s: %d\n", k, len(r.wrong[k]))
		for _, w := range r.wrong[k][:min(5, len(r.wrong[k]))] {
			fmt.Println("    " + w)
		}
	}
}

// end kills the servers. After an anomaly their logs stay, beside the histories of the clients.
func (r *run) end(chosen []namedWorkload) {
	for _, n := range r.c.nodes {
		r.c.kill(n)
		if *keep {
			must(n.keepStore())
		} else {
			must(os.RemoveAll(n.dir))
		}
	}
	if len(r.wrong) == 0 && !*keep {
		must(os.RemoveAll(r.c.dir))
		return
	}
	history := map[string]any{"wrong": r.wrong, "faults": r.faults}
	for _, w := range chosen {
		history[w.name] = w.history()
	}
	for name, h := range history {
		text, err := json.MarshalIndent(h, "", " ")
		must(errors.Join(err, os.WriteFile(filepath.Join(r.c.dir, name+".json"), text, 0o644)))
	}
}
