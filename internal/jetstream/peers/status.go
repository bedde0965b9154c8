package peers

import (
	"context"
	"maps"
	"slices"
	"syscall"
	"time"

	"weir/internal/base"
	"weir/internal/host/diskwatch"
	"weir/internal/links/rpc"
	"weir/internal/state/meta"
)

// Status is the information that a node sends about itself to the linked nodes. Leaders use it to
// move runners away from a draining node and to replace failed replicas.
type Status struct {
	// Life is a random number chosen at each start of the node; it is 0 if the node has sent no
	// status. Version grows with every change during that run.
	Life    uint64 `json:"life"`
	Version uint64 `json:"version"`
	// Draining means that the node is about to shut down.
	Draining bool `json:"leaving,omitempty"`
	// Follows means that the node is Draining only because of Node.FollowOnly, and still accepts
	// new replicas.
	Follows bool `json:"follows,omitempty"`
	// Full means that the node's disk is nearly full. Spent means that half of the reserve is used
	// as well.
	Full  bool `json:"full,omitempty"`
	Spent bool `json:"spent,omitempty"`
	// Evacuated means that an operator has evacuated the node since it started.
	Evacuated bool `json:"evacuated,omitempty"`
	// Spaces is how much the node stores and could store; see SetSpaces.
	Spaces meta.Spaces `json:"spaces,omitzero"`
	// Distances are those to the other servers of the node's cluster; see far.go. The map is
	// replaced, and never changed.
	Distances map[base.NodeID]time.Duration `json:"distances,omitempty"`
	// WrongClock means that most other nodes agree on a different time.
	WrongClock bool            `json:"wrong_clock,omitempty"`
	Failed     []FailedReplica `json:"failed,omitempty"`
	// Backups is where the node backs up the streams that it leads; see SaveIn.
	Backups string `json:"backups,omitempty"`
	// BackupsSigned means that the node's last sign of life was stored at that location.
	BackupsSigned bool `json:"backups_signed,omitempty"`
	// backupsProblem is the problem that the node has found with that location. It is not sent.
	backupsProblem error
}

// FailedReplica is a replica that has failed on a running node. As an error, it has the text of the
// failure, and matches syscall.ENOSPC or base.ErrCorrupt if that was the cause.
type FailedReplica struct {
	meta.LostReplica
	Why     string `json:"why,omitempty"`
	NoRoom  bool   `json:"no_room,omitempty"`
	Damaged bool   `json:"damaged,omitempty"`
}

func (f FailedReplica) Error() string { return f.Why }

// Is reports whether target is the cause of the failure.
func (f FailedReplica) Is(target error) bool {
	return f.NoRoom && target == syscall.ENOSPC || f.Damaged && target == base.ErrCorrupt
}

func (s *Status) failureOf(id meta.LostReplica) error {
	if i := slices.IndexFunc(s.Failed, func(f FailedReplica) bool { return f.LostReplica == id }); i >= 0 {
		return s.Failed[i]
	}
	return nil
}

// methodStatus sends a status. The method number is part of the wire format.
var methodStatus = rpc.Method[Status, rpc.None]{Number: 10, Limit: 2 * time.Second}

// Status returns the status that a node has reported.
func (t *Table) Status(node base.NodeID) (s Status) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	if node == t.cfg.Self {
		s = t.own
		s.Failed = slices.Clone(s.Failed)
	} else if said := t.statuses[node]; said != nil {
		s = *said
	}
	return s
}

// IsDraining reports whether a node has announced that it is about to shut down.
func (t *Table) IsDraining(node base.NodeID) bool { return t.Status(node).Draining }

// HasFull reports whether the disk of a linked node is nearly full.
func (t *Table) HasFull() bool { return t.hasFull.Load() }

func (t *Table) noteFullLocked() {
	full := false
	for node := range t.linked {
		s := t.statuses[node]
		full = full || s != nil && s.Full
	}
	t.hasFull.Store(full)
}

