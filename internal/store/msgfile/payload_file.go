package msgfile

import (
	"cmp"
	"slices"
)

// payloadFile is a file with the data of large Raft entries. It is written once and used twice: the
// Raft log refers to the entries, and segments of the message store refer to the messages in them.
// Only a checkpoint of the store deletes the file, when neither needs it any more:
//
//	 Put             Spare             Sealed              Remove
//	─────→ fileUsed ──────→ fileFree ───────→ fileSealed ───────→ deleted
//	           ↑                                 │
//	           └─────────────────────────────────┘
//	                           Put
//
// In detail:
//
//  1. The log puts entries into the newest file. It syncs the file before or together with its
//     references to them, and only then does an entry count as stored.
//  2. The store applies the entries, and its segments refer to their messages (Replica.Take).
//  3. A checkpoint records which files no segment refers to (Replica.Unused), and syncs the store.
//     Before that sync, a crash could bring back segments that refer to those files.
//  4. Such a file is free once the store has durably applied all its entries, which it would
//     otherwise read again after a crash, and the log is compacted past them. The compaction must
//     be written to the log's files, because a snapshot may replace entries whose references the
//     log has yet to write.
//  5. The log begins a new epoch (raftlog.Log.SealEpoch). After a crash, the log treats an entry of
//     its last epoch with a missing payload as a torn write, and drops it and everything after it.
//     For earlier epochs it knows that all payloads had reached the disk.
//  6. The file is deleted, or renamed and overwritten. A crash may undo the rename but not the
//     writes. That is harmless, because nothing refers to the old name. References have checksums,
//     so leftovers of the former content are never mistaken for an entry.
//
// The files of a removed replica are deleted in any state, but also only after a new epoch has
// begun (Replica.Remove). The same holds for erased messages, which are overwritten in place. No
// file becomes free while a snapshot may read it (Replica.Pin).
type payloadFile struct {
	id    uint64
	state fileState
	// last is the highest index of the entries that this process has put into the file.
	last uint64
	// found means that the file is older than this process.
	found bool
	// isRetired means that the file may have a copy of an erased message; see retire.go.
	isRetired bool
	// size is the length of the file in bytes; see Replica.Bytes.
	size int64
}

// fileState is the stage of a payloadFile's life.
type fileState byte

const (
	fileUsed   fileState = iota // in use for new entries, or by the log or segments
	fileFree                    // unused, but the log's last epoch may refer to it
	fileSealed                  // may be deleted or overwritten
)

func inOrder(a, b *payloadFile) int { return cmp.Compare(a.id, b.id) }

// findFile returns the index at which a file is, or would be, in a sorted list, and whether it is
// there.
func findFile(list []*payloadFile, id uint64) (int, bool) {
	return slices.BinarySearchFunc(list, id, func(f *payloadFile, id uint64) int { return cmp.Compare(f.id, id) })
}
