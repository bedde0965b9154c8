package jetstream

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
	"weir/internal/jetstream/replica"
	"weir/internal/links/rpc"
	"weir/internal/state/meta"
)

// A disk that hangs returns no errors, and completes no operation. Meanwhile this node gives other
// nodes the work that they can do: the leaderships and consumers of file streams, and the
// leadership of the meta group. Requests about these streams go to the other nodes, because the
// replicas here fall behind. Once the disk works again the replicas catch up, and after it has
// worked for a while the node takes its share back.

// diskWatch is the state with which a node watches its disk, and moves work to other nodes while
// the disk hangs, is slow or is full.
type diskWatch struct {
	probing   atomic.Bool
	avoided   atomic.Bool           // other nodes should do the work; see diskwatch.Detector
	slow      atomic.Pointer[error] // see Node.slowDisk
	stops     atomic.Bool           // this node is draining in order to stop
	replacing base.Coalescer        // runs replaceOutdated
	replaced  []meta.LostReplica    // its last report; only replaceOutdated uses it
	lacking   atomic.Uint64         // the bytes that are missing for the replacement of outdated replicas
}

// watchDisk notices when the disk hangs and when it works again.
func (n *Node) watchDisk() {
	var now diskwatch.Detector
	end := func() {}
	defer func() { end() }()
	n.tasks.Every(n.cfg.DiskBeat, func(time.Time) {
		before := now
		now.Beat(n.disk.FS.Beat())
		if now.Avoided != before.Avoided {
			n.avoidDisk(now.Avoided)
		}
		switch {
		case now.Stalled && !before.Stalled:
			ctx, cancel := context.WithCancel(n.ctx)
			end = cancel
			n.diskStalled(ctx)
		case before.Stalled && !now.Stalled:
			end()
			n.diskResponds()
		}
	})
}

// avoidDisk makes the other nodes take over this node's leaderships and consumers, and give it no
// new ones. avoidDisk(false) ends that.
func (n *Node) avoidDisk(on bool) {
	n.watch.avoided.Store(on)
	n.updateDraining()
	if on {
		n.cfg.Logger.Errorf("JetStream: the disk with %s does not respond; other servers take over what they can", n.cfg.Dir)
	} else {
		n.cfg.Logger.Noticef("JetStream: the disk with %s responds again; this server takes its share", n.cfg.Dir)
	}
}

func (n *Node) diskStalled(ctx context.Context) {
	n.disk.SetStalled(true)
	n.host.SetStalled(true)
	n.tasks.Spawn(func() { n.drainStalled(ctx) })
}

func (n *Node) diskResponds() {
	n.disk.SetStalled(false)
	n.host.SetStalled(false)
	for _, s := range n.AllStreams() {
		if !s.InMemory() {
			// The runners were stopped while the disk hung. Consumers that no other server has
			// taken over need a new appointment.
			s.RequireAppointments()
		}
	}
}

// drainStalled transfers leaderships to nodes whose disks work, and stops the runners of the
// replicas that have stepped aside. It repeats that until ctx ends, because suitable nodes may
// connect later.
func (n *Node) drainStalled(ctx context.Context) {
	aside := make(map[*replica.Stream]bool)
	for ctx.Err() == nil {
		writes := n.peersThatWrite(ctx)
		avoid := func(peer base.NodeID) bool { return !writes[peer] || n.IsDraining(peer) }
		if err := n.host.TransferAll(ctx, avoid); err != nil {
			n.cfg.Logger.Debugf("Drain while the disk hangs: %v", err)
		}
		for _, s := range n.AllStreams() {
			if !aside[s] && s.IsAside() {
				aside[s] = true
				s.StepAside()
			}
		}
		if !n.tasks.Pause(time.Second) {
			return
		}
	}
}

// probeTime is how long another node may take to write a small file. A slower node gets no
// leaderships from this one.
const probeTime = time.Second

// peersThatWrite returns the linked nodes whose disks work. It has each write a file, because a
// node may share the disk that hangs here and not have noticed yet.
func (n *Node) peersThatWrite(ctx context.Context) map[base.NodeID]bool {
	writes := make(map[base.NodeID]bool)
	methodProbe.CallAll(ctx, n.calls, rpc.None{}, func(peer base.NodeID, _ rpc.None, err error) {
		writes[peer] = err == nil
	})
	return writes
}

// startProbe writes a small file, unless the disk hangs or the last probe has not ended. The caller
// need not receive the result.
func (n *Node) startProbe() <-chan error {
	done := make(chan error, 1)
	if n.disk.IsStalled() || !n.watch.probing.CompareAndSwap(false, true) {
		done <- diskwatch.ErrStalled
		return done
	}
	n.tasks.Spawn(func() {
		defer n.watch.probing.Store(false)
		done <- diskwatch.Probe(n.cfg.FS, n.cfg.Dir)
	})
	return done
}

func (n *Node) handleProbe(ctx context.Context, _ base.NodeID, _ rpc.None) (answer rpc.None, err error) {
	select {
	case err := <-n.startProbe():
		return answer, err
	case <-ctx.Done():
		return answer, diskwatch.ErrStalled
	}
}

// Stop drains this node until ctx ends, and then closes it. It does not wait for a disk that hangs:
// in that case the store is left as after a crash. A second call waits for the first one.
func (n *Node) Stop(ctx context.Context) error {
	n.stopping.Do(func() {
		go func() { // it outlives Stop if the disk hangs
			n.stopErr = n.stop(ctx)
			close(n.stopped)
		}()
	})
	tick := n.cfg.Clock.NewTicker(n.cfg.DiskBeat)
	defer tick.Stop()
	for {
		select {
		case <-n.stopped:
			return n.stopErr
		case <-tick.C():
		}
		if n.ctx.Err() == nil {
			continue // the node is still draining
		}
		if n.disk.FS.Beat().Hang() { // watchDisk has ended, so check the disk again
			return fmt.Errorf("store %s is not closed: %w", n.cfg.Dir, diskwatch.ErrStalled)
		}
	}
}
