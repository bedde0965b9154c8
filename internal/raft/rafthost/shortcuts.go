package rafthost

// A shortcut skips work that would change nothing now. With thousands of groups, most of a
// message's cost is to load a group's state into the processor's cache, so each avoided run of a
// group is worth a rule. Each rule is correct only because another event runs the group later; the
// table in DESIGN.md names that event for each. Options.Plain turns all shortcuts off. If a group
// behaves differently without them, one of them has a fault.
type shortcut int

const (
	// sleeping stops the ticks of a group in which every replica has all entries.
	sleeping shortcut = iota
	// lateCommits tells followers of a commit only with the next message, unless they need to know
	// at once.
	lateCommits
	// rareTicks gives each group only some of the ticks while thousands of groups are awake.
	rareTicks
	// relaxedEntries lets a group of one member apply some entries before they are durable; see
	// GroupConfig.Relaxed.
	relaxedEntries
	// earlyEntries applies committed entries that only other disks have yet; see earlyApply.
	earlyEntries
	// oneWorker has the apply worker take all steps of a small entry that waits for no other
	// replica and for no sync; see one_worker.go.
	oneWorker
)

// takes reports whether the host uses a shortcut.
func (h *Host) takes(shortcut) bool { return !h.o.Plain }
