package metagroup

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
)

// The meta leader reports what the cluster does by itself in log lines, advisories and counters.

// moveCauses complete the log line of a move.
var moveCauses = map[meta.MoveReason]string{
	meta.ServerOffline:  "is offline",
	meta.ServerFull:     "is nearly full",
	meta.ServerExcluded: "has the tag !jetstream",
	meta.ClusterUneven:  "stores more than others",
}

// reportMoves reports the automatic moves that a command has begun or ended. It runs on the apply
// worker.
func (m *Member) reportMoves(changes []meta.Change) {
	for _, c := range changes {
		switch {
		case c.Before == nil:
		case c.Before.Auto == nil && c.After != nil && c.After.Auto != nil:
			m.reportBegun(c.After)
		case c.Before.Auto != nil && (c.After == nil || c.After.Auto == nil):
			m.reportEnded(c.Before, c.After != nil && c.After.VotesOn(c.Before.Auto.To))
			m.healing.hasNews.Store(true)
			m.healSoon()
		}
	}
}

func (m *Member) reportBegun(a *meta.Assignment) {
	m.Measures.AutoMoves(a.Auto.Reason).Begun.Add(1)
	from, to := m.adviseMove(a, "begun")
	if m.healing.lines.admit() {
		m.cfg.Logger.Noticef("JetStream stream %s > %s moves a replica from %s to %s, because %s %s", a.Account, a.Name, from, to, from, moveCauses[a.Auto.Reason])
	}
}

func (m *Member) reportEnded(a *meta.Assignment, isDone bool) {
	counts := m.Measures.AutoMoves(a.Auto.Reason)
	if isDone {
		counts.Done.Add(1)
		m.adviseMove(a, "done")
		return
	}
	counts.GivenUp.Add(1)
	from, to := m.adviseMove(a, "given_up")
	if m.healing.lines.admit() {
		m.cfg.Logger.Noticef("JetStream stream %s > %s cancels its move from %s to %s: the old server is back, the new replica has failed, or the stream was changed", a.Account, a.Name, from, to)
	}
}

func (m *Member) adviseMove(a *meta.Assignment, state string) (from, to string) {
	from, to = m.NodeName(a.Auto.From), m.NodeName(a.Auto.To)
	m.cfg.Server.ReplicaMove(a, api.ReplicaMove{From: from, To: to, Reason: string(a.Auto.Reason), State: state})
	return from, to
}

// reportServers reports what an applied command has changed about servers.
func (m *Member) reportServers(c *meta.Heal) {
	for _, id := range slices.Concat(c.Absent, c.Back, c.Remove) {
		switch n := m.NodeByID(id); {
		case n == nil:
		case n.Removed && slices.Contains(c.Remove, id):
			m.cfg.Logger.Noticef("JetStream server %s is removed from the cluster: it has been offline for a week, and has no replica", n.Name)
			m.cfg.Server.ServerRemoved(n)
		case n.Absent && slices.Contains(c.Absent, id):
			m.cfg.Logger.Warnf("JetStream server %s has been offline for longer than replace_offline_after: other servers take over its replicas", n.Name)
			m.healSoon()
		case slices.Contains(c.Back, id):
			m.cfg.Logger.Noticef("JetStream server %s is online again, and is no longer being replaced", n.Name)
		}
	}
}

// logOutlook logs the obstacles that are new, and the end of all moves. before may be nil.
func (m *Member) logOutlook(before, now *meta.Outlook) {
	before = cmp.Or(before, new(meta.Outlook))
	for _, o := range now.Obstacles {
		if !slices.ContainsFunc(before.Obstacles, func(x meta.Obstacle) bool { return x.Server == o.Server && x.Reason == o.Reason }) {
			m.cfg.Logger.Warnf("JetStream server %s %s, and %d of its replicas cannot move. Stream %s > %s is one: %s", o.Server, moveCauses[o.Reason], o.Streams, o.Account, o.Stream, o.Why)
		}
	}
	if len(before.Moves) > 0 && len(now.Moves) == 0 {
		m.cfg.Logger.Noticef("JetStream: no more replicas are being moved")
	}
}

// At most mostLines moves are logged in each linesPeriod. The others are counted.
const (
	mostLines   = 50
	linesPeriod = 10 * time.Second
)

// moveLines bounds the log lines about moves.
type moveLines struct {
	mu    sync.Mutex
	count int
	since time.Duration
}

// admit counts a line, and reports whether it should be logged.
func (l *moveLines) admit() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.count++
	return l.count <= mostLines
}

// flush ends the period if it is over at the elapsed time now.
func (l *moveLines) flush(now time.Duration, log base.Logger) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now-l.since < linesPeriod {
		return
	}
	if l.count > mostLines {
		log.Noticef("JetStream: %d more moves of replicas began or were cancelled in the last %s", l.count-mostLines, linesPeriod)
	}
	l.count, l.since = 0, now
}
