package groupstate

import (
	"slices"

	"weir/internal/state/consumer"
)

// Fate says whether a consumer will deliver a message of a work queue, or why none will.
type Fate byte

// These are the fates.
const (
	Awaited   Fate = iota // a consumer has yet to deliver or to finish the message
	Unmatched             // no application's consumer has its subject in its filter
	Skipped               // the consumer has passed it by a reset, or below SafeChangeLevel
	GivenUp               // it has reached max_deliver without a dead letter
)

// MayBeAbandoned reports whether a stored message of a work queue can have another fate than
// Awaited before a consumer changes or gives it up. worker is as for FateOf.
func (m *Machine) MayBeAbandoned(literal string, seq uint64) (may bool, worker *consumer.Consumer) {
	if worker = m.ownerOf(literal); worker != nil {
		return !awaits(worker, literal, seq), worker
	}
	willBeCopied := slices.ContainsFunc(m.Matching(literal).Plain, func(c *consumer.Consumer) bool { return c.Needs(seq) })
	return !willBeCopied || m.keepsForWorker(literal), nil
}

// awaits is Machine.needs without the store. It is false for a message that waits for the turn of
// a key in its header.
func awaits(c *consumer.Consumer, literal string, seq uint64) bool {
	waits := c.MayWait(seq) && !c.Options.HasKeyInHeader() && c.Waits(seq, c.Options.KeyOf(literal, nil))
	return waits || c.Needs(seq)
}

// FateOf returns the fate of a stored message of a work queue, and the application's consumer whose
// filter matches it, or nil. It does not read the store, so it may be called beside Apply's
// commits. The caller must rule out that the message waits for the turn of a key in its header.
func (m *Machine) FateOf(literal string, seq uint64) (Fate, *consumer.Consumer) {
	worker := m.ownerOf(literal)
	isPending := func(c *consumer.Consumer) bool {
		_, is := c.PendingOf(seq)
		return is
	}
	mayNeed := func(c *consumer.Consumer) bool { return awaits(c, literal, seq) }
	switch {
	case worker != nil && worker.Abandoned(seq):
		return GivenUp, worker
	case slices.ContainsFunc(m.Matching(literal).Plain, mayNeed), slices.ContainsFunc(m.refiltered, isPending):
		return Awaited, worker
	case worker == nil:
		return Unmatched, nil
	case m.release != nil: // the message may be finished, and about to be removed
		return Awaited, worker
	}
	return Skipped, worker
}

// ownerOf returns the user's consumer that reads a subject of a work queue, or nil. There is at
// most one; see consumer.IsUsers.
func (m *Machine) ownerOf(literal string) *consumer.Consumer {
	for _, c := range m.Matching(literal).Plain {
		if consumer.IsUsers(c.Config) {
			return c
		}
	}
	return nil
}
