package jetstream

import (
	"weir/internal/base"
	"weir/internal/jetstream/replica"
)

// situation has all facts that decide about a replica which the meta state assigns to this node.
type situation struct {
	// condition is that of the group's open replica.
	condition replica.Condition
	// replaced means that the assignment names another replica than the open one. seeds means that,
	// in addition, a survey has chosen the open replica's data for the assigned replica.
	replaced, seeds bool
	// foreign means that the open replica belongs to another stream, because a meta group that was
	// set back has given the group's id out again. memory then describes the open replica.
	foreign bool
	// openError is why the assigned replica could not be opened just now, or nil.
	openError error
	// unsupported means that the stream needs a newer version of the server.
	unsupported bool
	memory      bool
	// erased means that the assigned replica was in memory, and that a restart has erased it.
	erased bool
	// replaceable means that other replicas can fill a fresh replica in its place.
	replaceable bool
	// soleDamagedLog means that the stream's only replica has failed, and that its log is damaged.
	soleDamagedLog bool
	// surveyed means that a survey is under way. asked means that it waits for this replica.
	surveyed, asked bool
}

// action is what a node does about an assigned replica.
type action string

const (
	wait    action = "wait"    // leave the replica as it is until something changes
	keep    action = "keep"    // give the open replica its current assignment
	open    action = "open"    // open the replica from its log and its store
	reopen  action = "reopen"  // close the open replica, keep its data, and open it again
	shelve  action = "shelve"  // close the open replica, and keep its data
	inherit action = "inherit" // open the assigned replica with the data of the open one
	// These three close an open replica that is in the way, after which the node decides again.
	// setAside keeps its data, discard deletes it, and remove leaves that to Node.remove.
	setAside action = "set aside"
	discard  action = "discard"
	remove   action = "remove"
	// reportLost asks the meta group for a fresh replica. The data stays until that is assigned.
	reportLost action = "report lost"
	// answerSurvey stops the replica, and reports where its log ends. openAndAnswer opens it first,
	// to prove that the group could continue with it.
	answerSurvey  action = "answer survey"
	openAndAnswer action = "open and answer"
)

// nextAction decides about an assigned replica. It deletes an open replica only if the meta state
// has put another one in its place.
func nextAction(now situation) action {
	switch {
	case now.foreign && now.memory:
		return discard
	case now.foreign:
		return setAside
	case now.unsupported:
		return shelve
	case base.IsCorrupt(now.openError) && (now.replaceable || now.memory):
		return reportLost
	case now.openError != nil:
		return wait
	case now.erased, !now.replaced && now.replaceable && needsReplacement(now.condition):
		return reportLost
	case now.asked && now.replaced:
		return remove
	case now.asked && !now.memory && now.condition == replica.NotOpen:
		return openAndAnswer
	case now.asked:
		return answerSurvey
	case now.surveyed:
		return wait
	case now.condition == replica.NotOpen:
		return open
	case now.seeds:
		return inherit
	case now.replaced:
		return remove
	case now.condition == replica.Surveyed: // the survey was dropped
		return reopen
	case now.condition == replica.DamagedStore, now.soleDamagedLog:
		// The group has no majority without this replica, perhaps because others are damaged, too.
		// So the replica continues with the data that is still readable.
		return reopen
	}
	return keep
}

// needsReplacement reports whether a replica in a condition is better replaced than repaired.
func needsReplacement(c replica.Condition) bool {
	return c == replica.DamagedStore || c == replica.ForgotMembers || c == replica.Corrupt
}
