package groupstate

import (
	"cmp"
	"hash"

	"weir/internal/protocol/apierr"
	"weir/internal/state/consumer"
	"weir/internal/state/stream"
)

// The commands AddJobs and ChangeJob let the log decide about the jobs of a queue. They know
// nothing of refs, tenants or records: package jetstream/jobs builds them, and its DESIGN.md says
// why each call has one outcome. Both need SafeChangeLevel.

// jobState is what these commands keep beside the messages.
type jobState struct {
	requests *stream.Requests
	outbox   outbox
	sequels  map[consumer.Holder][]byte // that this stream owes
}

func (m *Machine) loadJobs() (err error) {
	m.jobs.requests, err = stream.LoadRequests(m.store)
	if err != nil {
		return err
	}
	return cmp.Or(m.loadOutbox(), m.loadSequels())
}

func (m *Machine) hashJobs(h hash.Hash) {
	m.jobs.requests.Hash(h)
	m.jobs.outbox.hash(h)
}

// isSettled answers a command that must have no effect, because the log lacks the level for it or
// its request was decided before.
func (a *applier) isSettled(request string) bool {
	if a.level < SafeChangeLevel {
		a.reply(Reply{Err: apierr.JSClusterNotAvailErr}) // the leader is about to raise the level
		return true
	}
	outcome, known := a.jobs.requests.Outcome(request)
	if known {
		a.reply(Reply{Outcome: append([]byte{}, outcome...)})
	}
	return known
}

// conclude remembers and answers the outcome of a request. An empty id is not remembered.
func (a *applier) conclude(now int64, request string, outcome []byte) error {
	if request != "" {
		a.jobs.requests.Remember(now, request, outcome)
	}
	if !a.mine {
		return nil
	}
	return a.reply(Reply{Outcome: append([]byte{}, outcome...)})
}

// holder returns the sequence of the first of the subjects' last messages that is not a finished
// job, or 0. An empty subject has none, and the job except counts as finished.
func (m *Machine) holder(except uint64, subjects ...string) uint64 {
	for _, literal := range subjects {
		if literal == "" {
			continue
		}
		if seq, ok := m.store.LastFor(literal); ok && seq != except && !m.isDone(seq) {
			return seq
		}
	}
	return 0
}
