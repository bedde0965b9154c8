package sim

import (
	"fmt"
	"net"
	"testing"
	"time"

	"weir/internal/base/basetest"
	"weir/internal/jetstream/peers"
	"weir/internal/jetstream/replica"
)

// stepClock sets a server's clock forth or back, and corrects it after a while, as a faulty time
// source does. It takes two right clocks to tell the wrong one, so all servers must run and have
// read each other's clocks before and afterwards. It prefers the server of the jobs to n.
func (w *world) stepClock(n *node) {
	for _, other := range w.nodes {
		if !other.up() {
			return
		}
		w.mend(other)
	}
	w.actFor(peers.CompareEvery)
	for range 4 { // jobs are running and waiting when the clock steps
		w.actFor(jobPullTime)
	}
	w.eachReplica("JOBS", func(at *node, s *replica.Stream) {
		if info := s.ConsumerInfo(jobConsumer); info != nil && info.Cluster != nil && info.Cluster.Leader == at.name {
			n = at
		}
	})
	by := []time.Duration{2 * time.Hour, -2 * time.Hour, 30 * time.Second, -30 * time.Second, time.Unix(60, 0).Sub(now())}[w.rand.IntN(5)]
	d := w.between(time.Second, 2*peers.CompareEvery)
	w.logf("clock of %s is %v ahead for %v", n.name, by, d)
	clock := n.life.host.Clock()
	clock.SetAhead(by)
	w.actFor(d)
	w.logf("clock of %s is right again", n.name)
	clock.SetAhead(0)
	w.actFor(peers.CompareEvery)
}

// dial returns a connection for a client on a server's machine. The deadlines of an in-process
// connection follow the right time, so a server with a wrong clock needs one over the network.
func (l *life) dial() (net.Conn, error) {
	if w := l.node.world; w.options.ClockSteps {
		return l.host.Dial(w.over, fmt.Sprint(l.node.hostName(), ":", clientPort))
	}
	return l.server.InProcessConn()
}

// actFor lets the clients take a few steps in a time.
func (w *world) actFor(d time.Duration) {
	const steps = 10
	for range steps {
		w.act()
		sleep(d / steps)
	}
}

// TestClockSteps runs schedules in which one clock at a time is far off. The clocks are right
// otherwise, so that the times of retries and ack waits are checked exactly.
func TestClockSteps(t *testing.T) {
	basetest.Slow(t)
	runSchedules(t, func(o *Options) { o.Jobs, o.RightClocks, o.ClockSteps, o.Steps = true, true, true, 150 })
}
