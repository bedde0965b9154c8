package replica

import (
	"context"
	"sync"

	"weir/internal/base"
)

// runnerWait holds the answers to deletes and purges, until the replicas that run consumers have
// applied these commands. One question to each replica serves all answers that have gathered, and
// no worker of the API waits. An answer stays for two rounds of CallTimeout at most.
type runnerWait struct {
	mu       sync.Mutex
	answers  []func()
	isAsking bool
}

// AfterRunners calls answer when all runners know of the entries that this replica has applied, or
// after CallTimeout. answer must not block.
func (s *Stream) AfterRunners(answer func()) {
	if len(s.othersWithRunners()) == 0 {
		answer()
		return
	}
	answer = sync.OnceFunc(answer)
	late := s.env.Clock.AfterFunc(s.patience(CallTimeout), answer)
	w := &s.runners.wait
	w.mu.Lock()
	defer w.mu.Unlock()
	w.answers = append(w.answers, func() {
		late.Stop()
		answer()
	})
	if !w.isAsking {
		w.isAsking = true
		s.env.Spawn(func() {
			for answers := w.take(); len(answers) > 0; answers = w.take() {
				s.awaitOtherRunners()
				for _, answer := range answers {
					answer()
				}
			}
		})
	}
}

// take returns the answers that have gathered. If there are none, the asking ends.
func (w *runnerWait) take() (answers []func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	answers, w.answers, w.isAsking = w.answers, nil, len(w.answers) > 0
	return answers
}

func (s *Stream) awaitOtherRunners() {
	ctx, cancel := context.WithTimeout(s.env.Context, s.patience(CallTimeout))
	defer cancel()
	index := s.store.Applied()
	base.AwaitEach(ctx, s.othersWithRunners(), func(at base.ReplicaID, done func()) {
		s.env.Spawn(func() {
			defer done()
			s.awaitApplied(ctx, at, index)
		})
	})
}

// othersWithRunners returns the other replicas that run consumers.
func (s *Stream) othersWithRunners() (list []base.ReplicaID) {
	for _, r := range s.Voters() {
		if r.ID != s.replica && s.runners.load.Of(r.ID) > 0 {
			list = append(list, r.ID)
		}
	}
	return list
}
