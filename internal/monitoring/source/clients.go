package source

import (
	"cmp"
	"net"
	"slices"
	"strconv"

	"weir/internal/base"
	"weir/internal/clients/conn"
	"weir/internal/config"
	"weir/internal/links/cluster"
	"weir/internal/monitoring/monitor"
	"weir/internal/router"
)

// connections lists clients for /connz.
func (s *server) connections(open, closed bool) (list []*conn.ConnInfo) {
	if open {
		list = s.Clients.Connections()
		for _, l := range s.Leaves.Links() {
			list = append(list, LeafConnection(&l))
		}
	}
	if closed {
		list = append(list, s.Clients.ClosedConnections()...)
	}
	return list
}

// routes lists the links to other nodes: one for messages and one for Raft to each node. A link's
// id is its position in the list. Subscriptions are listed with the link for messages.
func (s *server) routes(subs bool) []*monitor.Route {
	var list []*monitor.Route
	for i, l := range s.Mesh.Stats() {
		r := describeLink(i, &l)
		if subs && l.Kind == dataLink {
			r.Detail = s.remoteSubs(l.Peer.Node, r.RID)
		}
		list = append(list, r)
	}
	return list
}

func describeLink(i int, l *cluster.LinkStats) *monitor.Route {
	r := &monitor.Route{
		RID: uint64(i + 1), RemoteID: l.Peer.ID, RemoteName: l.Peer.Name, DidSolicit: l.Dialed, IsConfigured: l.Configured,
		Start: l.Start.UTC(), LastActivity: l.LastRead.UTC(), RTT: l.RTT, Pending: l.PendingBytes,
		InMsgs: l.InMessages, OutMsgs: l.OutMessages, InBytes: l.InBytes, OutBytes: l.OutBytes, Compression: l.Compression,
		NumSubs: uint32(l.NumSubs),
	}
	if host, port, err := net.SplitHostPort(l.Remote); err == nil {
		r.IP = host
		r.Port, _ = strconv.Atoi(port) // 0 for a port that is a name
	}
	return r
}

func (s *server) routePermissions() (imports, exports *config.SubjectPermission) {
	if s.Mesh == nil || s.Mesh.Permissions() == nil {
		return nil, nil
	}
	p := s.Mesh.Permissions()
	return &p.Import, &p.Export
}

// MessageLink returns the id in /routez of the link that carries messages to a node, and the node's
// name.
func MessageLink(mesh *cluster.Mesh, node base.NodeID) (id uint64, name string) {
	for i, l := range mesh.Stats() {
		if l.Peer.Node == node && l.Kind == dataLink {
			return uint64(i + 1), l.Peer.Name
		}
	}
	return 0, ""
}

func (s *server) remoteSubs(node base.NodeID, rid uint64) (list []monitor.Subscription) {
	for _, sub := range s.Mesh.RemoteSubs(node) {
		list = append(list, monitor.Subscription{
			Account: sub.Account, AccountTag: sub.Account, Subject: sub.Subject, Queue: sub.Queue, CID: rid,
		})
	}
	slices.SortFunc(list, func(a, b monitor.Subscription) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.Subject, b.Subject), cmp.Compare(a.Queue, b.Queue))
	})
	return list
}

// subscriptions lists the subscriptions of clients and of the server itself, for one account or for
// all. The server's own subscriptions have no sid and no client.
func (s *server) subscriptions(account string) []monitor.Subscription {
	var list []monitor.Subscription
	for _, c := range s.Clients.Connections() {
		for _, sub := range c.Detail {
			if account == "" || sub.Account == account {
				list = append(list, sub)
			}
		}
	}
	s.Router.Subscriptions(func(name string, sub *router.Sub) bool {
		if sub.SID == "" && (account == "" || name == account) {
			list = append(list, monitor.Subscription{
				Account: name, AccountTag: name, Subject: sub.Subject, Queue: sub.Queue, Msgs: sub.Delivered(), Max: sub.Limit(),
			})
		}
		return true
	})
	slices.SortFunc(list, func(a, b monitor.Subscription) int {
		return cmp.Or(cmp.Compare(a.Account, b.Account), cmp.Compare(a.CID, b.CID),
			cmp.Compare(len(a.SID), len(b.SID)), cmp.Compare(a.SID, b.SID), cmp.Compare(a.Subject, b.Subject))
	})
	return list
}

func (s *server) subscriptionStats(account string) monitor.SubscriptionStats {
	if account == "" {
		return monitor.SubscriptionStats{NumSubs: uint32(s.Router.NumSubscriptions())}
	}
	return monitor.SubscriptionStats{NumSubs: s.subscriptionCounts()[account]}
}

// subscriptionCounts counts subscriptions by account.
func (s *server) subscriptionCounts() map[string]uint32 {
	counts := map[string]uint32{}
	s.Router.Subscriptions(func(name string, _ *router.Sub) bool {
		counts[name]++
		return true
	})
	return counts
}

func (s *server) accountNames() (system string, names []string) {
	for _, a := range s.Accounts.Accounts() {
		names = append(names, a.Name())
	}
	return s.Accounts.System().Name(), names
}

// accountInfo describes an account; nil when there is none of that name.
func (s *server) accountInfo(name string) *monitor.AccountInfo {
	a := s.Accounts.Account(name)
	if a == nil {
		return nil
	}
	info := &monitor.AccountInfo{
		Name: name, NameTag: a.DisplayName(), LastUpdate: s.Started.UTC(), IsSystem: a.IsSystem(), Complete: true,
		JetStream: s.Node != nil && a.JetStream() != nil, Sublist: s.subscriptionStats(name),
	}
	if s.Operator != nil {
		s.describeClaims(info, a)
	}
	info.SubCount = info.Sublist.NumSubs
	info.Mappings, info.Exports, info.Imports = describeMappings(a), describeExports(a), describeImports(a)
	for _, st := range s.Clients.AccountStats() {
		if st.Account == name {
			info.ClientCount = int(st.Connections)
		}
	}
	return info
}

// accountStats counts clients and messages of every account.
func (s *server) accountStats() []*monitor.AccountStat {
	used := map[string]conn.AccountStats{}
	for _, st := range s.Clients.AccountStats() {
		used[st.Account] = st
	}
	subs := s.subscriptionCounts()
	var list []*monitor.AccountStat
	for _, a := range s.Accounts.Accounts() {
		st := used[a.Name()]
		list = append(list, &monitor.AccountStat{
			Account: a.Name(), Name: a.DisplayName(), Conns: int(st.Connections), Consoles: st.Consoles, TotalConns: int(st.Connections),
			NumSubs: subs[a.Name()], SlowConsumers: st.SlowConsumers,
			Sent:     monitor.AccountData{DataStats: monitor.DataStats{Msgs: st.OutMsgs, Bytes: st.OutBytes}},
			Received: monitor.AccountData{DataStats: monitor.DataStats{Msgs: st.InMsgs, Bytes: st.InBytes}},
		})
	}
	s.addLeaves(list)
	return list
}
