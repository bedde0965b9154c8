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
	Skipped               // the consumer has passed it under an earlier filter, or by a reset
	GivenUp               // it has reached max_deliver without a dead letter
)

// FateOf returns the fate of a stored message of a work queue, and the application's consumer whose
// filter matches it, or nil. It does not read the store, so it may be called beside Apply's
// commits.
func (m *Machine) FateOf(literal string, seq uint64) (Fate, *consumer.Consumer) {
	worker := m.workerOf(literal)
	isPending := func(c *consumer.Consumer) bool {
		_, is := c.PendingOf(seq)
		return is
	}
	mayNeed := func(c *consumer.Consumer) bool {
		return c.Needs(seq) || c.MayWait(seq) && (c.Options.HasKeyInHeader() || c.Waits(seq, c.Options.KeyOf(literal, nil)))
	}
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

// workerOf returns the application's consumer that reads a subject of a work queue, or nil. There
// is at most one.
func (m *Machine) workerOf(literal string) *consumer.Consumer {
	for _, c := range m.Matching(literal).Plain {
		if counts(c.Config) {
			return c
		}
	}
	return nil
}
