package runner

import (
	"time"

	"weir/internal/state/consumer"
)

// This file has the rarer events of TestJobsModel.

// remove takes a message out of the stream, by a limit or by a request.
func (m *jobsModel) remove(seq uint64, byLimit bool) {
	w := m.w
	w.set(func() {
		if byLimit && has(&w.store, seq) && w.state.KeepsCopy(seq) {
			w.state.Leave(seq, consumer.Dead{Time: 1, Reason: "evicted"}, nil, m.keys)
			w.run.GivenUp(seq)
		}
		w.store.remove(seq)
		if j := m.jobs[seq]; j != nil {
			j.deleted = true
		}
		if w.state.Removed(seq) {
			w.run.Gone(seq)
		}
	})
	w.settle()
}

// evict lets a limit remove the messages up to one of the first that are not finished.
func (m *jobsModel) evict() {
	st := m.w.store.State()
	floor := m.w.state.AckFloor.Stream
	for seq, end := st.FirstSeq, min(floor+uint64(m.rng.IntN(5)), st.LastSeq); seq <= end; seq++ {
		if m.w.released[seq] {
			m.w.store.remove(seq)
		} else {
			m.remove(seq, true)
		}
	}
	m.w.run.Stored()
}

// hold lets a worker acknowledge its message in time by a publish.
func (m *jobsModel) hold() {
	for _, seq := range m.withWorkers() {
		if j := m.jobs[seq]; j.crashes == m.crashes && time.Now().Before(j.failsAt) {
			j.with, j.failsAt = nil, time.Now()
			m.w.run.Hold(j.ack, holder, func(error) {})
			return
		}
	}
}

// finishPublishes begins to store the dead letters, and ends the publishes that had begun before.
// One in so many is stored.
func (m *jobsModel) finishPublishes(oneIn int) {
	w := m.w
	for _, seq := range w.state.Held() {
		if by, ok := w.state.HolderOf(seq); ok {
			w.outcome(seq, by, m.rng.IntN(oneIn) == 0)
		}
	}
	w.set(func() {
		for _, seq := range w.state.Dead() {
			w.state.Take(seq, other)
		}
	})
}

func (m *jobsModel) retryNow() {
	for _, j := range m.jobs {
		j.retriedNow = true
	}
	m.w.run.RetryNow(0, func(int, error) {})
}

// loseLink loses the link to the server of a worker, whose connection stays.
func (m *jobsModel) loseLink() {
	for _, tell := range m.worker().watches {
		tell(News{Lost: true})
	}
}

// move replaces the runner as planned.
func (m *jobsModel) move() {
	m.w.run.Drain(DrainTime, func() {})
	m.w.settle()
	m.w.resume()
	m.moves++
	for _, j := range m.jobs {
		if !m.w.state.Options.WatchesClients { // the ack wait then counts from the recorded time
			j.failsAt = j.failsAt.Add(-lateDelivery)
		}
	}
	m.w.replaceRunner()
}

// commitLate commits the workers' answers only after all ack waits and the runner's idle time.
func (m *jobsModel) commitLate() {
	m.w.set(func() { m.w.stalled = true })
	m.answer("+ACK", "+ACK", "-NAK")
	m.w.settle()
	m.evict()
	m.w.settle()
	m.finishPublishes(2)
	m.w.after(idleShrink + time.Second)
	m.w.resume()
}
