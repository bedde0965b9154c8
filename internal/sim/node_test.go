package sim

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/host/virtual"
	"weir/internal/jetstream"
	"weir/internal/jetstream/replica"
	"weir/internal/raft/rafthost"
	"weir/internal/server"
)

// node is one server over all its lives. The life is nil while the server is down.
type node struct {
	world    *world
	index    int
	name     string
	tag      string // for placement; may be empty
	spare    bool   // the server has not been added yet, so no route leads to it
	protocol int    // the protocol that it announces; 0 for the current one
	disk     *disk
	life     *life
	lives    int
	absences absences
	// wholeCopies counts the lines of its log that say that it copies the stream S0 in full.
	wholeCopies atomic.Int32
	memoryOnly  bool // its configuration rules out file streams
	host        int  // not 0 for a server that runs beside an earlier one of its name
}

// life is a server's process, from its start until it stops or crashes.
type life struct {
	node   *node
	name   string // the node's name, with the number of this life
	host   *virtual.Host
	server *server.Server
	// client is the connection that the workloads share. It is made within the process and has no
	// latency, so checkers know of every answer that the server gave before a crash.
	client *connection
	// workers are further connections of that kind.
	workers []*connection
	frames  frameLoss

	ending, crashed atomic.Bool
}

// logSegment is small, so that the Raft log uses its files again.
const logSegment = 256 << 10

func (n *node) hostName() string {
	if n.host == 0 {
		return n.name
	}
	return fmt.Sprint(n.name, "-", n.host)
}

func (n *node) up() bool { return n.life != nil }

// runs reports whether the server is up and not suspended.
func (n *node) runs() bool { return n.up() && !n.life.host.Clock().IsSuspended() }

// start begins a new life on the contents of the disk, with a clock that is ahead by skew.
func (n *node) start(skew time.Duration) error {
	w := n.world
	n.lives++
	l := &life{
		node: n, name: fmt.Sprintf("%s/%d", n.name, n.lives), frames: frameLoss{rand: w.newRand()},
		host: w.network.NewHost(n.hostName(), netip.AddrFrom4([4]byte{10, 0, byte(n.host), byte(1 + n.index)})),
	}
	l.host.Clock().SetAhead(skew)
	if w.options.ClockSteps {
		l.host.Clock().KeepMonotonic()
	}
	cfg, err := config.Parse(n.configuration(), n.name)
	if err == nil {
		on := server.Machine{Network: l.host, Clock: l.host.Clock(), Disk: n.disk.fs(), AdjustJetStream: l.adjust, Protocol: n.protocol}
		l.server, err = server.New(cfg, serverLog{l}, on)
	}
	if err != nil {
		return fmt.Errorf("start %s: %w", n.name, err)
	}
	if err := l.server.Start(); err != nil {
		l.server.Shutdown()
		return fmt.Errorf("start %s: %w", n.name, err)
	}
	n.life = l
	n.endAbsence()
	return nil
}

// adjust sets the parameters that differ between runs and have no configuration key.
func (l *life) adjust(cfg *jetstream.Config) {
	w := l.node.world
	cfg.CheckpointInterval, cfg.LogSegment, cfg.LogTail, cfg.PlainRaft = w.checkpoints, logSegment, w.logTail, w.options.Plain
	cfg.LargeFrom = int(w.options.Seed % 2) // all messages count as large, or none
	cfg.Links = lossyLinks{cfg.Links, &l.frames}
	if w.options.ShortLogs || *shortLogs {
		cfg.CheckpointInterval, cfg.LogTail, cfg.CatchUpStep = time.Millisecond, rafthost.NoTail, 4
		if w.options.Seed%4 > 1 { // many rounds, instead of merges in many steps
			cfg.RoundTime, cfg.CatchUpStep = -1, 128
		}
	}
}

// js is the server's JetStream. A server that replaces its store has none for a moment.
func (l *life) js() *jetstream.Node {
	for {
		if js := l.server.Node(); js != nil {
			return js
		}
		sleep(time.Millisecond)
	}
}

