package peers

import (
	"cmp"
	"fmt"
	"slices"

	"weir/internal/base"
)

// nowhere is the value of Status.Backups for a node that makes no backups.
const nowhere = "-"

// SaveIn records where this node backs up the streams that it leads, so that other nodes can
// compare it in BackupsDiffer. place is empty if the node makes no backups.
func (t *Table) SaveIn(place string) {
	place = cmp.Or(place, nowhere)
	if t.Status(t.cfg.Self).Backups != place {
		t.Change(func(own *Status) { own.Backups = place })
	}
}

// NoteSigned records whether this node's last sign of life was stored at its backup location, and
// any problem with that location.
func (t *Table) NoteSigned(signed bool, problem error) {
	if own := t.Status(t.cfg.Self); own.BackupsSigned != signed || fmt.Sprint(own.backupsProblem) != fmt.Sprint(problem) {
		t.Change(func(own *Status) { own.BackupsSigned, own.backupsProblem = signed, problem })
	}
}

// Signers returns the other nodes that report storing their signs of life at the same location as
// this node.
func (t *Table) Signers() []base.NodeID {
	place := t.Status(t.cfg.Self).Backups
	return slices.DeleteFunc(t.Near(), func(node base.NodeID) bool {
		other := t.Status(node)
		return !other.BackupsSigned || other.Backups != place
	})
}

// BackupsDiffer returns an error unless the servers that use this server's backup location are
// exactly the servers of its cluster.
func (t *Table) BackupsDiffer() error {
	return cmp.Or(t.PlacesDiffer(), t.Status(t.cfg.Self).backupsProblem)
}

// PlacesDiffer returns an error if another node of this cluster has a different backup location, or
// if only one of the two nodes makes backups. A stream's backups would then stop when its leader
// changes.
func (t *Table) PlacesDiffer() error {
	own := t.Status(t.cfg.Self).Backups
	var name, place string // of the first node that differs
	for _, node := range t.Near() {
		other, peer := t.Status(node).Backups, t.Peer(node)
		if own != "" && other != "" && other != own && (name == "" || peer.Name < name) {
			name, place = peer.Name, other
		}
	}
	const advice = "All servers of a cluster need the same backups block"
	switch {
	case name == "":
		return nil
	case place == nowhere:
		return fmt.Errorf("server %s has no backups block or a read_only one, so streams that it leads are not saved. %s", name, advice)
	case own == nowhere:
		return fmt.Errorf("this server has no backups block or a read_only one, unlike server %s, so streams that it leads are not saved. %s", name, advice)
	}
	return fmt.Errorf("server %s saves streams in %s, and this one in %s. %s", name, place, own, advice)
}
