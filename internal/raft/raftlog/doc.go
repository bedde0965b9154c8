// Package raftlog keeps the Raft logs and hard states of all groups of a node in one write-ahead
// log.
//
// # Writing
//
// Append hands a batch of one group to the writer goroutine. The writer does a group commit: it
// takes all waiting batches, encodes one record per batch, writes once, syncs once, and completes
// the batches in order. A failed write or sync is fatal to the log, because the content of the disk
// is unknown afterwards. A relaxed batch is completed as soon as it is written. It is synced with
// the next batch that needs a sync, or a moment later.
//
// The data of large entries goes to Payloads on another goroutine: see detour.
//
// # Files
//
// The log is a sequence of numbered segment files. Each is filled with zeros before use, so that a
// sync only has to write data and no metadata. A segment that no group needs is recycled under the
// next number, with a new random stamp. Every record carries its file's stamp and its own offset,
// so that leftovers from an earlier use of the file (which may be a client's payload) are never
// mistaken for a record. A file gets its final name only after its header is durable. Files that
// may have erased messages are deleted instead: see Log.Retire.
//
// # Epochs, marks and torn tails
//
// All records that one sync makes durable form an epoch, and an epoch lies in one file. A record of
// epoch e+1 is written only after the sync of epoch e has returned, so it proves that e has reached
// the disk. Damage in e is then corruption. Damage in the last epoch is a torn tail and is cut off,
// because nothing in that epoch was acknowledged except relaxed batches.
//
// The first record of each epoch is a mark with the directory of the previous epoch, which lists
// each group that was written in it and the number of the group's last record. When the writer has
// been idle for a moment, it writes the mark on its own, without a sync, so that even the last
// epoch of an idle log is usually proven. The first mark in a file holds the directory of the whole
// previous file.
//
// # Which group is damaged
//
// The records of a replica are numbered without gaps. If the header of a damaged record can be
// read, it names the group. Otherwise the directory shows which group is missing a record. If the
// directory is lost too, every group without a later record counts as damaged. Groups reports a
// damaged group, which refuses all use, and the other groups continue. Stretches returns the intact
// parts of its log. If no other replica has more, the owner can continue the log from one of them
// with Repair.
//
// # Anchors
//
// The recovery of a replica starts at an anchor: its first record ever, or a record that repeats
// its hard state, conf state, compaction point and last index. Before the oldest file is recycled,
// the replicas that are anchored in it get a new, durable anchor in the current file. Entries that
// are not compacted keep a file from being recycled, unless their owner has them rewritten
// (Group.Renew).
package raftlog
