package paths

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// excused lists the cells that pass on an oracle and may fail here, as
// "path/rights/event/application", each with its reason.
var excused = map[string]string{}

// row is a set of servers on which all applications run at once.
type row struct {
	path   path
	narrow bool
	event  event
}

func (r row) String() string {
	rights := "all rights"
	if r.narrow {
		rights = "least rights"
	}
	return r.path.name + "/" + rights + "/" + r.event.name
}

// TestPaths runs the whole table. With -short, it runs the rows with the least rights that need no
// nats-server.
func TestPaths(t *testing.T) {
	for _, p := range paths {
		for _, e := range events {
			for _, narrow := range []bool{false, true} {
				if e.needsLine && !p.hasLine || testing.Short() && (!narrow || p.besidePeer) {
					continue
				}
				r := row{p, narrow, e}
				t.Run(r.String(), func(t *testing.T) {
					t.Parallel()
					r.judge(t)
				})
			}
		}
	}
}

// judge runs a row on this program, and asks the oracles about the applications that have failed.
// Without an event every application must pass, so that none can fail everywhere unnoticed.
func (r row) judge(t *testing.T) {
	failed := r.run(t, trial.Weir)
	if len(failed) == 0 {
		return
	}
	var oracles []map[string]error
	if peer, err := procs.NatsServer(); err != nil {
		t.Logf("every failure counts: %v", err)
	} else if r.event.happen != nil {
		oracles = append(oracles, r.run(t, peer), r.run(t, trial.BuildRelease(t, trial.LastRelease)))
	}
	for name, err := range failed {
		passes := func(oracle map[string]error) bool { return oracle[name] == nil }
		switch reason := excused[r.String()+"/"+name]; {
		case reason != "":
			t.Logf("%s is excused (%s): %v", name, reason, err)
		case oracles != nil && !slices.ContainsFunc(oracles, passes):
			t.Logf("%s fails on both oracles, too: %v", name, err)
		default:
			t.Errorf("%s: %v", name, err)
		}
	}
}

// halfTime bounds each half of an application. Watchers need 30 s to replace a consumer.
const halfTime = 45 * time.Second

// run starts the servers with a program, and returns the errors of the applications by name.
func (r row) run(t *testing.T, bin string) map[string]error {
	s := &site{row: r, t: t, ctx: trial.Context(t), bin: bin}
	defer s.kill()
	r.path.start(s)
	s.prepare()
	failed := map[string]error{}
	var mu sync.Mutex
	each := func(when string, half func(a *app, i int)) {
		trial.InParallel(len(s.apps), len(s.apps), func(i int) {
			if err := s.apps[i].try(s.ctx, func() { half(s.apps[i], i) }); err != nil {
				mu.Lock()
				defer mu.Unlock()
				failed[applications[i].name] = fmt.Errorf("%s the event: %w", when, errors.Join(err, s.apps[i].js.Conn().LastError()))
			}
		})
	}
	rest := make([]func(), len(applications))
	each("before", func(a *app, i int) { rest[i] = applications[i].begin(a) })
	if r.event.happen != nil {
		r.event.happen(s)
		s.awaitPath()
	}
	each("after", func(_ *app, i int) {
		if rest[i] != nil {
			rest[i]()
		}
	})
	return failed
}

// event happens between the two halves of the applications.
type event struct {
	name      string
	needsLine bool
	happen    func(*site)
}

var events = []event{
	{name: "none"},
	{name: "broken link", needsLine: true, happen: func(s *site) { s.line.Cut() }},
	{name: "reconnect", happen: func(s *site) {
		for _, a := range s.apps {
			s.must(a.js.Conn().ForceReconnect())
		}
	}},
	{name: "reload", happen: func(s *site) {
		for _, node := range s.nodes {
			node.Reload()
			trial.Eventually(s.ctx, s.t, "the reload", func(context.Context) error { return trial.Logged(node, "Reloaded server configuration", 1) })
		}
	}},
	{name: "restart", happen: func(s *site) { s.restart(func(n *procs.Node) { s.must(n.Stop(s.ctx)) }) }},
	{name: "kill", happen: func(s *site) { s.restart((*procs.Node).Kill) }},
}
