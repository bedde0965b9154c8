package jobs

import (
	"encoding/json"
	"strconv"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// attempt is a delivery of a job, with all that its worker and its handler note about it.
type attempt struct {
	*nats.Msg
	tenant, kind, key string // as text
	ref               ref
	seq               uint64
	number            int       // 0 if an import from another account hides it
	stored            time.Time // zero in that case
	tracked           bool

	options       KindOptions // with the job's own attempts in place of the kind's
	ceiling       int         // the consumer's attempts; below 1 without a limit
	stopping      <-chan struct{}
	worker        *worker     // nil in Try
	triedChildren []ChildInfo // only in Try

	// The handler's goroutine has these.
	began    time.Time
	result   *result
	output   any
	followUp *FollowUp

	// The worker's lock guards these.
	ctx       jobContext // is set when the job begins
	confirmed time.Time  // when the server last showed that it has the job
	hasBegun  bool
	answering bool
	hints     int  // signs of a cancel that the server has not confirmed or denied yet
	nakked    bool // "in progress" would replace the delay of the retry with the ack wait

	mu            sync.Mutex
	progress      json.RawMessage
	progressIsNew bool
	progressSent  time.Time
}

type result struct {
	subject string
	value   any
}

func (q *Queue) newAttempt(m *nats.Msg) *attempt {
	a := &attempt{Msg: m}
	meta, err := m.Metadata()
	if err == nil {
		a.seq, a.number, a.stored = meta.Sequence.Stream, int(meta.NumDelivered), meta.Timestamp
	}
	a.ref = q.refOf(m.Subject, m.Header, a.seq)
	a.tenant, a.kind, a.key = q.namesOf(m.Subject, a.ref)
	a.tracked = m.Header.Get(headerTrack) != "" && a.ref.mayBeTracked()
	return a
}

// namesOf returns the tokens of a job's subject, as text.
func (q *Queue) namesOf(subject string, r ref) (tenant, kind, key string) {
	tenant, kind, key = split(subject, q.config.Subject)
	if !r.shared {
		key = r.key
	}
	return textOf(tenant), textOf(kind), textOf(key)
}

func (a *attempt) addedAt() time.Time {
	text := a.Header.Get(headerAdded)
	if text == "" {
		return a.stored
	}
	added, _ := time.Parse(time.RFC3339, text) // zero if another program has written nonsense
	return added
}

// endsByRequest reports whether an ack is not enough for the job, once its handler has succeeded.
func (a *attempt) endsByRequest() bool { return a.tracked || a.followUp != nil }

// setLimits takes the limits of the job's kind, unless the job has its own.
func (a *attempt) setLimits(options KindOptions, ceiling int) {
	a.options, a.ceiling = options, ceiling
	text := a.Header.Get(headerAttempts)
	if text == "" {
		return
	}
	own, _ := strconv.Atoi(text) // 0 if another program has written nonsense
	if own > 0 {
		a.options.Attempts = own
	}
}

// reaches reports whether this attempt is the last that a limit allows, or beyond it.
func (a *attempt) reaches(limit int) bool { return limit > 0 && a.number >= limit }

func (a *attempt) lastProgress() json.RawMessage {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.progress
}

func (a *attempt) isLast() bool { return a.reaches(a.options.Attempts) || a.reaches(a.ceiling) }
