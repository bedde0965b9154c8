package runner

import (
	"fmt"
	"maps"
	"slices"
	"time"
)

// This file has the second part of TestJobsModel: workers that run their jobs in parallel, drain,
// fall silent, crash on one job, and fail slowly on others.

const poolTick = 200 * time.Millisecond

type jobKind byte

const (
	goodJob jobKind = iota
	failingJob
	crashingJob
)

type poolJob struct {
	kind      jobKind
	isExcused bool // it may be given up after its present delivery, although it is good
}

type poolWorker struct {
	pulled, drains, isSilent bool
	isFrozen                 bool      // a silent worker does not even pull
	knownAt                  time.Time // when the runner must have noticed its silence; zero: not yet
}

// runPool checks that every job begins, and that no good one is given up while a healthy worker
// has room.
func (m *jobsModel) runPool() {
	w := m.w
	w.events()
	clear(m.jobs)
	m.publish(50, 4)
	w.settle()
	for i, seq := range slices.Sorted(maps.Keys(m.jobs))[:12] {
		m.jobs[seq].kind = []jobKind{crashingJob, failingJob}[min(i, 1)]
	}
	stalledUntil := 0
	for tick := 0; m.hasGoodJobs(); tick++ {
		if tick == 3000 {
			w.t.Fatal("good jobs do not begin, or do not end")
		}
		switch event := m.rng.IntN(30); {
		case tick > 60:
		case event < 2:
			m.disturb(m.worker(), event == 0)
		case event == 2:
			m.forgiveSilence() // the ack wait of an evicted job never ends
			m.evict()
		case event == 3:
			stalledUntil = tick + m.rng.IntN(20)
			w.set(func() { w.stalled = true })
		case event == 4:
			m.forgiveSilence()
			m.move()
		}
		w.settle()
		if tick == stalledUntil {
			m.forgiveSilence() // the gated deliveries were decided long ago
			w.resume()
		}
		m.workOn(tick)
		w.after(poolTick)
		m.finishPublishes(1)
		m.check()
		for _, e := range w.events() {
			if j := m.jobs[e.Stream]; e.Kind == EventMaxDeliveries && j.kind == goodJob && !j.isExcused && !j.deleted {
				w.t.Fatalf("the good job %d is given up after %d deliveries", e.Stream, j.sends)
			}
		}
	}
	for _, c := range m.conns {
		if !c.ended {
			m.disconnect(c)
			w.settle()
		}
	}
}

func (m *jobsModel) hasGoodJobs() bool {
	for seq, j := range m.jobs {
		_, isPending := m.w.state.PendingOf(seq)
		if !j.deleted && (j.sends == 0 || j.kind == goodJob && isPending) {
			return true
		}
	}
	return false
}

// disturb lets a worker drain or fall silent. At most one is silent.
func (m *jobsModel) disturb(c *fakeConnection, drains bool) {
	switch {
	case c.drains || c.isSilent:
	case drains:
		m.w.set(func() { c.drains, m.w.deaf[fmt.Sprint("in.", c.id)] = true, true })
	case !slices.ContainsFunc(m.conns, func(c *fakeConnection) bool { return c.isSilent }):
		c.isSilent, c.isFrozen = true, m.rng.IntN(2) == 0
		for _, j := range m.jobs {
			j.isExcused = j.isExcused || j.with == c
		}
		m.w.run.Pull(PullRequest{Reply: fmt.Sprint("in.", c.id), Body: []byte("500"), Client: c.Client(), Connection: c})
	}
}

func (m *jobsModel) forgiveSilence() {
	for _, c := range m.conns {
		c.knownAt = time.Time{}
	}
}

// excuses reports whether the runner has had no better choice than the silent worker that gets a
// message: it could not know of the silence yet, or no healthy worker was idle.
func (m *jobsModel) excuses(c *fakeConnection) bool {
	if !c.isSilent {
		return false
	}
	if c.knownAt.IsZero() {
		c.knownAt = time.Now().Add(modelAckWait)
	}
	return time.Now().Before(c.knownAt) || !slices.ContainsFunc(m.conns, func(c *fakeConnection) bool {
		return c.pulled && !c.ended && !c.drains && !c.isSilent && m.isIdle(c)
	})
}

func (m *jobsModel) isIdle(c *fakeConnection) bool {
	return !slices.ContainsFunc(m.withWorkers(), func(seq uint64) bool { return m.jobs[seq].with == c })
}

// isCured reports whether a bad job succeeds by now. It must where it would block others for ever
// by design: those of its key or of lower priorities, or all by a limit or by its crashes.
func (m *jobsModel) isCured(j *modelJob) bool {
	o, cfg := m.w.state.Options, &m.w.cfg
	blocks := j.kind == crashingJob || o.InOrder() || len(o.Priorities) > 0 || cfg.MaxAckPending == 4 && !o.Retries()
	return blocks && cfg.MaxDeliver == 0 && j.sends > 2
}

// workOn lets the workers answer the jobs whose time is over, and pull.
func (m *jobsModel) workOn(tick int) {
	for _, seq := range m.withWorkers() {
		j := m.jobs[seq]
		a, took := j.ack, time.Since(time.Unix(0, j.ack.Time))
		isBad := j.kind != goodJob && !m.isCured(j)
		switch {
		case j.with.isSilent || j.with.ended:
			continue
		case isBad && j.kind == crashingJob:
			m.disconnect(j.with)
		case isBad && took < 4*poolTick || took < 2*poolTick:
			continue
		default:
			if isBad {
				a.Payload = nakWord
			}
			j.with, j.failsAt = nil, earlier(j.failsAt, time.Now())
			m.w.run.Ack(a)
		}
		m.w.settle()
	}
	for _, c := range m.conns {
		switch {
		case c.ended || c.isFrozen:
			continue
		case c.drains && m.isIdle(c):
			m.disconnect(c)
		case !c.drains && (tick%4 == 0 || !c.pulled):
			c.pulled = true
			m.pull(c, 100)
		default:
			continue
		}
		m.w.settle()
	}
}
