package jetstream

import (
	"weir/internal/jetstream/metagroup"
	"weir/internal/state/meta"
)

// Update changes the configuration while the node runs. Only Tags, MaxMemory, MaxStore,
// MaxHAAssets, DefaultMaxConsumers, Healing, FollowWorkers, FinishUpgradeAfter, Batches and Backlog
// can be changed. Streams that exceed a lowered limit keep their messages, and accept no new ones
// until they are below it.
func (n *Node) Update(change func(*Config)) {
	cfg := *n.present.Load()
	change(&cfg)
	n.present.Store(&cfg)
	n.SetLimits(n.Room(), cfg.Batches, cfg.Backlog)
	n.SetDefaultMaxConsumers(cfg.DefaultMaxConsumers)
	n.SetFollowWorkers(cfg.FollowWorkers)
	// The meta leader places streams by this node's tags and limits in the meta state.
	n.meta.UpdateSelf()
	n.meta.Reconcile()
	n.env.Recheck.Add() // a replica whose account was missing may open now
}

// Room returns how much memory and disk the streams on this node may use.
func (n *Node) Room() meta.Room { return n.self().Room }

// self describes this node for the meta group.
func (n *Node) self() metagroup.JoinRequest {
	cfg := n.present.Load()
	return metagroup.JoinRequest{
		Node: cfg.Identity.Node, Name: cfg.Name, Cluster: cfg.Cluster, Tags: cfg.Tags,
		Room: meta.Room{MaxMemory: cfg.MaxMemory, MaxStore: cfg.MaxStore},
	}
}

// rewriteFiles encrypts the files that are still plain or use an old key, or decrypts all files,
// while the store is in use.
func (n *Node) rewriteFiles() {
	keys, err := n.files.Rewrite(n.ctx, n.cfg.Clock)
	if n.ctx.Err() != nil {
		return
	}
	if err == nil {
		err = n.stores.ReplaceKeys(keys)
	}
	switch {
	case err != nil:
		n.cfg.Logger.Errorf("JetStream: some files are not encrypted as configured. The next start continues with them: %v", err)
	case keys == nil:
		n.cfg.Logger.Noticef("JetStream: the store is decrypted; prev_key is no longer needed")
	default:
		n.cfg.Logger.Noticef("JetStream: all files are encrypted with the current key; prev_key is no longer needed")
	}
}
