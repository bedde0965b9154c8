package runner

import (
	"slices"
	"time"
)

// # Workers that fall silent
//
// The end of an ack wait frees a worker's room. In a busy pool, a worker that hangs or has lost its
// network is then the only one with room, and would get the same jobs until they are given up. So
// its pulls are ended, and a client that lives pulls again. That does not prove that its jobs get
// done, so until it answers one, retries go to other workers that have room. For a while they also
// wait for other workers that are full.

const (
	// silentWaits is for how many ack waits retries wait for other workers.
	silentWaits = 2
	// betweenPulls is how long after an answer a worker without a job is expected to pull again.
	betweenPulls = time.Second
)

// noteSilence is called when the ack wait of a message has ended, before its delivery fails.
func (r *Runner) noteSilence(p pendingMsg) {
	x := p.worker()
	if x == nil || x.silentIn == r.turn || r.acksAll() || !r.judgesWorkers() {
		return
	}
	x.silentIn = r.turn
	r.workers.silent.Set(x.key, r.elapsed+silentWaits*r.ackWait(uint64(p.deliveries)), r.now)
	hasOthers, hasLimit := r.hasAnsweringWorker(), r.isJobQueue && r.cfg.MaxDeliver > 0
	r.pulls.queue.keep(func(w *request) bool {
		// The only worker keeps a pull that it has made since: that may wait for this very message.
		wasServedBefore := w.served && r.toWall(w.came) <= p.sent
		ends := w.workerKey() == x.key && (hasOthers || (hasLimit && wasServedBefore))
		if ends {
			r.pulls.endStatus(w, 408, "Request Timeout")
		}
		return !ends
	})
}

func (r *Runner) isSilent(key workerKey) bool {
	_, ok := r.workers.silent.Get(key, r.now)
	return ok
}

// hasAnsweringWorker reports whether a worker that is not silent pulls, or will when it has room.
func (r *Runner) hasAnsweringWorker() bool {
	for key, x := range r.workers.byKey {
		if (x.messages > 0 || x.reached > 0 && r.elapsed-x.answeredAt < betweenPulls) && !r.isSilent(key) {
			return true
		}
	}
	return slices.ContainsFunc(r.pulls.queue.list, func(w *request) bool {
		return !r.isSilent(w.workerKey()) && r.pulls.clientConnected(w)
	})
}

// getsNoRetries reports whether retries are left to other workers than that of a pull. No other
// worker could take those of a pinned client.
func (r *Runner) getsNoRetries(w *request) bool {
	switch until, isSilent := r.workers.silent.Get(w.workerKey(), r.now); {
	case !isSilent || r.pin.isOn():
		return false
	case r.elapsed < until:
		return r.hasAnsweringWorker()
	}
	return slices.ContainsFunc(r.pulls.queue.list, func(w *request) bool {
		return r.workerRoom(w) > 0 && !r.isSilent(w.workerKey()) && r.pulls.clientConnected(w) && r.eligible(w, r.now)
	})
}
