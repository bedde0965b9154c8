package source

import (
	"errors"
	"slices"

	"weir/internal/base"
	"weir/internal/monitoring/metrics"
	"weir/internal/monitoring/monitor"
	"weir/internal/monitoring/problems"
	"weir/internal/state/meta"
)

// healingFacts reads what the cluster does by itself.
func (s *server) healingFacts(h *problems.Healing) {
	status, _ := s.Node.Meta().Raft()
	s.Node.View(func(m *meta.State) {
		h.Holds = m.Holds()
		for _, n := range m.Nodes() {
			votes := slices.ContainsFunc(status.Voters, func(r base.Replica) bool { return r.Node == n.ID })
			if !votes {
				h.Learners = append(h.Learners, n.Name)
			}
			if n.Absent && votes && !m.IsNamed(n.ID) {
				h.Emptied = append(h.Emptied, n.Name)
			}
			if n.Absent && !votes && !s.Node.Linked(n.ID) {
				peer := problems.Peer{Name: n.Name, Away: s.Node.Away(n.ID), Replaced: !m.IsNamed(n.ID)}
				h.Voteless = append(h.Voteless, peer)
			}
		}
	})
	for _, st := range s.Node.AllStreams() {
		if move := st.Assignment().Auto; move != nil && move.To == s.Node.ID() {
			h.Received += st.ReceivedBytes()
		}
		if c, ok := st.Copying(); ok {
			x := problems.Copy{Account: st.Account(), Stream: st.Name(), Left: c.Left, TimeLeft: c.TimeLeft, Stalled: c.Stalled}
			if c.Broken != nil {
				x.Broken = c.Broken.Error()
			}
			h.Copies = append(h.Copies, x)
		}
	}
	h.Upgrading = s.Node.Meta().IsUpgrading()
	h.Outlook = s.Node.Meta().Outlook()
	if h.Outlook != nil && h.Outlook.RebalanceAfter == 0 && len(h.Outlook.Moves) == 0 {
		s.Node.Meta().Plan(func(p *meta.Planner) { h.Imbalance = p.Imbalance() })
	}
}

// healingMetrics adds the series about room and automatic moves.
func (s *server) healingMetrics(p *metrics.Page) {
	spaces := s.Node.Spaces()
	for storage, space := range map[string]meta.Space{"file": spaces.File, "memory": spaces.Memory} {
		p.Gauge("weir_storage_room_bytes", "What streams could store here: the limit, or less if the disk is smaller.", metrics.Labels{}.With("storage", storage), float64(space.Room))
	}
	for _, reason := range meta.MoveReasons {
		counts := s.Node.Meta().Measures.AutoMoves(reason)
		for state, n := range map[string]uint64{"begun": counts.Begun.Load(), "done": counts.Done.Load(), "given_up": counts.GivenUp.Load()} {
			p.Counter("weir_replica_moves_total", "Automatic moves of replicas, while this server led the cluster.", metrics.Labels{}.With("reason", string(reason), "state", state), float64(n))
		}
	}
	var running, queued, blocked int
	if o := s.Node.Meta().Outlook(); o != nil {
		running, queued = len(o.Moves), o.Queued
		for _, x := range o.Obstacles {
			blocked += x.Streams
		}
	}
	for state, n := range map[string]int{"running": running, "queued": queued, "blocked": blocked} {
		p.Gauge("weir_replicas_to_move", "Replicas that the cluster moves or has to move. 0 unless this server leads it.", metrics.Labels{}.With("state", state), float64(n))
	}
}

// stopz says what would stop working without a server.
func (s *server) stopz(name string) (*monitor.Stopz, error) {
	if s.Node == nil {
		return nil, errors.New("this server runs no JetStream: ask one that does")
	}
	e, err := s.Node.EffectsOfStop(name)
	if err != nil {
		return nil, err
	}
	slices.Sort(e.Silent)
	return &monitor.Stopz{
		Server: name, CanStop: !e.Meta && len(e.Streams)+len(e.Silent) == 0, Meta: e.Meta, Streams: streamNames(e.Streams), Singles: streamNames(e.Singles), Silent: e.Silent,
	}, nil
}

func streamNames(list []*meta.Assignment) monitor.StreamNames {
	names := make([]string, len(list))
	for i, a := range list {
		names[i] = a.Account + " > " + a.Name
	}
	return monitor.FirstStreams(names)
}
