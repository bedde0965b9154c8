package groupstate

import (
	"encoding/binary"
	"slices"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
)

// A worker's position passes the jobs that its filter does not match. From SafeChangeLevel on, a
// worker of a work queue goes back to them when its filter gets wider, so they are undelivered jobs
// like any other.
//
// On its second way through the stream it meets jobs that it must not deliver again. The queue has
// deleted most of those that are finished. Machine.Taken lists the rest, and the runner leaves them
// out.

// goesBack reports whether a consumer returns to the jobs that it has passed.
func (m *Machine) goesBack(c *consumer.Consumer) bool {
	return m.level >= SafeChangeLevel && m.guardsJobs() && Acknowledges(c)
}

// Widens reports whether an update to cfg may give a consumer jobs that it has passed. Such an
// update begins a new epoch, so that no delta under the old filter passes more.
func (m *Machine) Widens(c *consumer.Consumer, cfg *api.ConsumerConfig) bool {
	if !m.goesBack(c) || c.Filter.All() {
		return false
	}
	isNew := func(pattern string) bool {
		return !slices.ContainsFunc(c.Filter.Subjects(), func(old string) bool { return subject.Subset(pattern, old) })
	}
	return len(cfg.Filters()) == 0 || slices.ContainsFunc(cfg.Filters(), isNew)
}

// widen lets a worker go back to the first job that it has passed under the filter before.
func (a *applier) widen(c *consumer.Consumer, before subject.Filter) {
	for _, other := range a.refiltered {
		if other != c && Acknowledges(other) {
			c.TakeAbandoned(other, func(seq uint64) bool { return a.matches(c, seq) })
			a.touch(other)
		}
	}
	for info, ok := a.store.NextInfo(1); ok && info.Seq <= c.Position(); info, ok = a.store.NextInfo(info.Seq + 1) {
		isAdded := c.Filter.Match(info.Subject) && !before.Match(info.Subject)
		if isAdded && !a.isDone(info.Seq) && !a.stream.IsPlanned(info.Seq) {
			c.GoBack(info.Seq, a.store.State().LastSeq)
			return
		}
	}
}

func (m *Machine) matches(c *consumer.Consumer, seq uint64) bool {
	info, ok := m.store.Info(seq)
	return ok && c.Filter.Match(info.Subject)
}

// handOverPending is called before a worker is deleted or reset. Its pending jobs whose subjects
// have moved to another worker become that one's.
func (a *applier) handOverPending(c *consumer.Consumer) {
	if !a.goesBack(c) || c.Refiltered == 0 {
		return
	}
	var heirs []*consumer.Consumer
	c.AscendPending(0, func(p consumer.Pending) bool {
		info, ok := a.store.Info(p.Seq)
		if !ok {
			return true
		}
		heir := a.ownerOf(info.Subject)
		hasLeftItOut := heir != nil && heir != c && a.goesBack(heir) && p.Seq <= heir.Refiltered
		if hasLeftItOut && !slices.Contains(heirs, heir) {
			heirs = append(heirs, heir)
			heir.GoBack(p.Seq, a.store.State().LastSeq)
			heir.SetRunner(heir.Runner)
			a.touch(heir)
			a.changed(RunnerChanged, heir)
			heir.SaveConfig(a.store)
		}
		return true
	})
}

// leavesOutDone reports whether a consumer leaves out a job because it is finished.
func (m *Machine) leavesOutDone(c *consumer.Consumer, seq uint64) bool {
	return seq <= c.Refiltered && m.goesBack(c) && m.isDone(seq)
}

// Taken returns the stored jobs that a worker that has gone back must not take for undelivered, in
// ascending order. They are pending, given up, or finished and waiting for a copy. A job may also
// be pending at the worker that had its subject before. scan reads the keys of the store.
func (m *Machine) Taken(c *consumer.Consumer, scan func(prefix []byte, visit func(key, value []byte) bool) error) ([]uint64, error) {
	// The level is no condition here, because a restore may bring a worker that has gone back.
	isQueue := m.stream.Config().Retention == api.WorkQueueRetention
	if !isQueue || !Acknowledges(c) || c.Refiltered <= c.AckFloor.Stream {
		return nil, nil
	}
	seqs := c.AllAbandoned()
	for _, x := range m.refiltered {
		if x == c || (m.goesBack(c) && Acknowledges(x)) {
			x.AscendPending(0, func(p consumer.Pending) bool {
				seqs = append(seqs, p.Seq)
				return true
			})
		}
	}
	var err error
	if m.goesBack(c) && m.copies.lastMarked > c.AckFloor.Stream {
		err = scan([]byte{keyDone}, func(key, _ []byte) bool {
			seqs = append(seqs, binary.BigEndian.Uint64(key[1:]))
			return true
		})
	}
	seqs = slices.DeleteFunc(seqs, func(seq uint64) bool { return seq <= c.AckFloor.Stream || seq > c.Refiltered })
	slices.Sort(seqs)
	return seqs, err
}
