package jetstream

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"weir/internal/base"
	"weir/internal/jetstream/metagroup"
	"weir/internal/protocol/api"
	"weir/internal/state/meta"
	"weir/internal/store/msgstore"
	"weir/internal/store/storedir"
)

func (n *Node) newMember(plain vfs.FS) (*metagroup.Member, error) {
	// The planner gets its own random source, which Plan uses under its lock.
	server := metaServer{n, rand.New(rand.NewPCG(n.rng.Uint64(), n.rng.Uint64()))}
	return metagroup.NewMember(&n.Viewer, metagroup.Config{
		Tasks: n.tasks, Identity: n.cfg.Identity, Name: n.cfg.Name, Cluster: n.cfg.Cluster, FS: plain, Dir: n.cfg.Dir, Logger: n.cfg.Logger,
		Calls: n.calls, Peers: n.Table, Host: n.host, Stores: n.stores, Server: server,
		Protocol: n.cfg.Protocol, Roster: n.cfg.Roster, Joined: n.cfg.Joined, StartAnew: n.cfg.StartAnew,
	})
}

// metaServer is the node as its member of the meta group sees it: it implements metagroup.Server.
type metaServer struct {
	*Node
	random *rand.Rand
}

func (n metaServer) Self() metagroup.JoinRequest { return n.self() }

func (n metaServer) Planner() meta.Planner {
	return meta.Planner{MaxHAAssets: n.present.Load().MaxHAAssets, UniqueTag: n.cfg.UniqueTag, Rand: n.random, FarAmong: n.FarAmong}
}

func (n metaServer) OpenAlone(g *metagroup.Replica, as *storedir.Membership) error {
	return n.salvage.OpenMeta(g, as)
}

func (n metaServer) Earlier(a *meta.Assignment)                   { n.noteEarlier(a) }
func (n metaServer) Applied(g *metagroup.Replica, e meta.Effects) { n.metaApplied(g, e) }
func (n metaServer) Changed()                                     { n.env.Recheck.Add() }
func (n metaServer) CaughtUp()                                    { n.consultPeers() }
func (n metaServer) Current()                                     { n.ReconcileLed() }
func (n metaServer) LateChanged()                                 { n.updateDraining() }
func (n metaServer) Elected()                                     { n.events.MetaLeader() }

func (n metaServer) Settings() meta.Settings                           { return n.present.Load().Healing }
func (n metaServer) FinishUpgradeAfter() time.Duration                 { return n.present.Load().FinishUpgradeAfter }
func (n metaServer) Now() time.Time                                    { return n.clocks.Now() }
func (n metaServer) ReplicaMove(a *meta.Assignment, m api.ReplicaMove) { n.events.ReplicaMove(a, m) }
func (n metaServer) ServerRemoved(x *meta.Node)                        { n.events.ServerRemoved(x) }

func (n metaServer) KeepsUp(id base.GroupID) bool {
	s := n.ByGroup(id)
	return s != nil && s.NodeOf(s.Replica()) != 0 && s.KeepsUp()
}

// Meta is this node's membership of the meta group.
func (n *Node) Meta() *metagroup.Member { return n.meta }

// HasStreams reports whether the store has data of any stream. That includes streams that the
// cluster has continued without this node, and saved copies of diverged replicas. After a crash, a
// new stream may be in the log only.
func (n *Node) HasStreams() bool {
	return n.keeper.HasBackups() || slices.ContainsFunc(n.stores.Replicas(false), func(id msgstore.StoreID) bool { return id.Group != base.MetaGroup })
}

// Load returns the totals of the streams that are assigned to this node.
func (n *Node) Load() (load meta.Load) {
	n.View(func(s *meta.State) { load = s.Load(n.cfg.Identity.Node) })
	return load
}

// NodeName returns a node's server name, or "" if it is not known.
func (n *Node) NodeName(id base.NodeID) string { return n.meta.NodeName(id) }
