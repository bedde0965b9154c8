package gateway

import (
	"maps"
	"slices"

	"weir/internal/router"
)

// # Clusters that share their streams
//
// The replicas that receive a stream's messages form a queue group. That group has a different name
// outside of its cluster (see textlink.Groups), because another cluster may have a different stream
// whose group has the same name. Clusters with a common meta group cannot have such streams. But
// while a stream moves between two of them, both have members of its group, and each message must
// go to only one member. So the groups of such a cluster have the same names here as in that
// cluster.

// noteInterest notes interest of the other cluster under the name that a group has here.
func (o *outbound) noteInterest(i router.Interest) {
	o.interestMu.Lock()
	defer o.interestMu.Unlock()
	if o.isShared() {
		i.Queue = o.theirs.Here([]byte(i.Queue))
	}
	o.gateways.cfg.Router.PeerInterest(o, i)
}

func (o *outbound) isShared() bool {
	if stamp := uint32(o.gateways.stampOf(o.remote.name, o.peer)); o.stamp.Swap(stamp) != stamp {
		o.gateways.cfg.Router.Recheck(o)
	}
	return o.gateways.sharesWith(o.remote.name)
}

func (g *Gateways) sharesWith(cluster string) bool {
	return g.cfg.SharesStreams != nil && g.cfg.SharesStreams(cluster)
}

// SharingChanged is called when the result of Config.SharesStreams may have changed for a cluster.
func (g *Gateways) SharingChanged() {
	g.mu.Lock()
	links := slices.Collect(maps.Values(g.outbound))
	g.mu.Unlock()
	for _, o := range links {
		o.renameGroups()
	}
}

// renameGroups renames the other cluster's leader groups in the router, according to whether that
// cluster currently shares its streams.
func (o *outbound) renameGroups() {
	o.interestMu.Lock()
	defer o.interestMu.Unlock()
	shared, rt := o.isShared(), o.gateways.cfg.Router
	for _, i := range rt.InterestOf(o) {
		name := o.theirs.Name(i.Queue)
		if shared {
			name = o.theirs.Here([]byte(i.Queue))
		}
		if i.Queue == "" || name == i.Queue {
			continue
		}
		renamed := i
		renamed.Queue = name
		rt.PeerInterest(o, renamed)
		i.Count = 0
		rt.PeerInterest(o, i)
	}
}
