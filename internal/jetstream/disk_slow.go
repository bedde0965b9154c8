package jetstream

import (
	"context"
	"fmt"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
	"weir/internal/links/rpc"
)

// A disk that works, but much more slowly than those of the other nodes, delays the clients of what
// this node leads and runs. So the node then only follows. It asks the others only while its own
// operations take long, and stays as it is if theirs do, too.

// methodDiskSpeed asks a node how its disk performs.
var methodDiskSpeed = rpc.Method[rpc.None, diskwatch.Speed]{Number: 70, Limit: diskwatch.Period}

// watchDiskSpeed notices when the disk is slow and when it keeps up again.
func (n *Node) watchDiskSpeed() {
	var verdict diskwatch.Verdict
	n.tasks.Every(diskwatch.Period, func(time.Time) {
		n.disk.FS.Meter.EndPeriod()
		was, slow := verdict.Slow, n.compareDisks()
		verdict.Note(slow != nil)
		if slow != nil {
			n.watch.slow.Store(&slow)
		}
		switch {
		case verdict.Slow == was:
			return
		case verdict.Slow:
			n.cfg.Logger.Warnf("%v. Other servers take over what they can. Check the disk", slow)
		default:
			n.watch.slow.Store(nil)
			n.cfg.Logger.Noticef("JetStream: the disk with %s keeps up again; this server takes its share", n.cfg.Dir)
		}
		n.updateDraining()
	})
}

// compareDisks returns an error if this disk is slower than those of most linked nodes of the
// cluster.
func (n *Node) compareDisks() error {
	own, near := n.disk.FS.Meter.Speed(), n.Near()
	if len(near) == 0 || n.disk.IsStalled() {
		return nil
	}
	if own.NeedsProbe() {
		n.startProbe()
	}
	if !own.MayBeSlow() {
		return nil
	}
	var quicker []time.Duration
	methodDiskSpeed.CallAll(n.ctx, n.calls, rpc.None{}, func(peer base.NodeID, other diskwatch.Speed, err error) {
		if err == nil && slices.Contains(near, peer) && own.IsSlowerThan(other) {
			quicker = append(quicker, other.Worst)
		}
	})
	if len(quicker) <= len(near)/2 {
		return nil
	}
	return fmt.Errorf("JetStream: the disk with %s is slow: writes or syncs take %v, and %v on other servers",
		n.cfg.Dir, own.Best.Round(time.Millisecond), slices.Max(quicker).Round(10*time.Microsecond))
}

func (n *Node) handleDiskSpeed(context.Context, base.NodeID, rpc.None) (diskwatch.Speed, error) {
	n.startProbe() // the next answer counts only after a sync in its own period
	return n.disk.FS.Meter.Speed(), n.disk.Err()
}

// slowDisk returns an error while the disk counts as slow.
func (n *Node) slowDisk() error {
	if err := n.watch.slow.Load(); err != nil {
		return *err
	}
	return nil
}
