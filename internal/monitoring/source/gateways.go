package source

import (
	"cmp"
	"maps"
	"slices"

	"weir/internal/links/gateway"
	"weir/internal/links/sockets"
	"weir/internal/monitoring/monitor"
	"weir/internal/router"
)

// interestOnlyThreshold is how many subjects without interest end the optimistic mode of
// nats-server.
const interestOnlyThreshold = 1000

// remoteGateways describes the connections to other clusters.
func (s *server) remoteGateways() (all []*monitor.RemoteGateway) {
	for _, c := range s.Gateways.Connections() {
		host, port := sockets.Address(c.Addr)
		all = append(all, &monitor.RemoteGateway{
			Cluster: c.Cluster, Inbound: c.Inbound, Configured: c.Configured, Accounts: accountsOfGateway(&c),
			Connection: &monitor.Connection{
				CID: c.ID, Kind: router.KindGateway.String(), Name: c.ServerID, IP: host, Port: port, Start: c.Start.UTC(), LastActivity: c.LastActivity.UTC(),
				RTT: c.RTT, Pending: c.Pending, InMsgs: c.InMsgs, OutMsgs: c.OutMsgs, InBytes: c.InBytes, OutBytes: c.OutBytes, NumSubs: len(c.Interest),
			},
		})
	}
	return all
}

// jetStreamLinks describes the links to the nodes of other clusters.
func (s *server) jetStreamLinks() (all []*monitor.JetStreamLink) {
	for i, l := range s.Far.Stats() {
		r := describeLink(i, &l)
		r.InMsgs, r.OutMsgs = l.InFrames, l.OutFrames
		all = append(all, &monitor.JetStreamLink{Cluster: l.Peer.Cluster, Route: r})
	}
	return all
}

func accountsOfGateway(c *gateway.Connection) (all []*monitor.AccountOfGateway) {
	byName := map[string]*monitor.AccountOfGateway{}
	for _, a := range c.Accounts {
		out := &monitor.AccountOfGateway{Name: a.Name, Mode: a.Mode, NoInterest: a.NoInterest, Threshold: interestOnlyThreshold}
		all = append(all, out)
		byName[a.Name] = out
	}
	for _, i := range c.Interest {
		a := byName[i.Account]
		if a == nil {
			continue
		}
		if i.Queue == "" {
			a.NumSubs++
		} else {
			a.NumQueues++
		}
		a.Detail = append(a.Detail, monitor.Subscription{Subject: i.Subject, Queue: i.Queue, CID: c.ID})
	}
	return all
}

func (s *server) varzGateway() (v monitor.VarzGateway) {
	c := &s.Config().Gateway
	if !c.Enabled() {
		return v
	}
	v = monitor.VarzGateway{
		Name: c.Name, Host: c.Host, Port: portOf(s.Gateways.Addr(), c.Port), AuthTimeout: c.Authorization.Timeout.Seconds(),
		Advertise: c.Advertise, ConnectRetries: c.ConnectRetries, RejectUnknown: c.RejectUnknown,
		VarzWrites: varzWrites(c.WriteDeadline, c.CloseOnWriteTimeout),
	}
	if settings := s.Gateways.TLS(); settings.Block() != nil {
		v.TLSRequired, v.TLSVerify, v.TLSTimeout = true, settings.Block().Verify, settings.Block().Timeout.Seconds()
		v.TLSCertNotAfter = settings.NotAfter()
	}
	remotes := s.Gateways.Remotes()
	for _, name := range slices.Sorted(maps.Keys(remotes)) {
		v.Gateways = append(v.Gateways, monitor.VarzRemoteGateway{Name: name, TLSTimeout: v.TLSTimeout, URLs: remotes[name]})
	}
	v.TLSTimeout = cmp.Or(v.TLSTimeout, defaultTLSTimeout)
	return v
}