// FailureOf returns the failure that a replica's node has reported for it, or nil.
func (t *Table) FailureOf(group base.GroupID, r base.Replica) error {
	s := t.Status(r.Node)
	return s.failureOf(meta.LostReplica{Group: group, Replica: r.ID})
}

// ReplicaFailed notes that a replica of this node has stopped, or cannot be opened.
func (t *Table) ReplicaFailed(id meta.LostReplica, why error) {
	own := t.Status(t.cfg.Self)
	failed := FailedReplica{id, why.Error(), diskwatch.LacksRoom(why), base.IsCorrupt(why)}
	if slices.Contains(own.Failed, failed) {
		return
	}
	t.Change(func(own *Status) {
		own.Failed = slices.DeleteFunc(own.Failed, func(f FailedReplica) bool { return f.LostReplica == id })
		own.Failed = append(own.Failed, failed)
	})
}

// ForgetFailed removes the failed replicas of this node for which fails is no longer true.
func (t *Table) ForgetFailed(fails func(meta.LostReplica) bool) {
	over := slices.DeleteFunc(t.Status(t.cfg.Self).Failed, func(f FailedReplica) bool { return fails(f.LostReplica) })
	if len(over) > 0 {
		t.Change(func(own *Status) {
			own.Failed = slices.DeleteFunc(own.Failed, func(f FailedReplica) bool { return slices.Contains(over, f) })
		})
	}
}

// Change changes this node's status and sends it to the other nodes. A node that is not linked now
// gets the status from Greet later. Changes run one at a time. The table stays readable meanwhile,
// so change may take locks whose holders read the table.
func (t *Table) Change(change func(own *Status)) {
	t.changing.Lock()
	next := t.Status(t.cfg.Self)
	change(&next)
	next.Version++
	t.mu.Lock()
	t.own = next
	t.mu.Unlock()
	t.changing.Unlock()
	t.telling.Run(t.cfg.Spawn, func() {
		own := t.Status(t.cfg.Self)
		methodStatus.CallAll(t.cfg.Context, t.cfg.Calls, own, func(node base.NodeID, _ rpc.None, err error) {
			if err == nil {
				t.noteConfirmed(node, own.Version)
			}
		})
	})
}

// Greet sends this node's status to a new peer, which may remember an earlier run of this node.
// If the link fails meanwhile, the next link is greeted again.
func (t *Table) Greet(node base.NodeID) {
	t.cfg.Spawn(func() { t.sendStatus(node) })
}

// Confirm reports whether another node has confirmed a version of this node's status, or a later
// one. If it has not, Confirm sends the status again, and does not wait for the answer.
func (t *Table) Confirm(node base.NodeID, version uint64) bool {
	t.mu.RLock()
	isConfirmed := t.confirmed[node] >= version
	t.mu.RUnlock()
	if !isConfirmed {
		t.resending.Run(t.cfg.Spawn, node, func() { t.sendStatus(node) })
	}
	return isConfirmed
}

func (t *Table) sendStatus(node base.NodeID) {
	own := t.Status(t.cfg.Self)
	if _, err := methodStatus.Call(t.cfg.Context, t.cfg.Calls, node, own); err == nil {
		t.noteConfirmed(node, own.Version)
	}
}

func (t *Table) noteConfirmed(node base.NodeID, version uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, linked := t.linked[node]; linked {
		base.Put(&t.confirmed, node, max(t.confirmed[node], version))
	}
}

// handleStatus records the status of another node.
func (t *Table) handleStatus(_ context.Context, from base.NodeID, s Status) (answer rpc.None, err error) {
	t.mu.Lock()
	known := t.statuses[from]
	isNews := known == nil || known.Life != s.Life || known.Version < s.Version
	if isNews {
		t.distances.isNews = t.distances.isNews || !maps.Equal(t.toldByLocked(from), s.Distances)
		t.statuses[from] = &s
		t.noteFullLocked()
	}
	t.mu.Unlock()
	if isNews && (known == nil || !onlyMeasurementsDiffer(*known, s)) {
		t.cfg.News()
	}
	return answer, nil
}
