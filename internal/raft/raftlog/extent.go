package raftlog

import "weir/internal/base"

// A place in the log combines the number of a file with an offset in its low offsetBits bits. The
// place up to which the log is durable never goes back, unless the disk loses data that it has
// synced.
const offsetBits = 32

func (w *writer) place() uint64 { return w.seg.number<<offsetBits | uint64(w.off) }

// Opened returns the place where the log ended when it was opened.
func (l *Log) Opened() uint64 { return l.opened }

// Synced returns the place up to which the log is durable.
func (l *Log) Synced() uint64 { return l.synced.Load() }

// Syncs returns a channel that is signalled when Synced has changed. It supports only one receiver.
func (l *Log) Syncs() <-chan struct{} { return l.syncs }

// Distance returns roughly how many bytes lie between a place and a later place. It counts too
// many for a log with shrunk files, because their length at that time is unknown.
func (l *Log) Distance(from, to uint64) uint64 {
	const offset = 1<<offsetBits - 1
	files, bytes := maker{size: l.opts.longest}, to&offset
	for number := from >> offsetBits; number < to>>offsetBits; number++ {
		size := uint64(files.sizeOf(number))
		if number == from>>offsetBits && from&offset > size { // the file is longer than usual
			size = max(from&offset, uint64(l.opts.longest))
		}
		bytes += size
	}
	return bytes - from&offset
}

// HighestReplica returns the highest ID of a replica that the log has, or knows as removed.
func (l *Log) HighestReplica() base.ReplicaID { return base.ReplicaID(l.highest.Load()) }

func (l *Log) noteReplica(id base.ReplicaID) { l.highest.Store(max(l.highest.Load(), uint64(id))) }
