package router

import (
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"weir/internal/auth/account"
	"weir/internal/base"
	"weir/internal/protocol/subject"
)

// # Groups with a leader
//
// A stream's messages go to its leader, and the leader may change while they are published. Every
// node that accepts them is a member of one queue group, and the member with the highest rank gets
// all messages. So each message reaches exactly one node, even if the publisher's node has not
// heard of the new leader yet.
//
// Nodes announce ranks to each other as member counts of leaderWeight or more, which no ordinary
// group reaches.

// LeaderGroup is the prefix of the names of queue groups with a leader. Clients cannot join them.
const LeaderGroup = "$JS.LEADER."

// LinkedLeaderGroup is the prefix that such groups have on links to other clusters and leaf nodes.
const LinkedLeaderGroup = "_JSL_."

// isStream reports whether a queue group consists of the nodes of a stream, in this cluster or
// behind such a link.
func isStream(queue string) bool {
	return strings.HasPrefix(queue, LeaderGroup) || strings.HasPrefix(queue, LinkedLeaderGroup)
}

// A member of a group with a leader counts as leaderWeight plus its rank. The sum of several such
// members still fits into the count that peers read.
const leaderWeight = 1 << 28

// weight returns how much the subscription adds to the count that peers receive.
func (s *Sub) weight() int {
	if rank := s.rank.Load(); rank > 0 {
		return leaderWeight + int(rank)
	}
	if !s.stays() {
		return 0
	}
	return 1
}

// MaxRank is the highest rank.
const MaxRank = leaderWeight - 1

// rankOf returns the rank of a member with the given weight.
func rankOf(weight int64) int32 { return int32(max(1, weight-leaderWeight)) }

// withoutRank returns the number of members that a count stands for outside of the cluster, where
// ranks mean nothing.
func withoutRank(count int) int {
	if count >= leaderWeight {
		return 1
	}
	return count
}

func hasLeaderName(g subject.QueueGroup[*Sub]) bool { return strings.HasPrefix(g.Name, LeaderGroup) }

// hasLeader reports whether the members are those of a group with a leader.
func hasLeader(here []*Sub, there []*peerInterest) bool {
	if len(here) > 0 {
		return here[0].rank.Load() > 0
	}
	return slices.ContainsFunc(there, func(in *peerInterest) bool { return in.count.Load() >= leaderWeight })
}

// chooseLeader does the work of chooseMember for a group with a leader.
func (r *Router) chooseLeader(here []*Sub, there []*peerInterest, from *Source, m *Msg) (served bool, to *peer) {
	highest, leader := int64(0), -1
	for i, s := range here {
		if rank := int64(s.weight()); rank > highest {
			highest, leader = rank, i
		}
	}
	for _, in := range there {
		if rank := in.count.Load(); rank > highest && from.mayGet(in, m) {
			highest, to = rank, in.peer
		}
	}
	if to != nil {
		return false, to
	}
	return leader >= 0 && r.deliver(here[leader], from, m), nil
}

// GroupNodes returns the other nodes of the cluster that have a member of a queue group on any of
// the subjects. If rank is not 0, only members of that rank count. The subjects are compared
// literally with those of the subscriptions, not matched.
func (r *Router) GroupNodes(acc *account.Account, subjects []string, queue string, rank int32) (nodes []base.NodeID) {
	r.interestMu.Lock()
	defer r.interestMu.Unlock()
	for _, subj := range subjects {
		s := r.interest[interestKey{acc.Name(), subj, queue}]
		if s == nil {
			continue
		}
		for _, in := range s.peers {
			if rank != 0 && rankOf(in.count.Load()) != rank {
				continue
			}
			if node := in.peer.Info().Node; in.peer.kind == KindRoute && !slices.Contains(nodes, node) {
				nodes = append(nodes, node)
			}
		}
	}
	return nodes
}

// DeliverToLeader sends a message to the member of a group on the given node, and to no other
// subscriber. It returns false if the link to that node is lost.
func (r *Router) DeliverToLeader(acc *account.Account, group string, node base.NodeID, m *Msg) bool {
	r.interestMu.Lock()
	at := slices.IndexFunc(r.peerList, func(p *peer) bool { return takesReturns(p) && p.Info().Node == node })
	var to *peer
	if at >= 0 {
		to = r.peerList[at]
	}
	r.interestMu.Unlock()
	if to == nil {
		return false
	}
	to.Peer.(Route).DeliverToGroups(acc.Name(), nil, m, []string{group}, 1)
	return !to.gone.Load()
}

