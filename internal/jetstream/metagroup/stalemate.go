package metagroup

import (
	"cmp"
	"slices"
	"strings"

	"weir/internal/base"
	"weir/internal/jetstream/members"
	"weir/internal/jetstream/peers"
	"weir/internal/state/meta"
)

// Stalemate describes a meta group that has no majority, while some of its servers run with other
// stores than they had. The lists have the names of members.
type Stalemate struct {
	Empty   []string `json:"empty"`
	Offline []string `json:"offline,omitempty"`
	// OfflineSuffice means that the stores of the offline servers would complete a majority.
	OfflineSuffice bool `json:"offline_suffice,omitempty"`
	// These keep the cluster from continuing by itself: file streams, and servers whose
	// configuration allows some.
	HasFiles   bool     `json:"has_files,omitempty"`
	AllowFiles []string `json:"allow_files,omitempty"`
	// Apart are those of Empty that have formed a meta group of their own.
	Apart []string `json:"apart,omitempty"`
}

// Stalemate returns nil unless empty stores are a reason why the meta group has no leader.
func (m *Member) Stalemate() *Stalemate {
	if m.hasLeader() {
		return nil
	}
	return m.survey.stalemate.Load()
}

// noteStalemate records and logs what a round of the survey shows. A node that does not know the
// members repeats what the most advanced one says.
func (m *Member) noteStalemate(g *Replica, self standing, others []standing) {
	var now *Stalemate
	all := append(slices.Clone(others), self)
	others = slices.DeleteFunc(slices.Clone(others), func(o standing) bool { return o.isApartFrom(self.ClusterID) })
	switch {
	case !self.Waits || len(others) > 0 && !slices.MaxFunc(others, byProgress).Waits:
	case g != nil && self.End.Replica == g.ID():
		now = m.findStalemate(g, all)
	case len(others) > 0:
		now = slices.MaxFunc(others, byProgress).Stalemate
	}
	if now != nil && slices.Contains(now.Offline, m.cfg.Name) { // the other node has not noticed this one yet
		now = nil
	}
	before := m.survey.stalemate.Swap(now)
	if now == nil || before != nil && before.Cause() == now.Cause() && before.Advice() == now.Advice() {
		return
	}
	log := m.cfg.Logger.Warnf
	if now.needsOperator() && !now.OfflineSuffice {
		log = m.cfg.Logger.Errorf
	}
	log("JetStream has no meta leader: %s. %s", now.Cause(), now.Advice())
}

// isApartFrom reports whether a node is in another meta group than the one with that ID.
func (s standing) isApartFrom(clusterID string) bool {
	return clusterID != "" && s.ClusterID != "" && s.ClusterID != clusterID
}

func (m *Member) findStalemate(g *Replica, all []standing) *Stalemate {
	voters := g.Group().Status().Voters
	if members.IsMajority(voters, func(r base.Replica) bool { return m.cfg.Peers.Linked(r.Node) }) {
		return nil
	}
	var nodes []*meta.Node
	g.View(func(s *meta.State) { nodes = s.Nodes() })
	linked := append(m.possibleMembers(), peers.Peer{Node: m.cfg.Identity.Node, Name: m.cfg.Name})
	s, kept := &Stalemate{HasFiles: m.knowsFiles()}, map[base.NodeID]bool{}
	for _, x := range nodes {
		i := slices.IndexFunc(linked, func(p peers.Peer) bool { return p.Name == x.Name })
		kept[x.ID] = i < 0 || linked[i].Node == x.ID
		if i < 0 {
			s.Offline = append(s.Offline, x.Name)
			continue
		}
		room, isUnfilled := x.Room, false
		if j := slices.IndexFunc(all, func(o standing) bool { return o.Self.Name == x.Name }); j >= 0 {
			room, isUnfilled = all[j].Self.Room, all[j].End.Index == 0
			s.HasFiles = s.HasFiles || room.MaxStore == 0 && !all[j].MemoryOnly
			if all[j].isApartFrom(m.GroupID()) {
				s.Apart = append(s.Apart, x.Name)
			}
		}
		if !kept[x.ID] || isUnfilled {
			s.Empty = append(s.Empty, x.Name)
		}
		if room.MaxStore != 0 {
			s.AllowFiles = append(s.AllowFiles, x.Name)
		}
	}
	if len(s.Empty) == 0 {
		return nil
	}
	s.OfflineSuffice = len(s.Offline) > 0 && members.IsMajority(voters, func(r base.Replica) bool { return kept[r.Node] })
	return s
}

func (s *Stalemate) needsOperator() bool { return s.HasFiles || len(s.AllowFiles) > 0 }

// Cause is a clause that names the servers.
func (s *Stalemate) Cause() string {
	return cameBack(s.Empty) + ", and the connected servers that have their stores are no majority"
}

// Advice says in sentences which steps help, and what each of them loses.
func (s *Stalemate) Advice() string {
	const price = " The last messages may then be missing."
	start := ""
	if len(s.Offline) > 0 {
		start = "Start " + listed(s.Offline) + ". "
	}
	remount := start + "If a volume is only not mounted, start its server with it, which loses no message on disk. "
	switch {
	case len(s.Apart) > 0:
		return start + "A second cluster has formed on " + listed(s.Apart) + ". Save its streams, if it has any, and list all servers in the routes. " +
			"Then start its servers with their former volumes, or else with empty stores."
	case !s.needsOperator():
		return start + "The cluster continues by itself when all its servers run." + price
	case s.OfflineSuffice:
		return start + "Delete no store: the cluster continues when a majority of the stores is online."
	case s.HasFiles:
		return remount + `If the disks are lost, delete no store: stop a server that has its disk, run "weir scrub -c FILE --export DIR", ` +
			"and restore these backups in a new cluster. They lack the memory streams, and may lack the last messages."
	}
	return remount + "To continue from the remaining servers instead, reload " + listed(s.AllowFiles) + " with max_file_store: 0." + price +
		" A server that restarts loses its messages in memory."
}

func cameBack(names []string) string {
	if len(names) == 1 {
		return names[0] + " came back with an empty store"
	}
	return cmp.Or(listed(names), "servers") + " came back with empty stores"
}

// listed joins words as a sentence does.
func listed(words []string) string {
	if last := len(words) - 1; last > 0 {
		return strings.Join(words[:last], ", ") + " and " + words[last]
	}
	return strings.Join(words, "")
}
