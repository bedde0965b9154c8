// Package ingest takes the messages that are published to a stream and proposes them to its group.
//
// # From a publish to its ack
//
// The replica that leads a stream subscribes to the stream's subjects (Ingest.Start). The router
// calls Ingest.take with each message, which joins the command that is being filled. If no other
// command is in flight, the publisher's goroutine proposes this one (Flush). Otherwise a worker
// does so later (ProposeSoon); see also sharing.go. When the command is applied, Answer sends the
// acks.
//
// A command carries the id of the replica that proposed it, and the request number of its first
// message. The replica that finds its own id in an applied command sends the acks. So the log holds
// no reply subjects, and a leader that has lost its term still answers for its committed commands.
// Request numbers start at a random value when a replica is opened, and only grow, so that a
// replica never mistakes a command from before a restart for a new one. A clock could not provide
// the start, because it may have been set back.
//
// # Batches
//
// The leader stages an atomic batch in memory, and proposes it as one entry of the log (atomic.go).
// So no reader sees half of a batch, and nothing has to be cleaned up. Sizes and the order within
// the batch are checked during staging. Conditions on the stream's messages are checked when the
// entry is applied, for the whole batch at once. The price is a limit of 16 MiB for a batch.
//
// The position of a fast batch is replicated, but its flow control is not (fast_batch.go). Each
// message of the batch has its batch sequence in the log. So the messages after a refused or
// missing one can be refused as well, and a new leader continues with the next message. Each leader
// decides for itself how often it acknowledges.
//
// # Messages that acknowledge deliveries
//
// Such a message, a result, waits until its deliveries are held (results.go). Later messages of the
// same connection wait behind it, in a line (lines.go). The DESIGN.md of package ackpublish has the
// protocol.
//
// # Changes of leader
//
// A leader that loses its term keeps taking messages for a moment, and forwards them to the next
// leader (relay.go). When it applies the first entry of the next term, it knows which of its
// commands are in no log, and forwards these first. Package leaderchange keeps the order; see its
// DESIGN.md.
//
// # Time zones
//
// Servers know different time zones, so the replicated state uses none. The leader checks that a
// zone exists when it takes the message (schedule_zone.go).
package ingest