// LeaderWatcher tracks the messages that this node sends to group leaders on other nodes. It
// answers them if such a node is lost, and slows down publishers whose messages are waiting there.
type LeaderWatcher interface {
	// Sent is called before a message goes to a leader. It must copy what it keeps of m. The batch
	// is the publisher's, and may be nil.
	Sent(b *Batch, account, group string, to base.NodeID, m *Msg)
	// Answered is called with the subject of each message from a peer that may be an answer. It
	// reports whether a sent message was waiting for that answer.
	Answered(reply []byte) bool
	// LeadersLost is called when the link to a node is lost, with the groups that the node led.
	// LeadersForgotten is called once the router sends no more messages there.
	LeadersLost(node base.NodeID, groups []LostGroup)
	LeadersForgotten(node base.NodeID)
	// Returned is called for a message that a leader did not take, with its reply subject.
	Returned(reply []byte)
	// LeaderCame is called when a node announces a member of a group, before any message is sent
	// there.
	LeaderCame(node base.NodeID, group string, rank int32)
	// LeaderLeft is called when a node has withdrawn a member of a group.
	LeaderLeft(node base.NodeID, group string)
}

// LostGroup is a group that has lost its leader.
type LostGroup struct {
	Account, Group string
	Rank           int32    // the lost leader's rank
	Subjects       []string // as subscribed
}

// SetLeaderWatcher replaces the watcher.
func (r *Router) SetLeaderWatcher(w LeaderWatcher) { r.leaders.Store(&w) }

// leaderWatch calls the LeaderWatcher, if there is one.
type leaderWatch struct{ atomic.Pointer[LeaderWatcher] }

// AwaitSent waits for all publishers that looked up the leader of a group before the call. Messages
// that are published later go to the leaders that the router knew at the call, or to newer ones. Do
// not call it from a handler.
func (r *Router) AwaitSent() { r.leading.await() }

func (l *leaderWatch) came(from Peer, i *Interest) {
	if w := l.Load(); w != nil && i.Count >= leaderWeight {
		(*w).LeaderCame(from.Info().Node, i.Queue, rankOf(int64(i.Count)))
	}
}

func (l *leaderWatch) left(from Peer, group string) {
	if w := l.Load(); w != nil {
		(*w).LeaderLeft(from.Info().Node, group)
	}
}

// sent tells the watcher of a message that goes to the leader of a group. It returns false if the
// leader was lost in the meantime and the watcher will not answer the publisher.
func (l *leaderWatch) sent(from *Source, account, group string, to *peer, m *Msg) bool {
	w := l.Load()
	if w == nil || to.kind != KindRoute {
		return true
	}
	(*w).Sent(from.batch, account, group, to.Info().Node, m)
	return !to.gone.Load() || !(*w).Answered(m.Reply)
}

// returned makes the watcher answer a message that a leader has sent back. The message is not sent
// to another leader, which would store it after later messages. returned reports whether there is a
// watcher.
func (l *leaderWatch) returned(m *Msg) bool {
	w := l.Load()
	if w != nil {
		(*w).Returned(m.Reply)
	}
	return w != nil
}

// answered tells the watcher of a message from a peer that may be a leader's answer, which is empty
// or a JSON document.
func (l *leaderWatch) answered(m *Msg) {
	if len(m.Payload) > 0 && m.Payload[0] != '{' {
		return
	}
	if w := l.Load(); w != nil {
		(*w).Answered(m.Subject)
	}
}

// noteLost tells the watcher which groups a lost peer led. The caller must call forgotten after it
// has removed the peer's interest.
func (r *Router) noteLost(gone Peer) (forgotten func()) {
	w, node := r.leaders.Load(), gone.Info().Node
	if w == nil || node == 0 {
		return func() {}
	}
	type name struct{ account, group string }
	lost := make(map[name]LostGroup)
	r.interestMu.Lock()
	if p := r.peers[gone]; p != nil {
		for _, in := range p.interest {
			key := in.of
			if strings.HasPrefix(key.queue, LeaderGroup) && !key.outranks(in) {
				g := lost[name{key.account, key.queue}]
				g.Account, g.Group, g.Rank = key.account, key.queue, rankOf(in.count.Load())
				g.Subjects = append(g.Subjects, key.subject)
				lost[name{key.account, key.queue}] = g
			}
		}
	}
	r.interestMu.Unlock()
	groups := slices.Collect(maps.Values(lost))
	(*w).LeadersLost(node, groups)
	return func() { (*w).LeadersForgotten(node) }
}

// outranks reports whether another peer has a member of higher rank.
func (s *subjectInterest) outranks(in *peerInterest) bool {
	return slices.ContainsFunc(s.peers, func(other *peerInterest) bool { return other.count.Load() > in.count.Load() })
}
