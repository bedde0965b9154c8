package consumer

import "weir/internal/protocol/api"

// Role says what a consumer is to its stream. Retention depends on it, so RoleOf and the functions
// in this file are replicated rules: a change needs a new level of the log.
type Role byte

// These are the roles.
const (
	// Worker is an application's consumer that takes acks. Its ack means that the work is done.
	Worker Role = iota
	// Watcher is an application's consumer without acks, which only reads.
	Watcher
	// MirrorOrSource delivers to another stream. Its ack only means that the message is stored
	// there.
	MirrorOrSource
)

// RoleOf returns the role of a consumer with a configuration that has passed Check. Only mirrors
// and sources acknowledge by flow control.
func RoleOf(cfg *api.ConsumerConfig) Role {
	switch {
	case !IsUsers(cfg) || cfg.AckPolicy == api.AckFlowControl:
		return MirrorOrSource
	case cfg.AckPolicy == api.AckNone:
		return Watcher
	}
	return Worker
}

// Role returns the consumer's role.
func (c *Consumer) Role() Role { return RoleOf(c.Config) }

// PassesSchedules reports whether a consumer neither delivers nor deletes schedules, from
// groupstate.SafeQueueLevel on. o may be nil. everyWorker is groupstate.Machine.HidesSchedules.
func PassesSchedules(role Role, o *Options, everyWorker bool) bool {
	return role == Worker && (everyWorker || o.HasJobs())
}

// IsUsers reports whether a user has created a consumer, and not a mirror or source. Such a
// consumer counts towards limits. In a work queue it owns its subjects: no other user's consumer
// may share them, and its acks finish their messages. That also holds for a consumer that a user
// has created for a mirror or source, although it is no Worker.
func IsUsers(cfg *api.ConsumerConfig) bool { return !cfg.Direct && !cfg.Sourcing }

// IsWatcher reports whether a consumer takes no acks and also ends with its client, as ordered
// consumers do. No operator expects such a consumer to get every message. Unlike the role Watcher,
// this leaves out durable consumers, and includes the ephemeral ones of mirrors and sources.
func IsWatcher(c *api.ConsumerConfig) bool { return c.Durable == "" && c.AckPolicy == api.AckNone }