// crash ends the life at this moment. The server's goroutines are shut down in the background,
// where they reach neither the network, nor the disk, nor clients. If the power is lost, percent of
// the unsynced blocks survive.
func (n *node) crash(power bool, percent int) {
	l, w := n.life, n.world
	w.options.Wait()
	if !n.isLeaf() {
		w.checks.noteTerms(n)
	}
	n.endLife()
	l.crashed.Store(true)
	if l.client != nil {
		l.client.close()
	}
	if power {
		l.host.LosePower()
	} else {
		l.host.Kill()
		percent = 100
	}
	for _, c := range l.workers {
		c.close() // the server can no longer tell others of that
	}
	n.disk.loseUnsynced(percent)
	l.host.Clock().Resume()
	w.background.Go(l.server.Shutdown)
}

// stop ends the life with a graceful shutdown.
func (n *node) stop() {
	l := n.life
	n.endLife()
	l.host.Clock().Resume()
	l.server.Shutdown()
	l.host.Kill()
}

func (n *node) endLife() {
	if !n.isLeaf() {
		n.world.ended(n)
	}
	n.beginAbsence()
	n.life.ending.Store(true)
	n.life = nil
}

// streamNamed is the server's replica of a stream of the global account; nil if it has none.
func (l *life) streamNamed(name string) *replica.Stream {
	return l.js().Stream(account.GlobalName, name)
}

// stream is the server's replica of the main stream; nil if it has none.
func (l *life) stream() *replica.Stream { return l.streamNamed(streamName) }

// frameLoss is the share of its Raft frames that a server loses.
type frameLoss struct {
	mu    sync.Mutex
	share float64
	rand  *rand.Rand
}

func (f *frameLoss) set(share float64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.share = share
}

func (f *frameLoss) loses() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.share > 0 && f.rand.Float64() < f.share
}

// lossyLinks are links to other servers that lose some Raft frames, and report them as sent.
type lossyLinks struct {
	jetstream.Links
	frames *frameLoss
}

func (l lossyLinks) SendRaft(to base.NodeID, frame []byte) bool {
	return l.frames.loses() || l.Links.SendRaft(to, frame)
}

func (l lossyLinks) SendLargeRaft(to base.NodeID, size int, fill func([]byte) []byte) bool {
	return l.frames.loses() || l.Links.SendLargeRaft(to, size, fill)
}

// serverLog puts a server's log lines into the log of the run, and judges some of them.
type serverLog struct{ life *life }

func (l serverLog) Noticef(f string, a ...any) { l.print("INF", f, a) }
func (l serverLog) Warnf(f string, a ...any)   { l.print("WRN", f, a) }
func (l serverLog) Errorf(f string, a ...any)  { l.print("ERR", f, a) }
func (l serverLog) Debugf(f string, a ...any) {
	if l.life.node.world.options.Debug {
		l.print("DBG", f, a)
	}
}
func (l serverLog) Tracef(string, ...any) {}

func (l serverLog) print(level, format string, args []any) {
	if l.life.crashed.Load() {
		return
	}
	n, w, text := l.life.node, l.life.node.world, fmt.Sprintf(format, args...)
	w.logf("%s [%s] %s", l.life.name, level, text)
	if strings.HasPrefix(text, "Route to ") && !strings.HasSuffix(text, "Retrying") {
		w.routeChanges.add()
	}
	if strings.Contains(text, "A > S0 is copied in full from n") {
		n.wholeCopies.Add(1)
	}
	// A replica that is copied or replaced in the end would hide a fault of its catch-up.
	isDoubted := strings.Contains(text, "because its messages differ") || strings.Contains(text, "because the sender does not know")
	if (isDoubted && !w.setsBack.Load() && !n.disk.mayForget.Load()) || strings.Contains(text, "its messages make") {
		w.fail("%s: %s", n.name, text)
	}
	if stream, _, ok := strings.Cut(text, " may lack acknowledged messages"); ok {
		w.reported.Store(stream, true)
	}
	if strings.Contains(text, "set back") && !n.disk.mayForget.Load() && !w.setsBack.Load() {
		w.fail("%s, but no disk was set back: %s", n.name, text)
	}
	if strings.Contains(text, "but the log ends at") && !n.disk.mayForget.Load() && !w.setsBack.Load() {
		w.fail("%s lacks entries, but its disk has lost nothing that it had synced: %s", n.name, text)
	}
	if strings.HasPrefix(text, "shut down JetStream") {
		w.fail("stop %s: %s", n.name, text)
	}
}
