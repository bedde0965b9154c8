package jobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

// AddOptions are the options of Add. The zero value adds a job that runs now.
type AddOptions struct {
	// Key makes the job unique. While the queue has an unfinished job with the same tenant, kind
	// and key, Add adds nothing and reports a duplicate.
	Key    string
	Tenant string        // such as a customer; "default" by default
	Delay  time.Duration // the job runs after this time
	At     time.Time     // or at this time
}

// Added is the outcome of Add.
type Added struct {
	Seq       uint64 // the number by which weir jobs knows the job; 0 for a duplicate
	Duplicate bool   // the key was taken, so nothing was added
}

// Add stores a job. If no server answers, it tries again for 30 seconds or until ctx ends, and the
// job is stored once.
func (k Kind[T]) Add(ctx context.Context, q *Queue, data T, o AddOptions) (Added, error) {
	payload, err := json.Marshal(data)
	if err != nil {
		return Added{}, err
	}
	if o.Delay != 0 && !o.At.IsZero() {
		return Added{}, errors.New("a job has either a delay or a time")
	}
	if o.Delay > 0 {
		o.At = time.Now().Add(o.Delay)
	}
	id, rest := rand.Text(), tokens(o.Tenant, string(k))
	header := nats.Header{"Nats-Msg-Id": {id}, "Nats-Expected-Stream": {q.config.Stream}}
	if o.Key != "" {
		rest += "." + Token(o.Key)
		header.Set("Nats-Expected-Last-Subject-Sequence", "0")
	}
	now, later := q.config.Subject+rest, q.config.Later+rest
	if err := checkSubject(now); err != nil {
		return Added{}, err
	}
	m := &nats.Msg{Subject: now, Header: header, Data: payload}
	// The publish checks only its own subject for the key, because a wildcard would make the server
	// search all subjects. A job moves from later to now, so reading in that order cannot miss it.
	holders := []string{later}
	if !o.At.IsZero() {
		m.Subject, holders = later, []string{later, now}
		header.Set("Nats-Schedule", "@at "+o.At.UTC().Format(time.RFC3339Nano))
		header.Set("Nats-Schedule-Target", now)
		if o.Key == "" {
			m.Subject += "." + id // a subject holds one schedule
		}
	}
	if o.Key == "" {
		holders = nil
	}
	for _, subject := range holders {
		held, err := q.last(ctx, subject)
		if err != nil || held.takesKey() {
			return Added{Duplicate: held.takesKey()}, err
		}
	}
	return q.publish(ctx, m)
}

// publish stores a job, unless an unfinished one has its key. A finished job stays on its subject
// until the queue's archive has it, so the second try expects that job, and the third that it has
// left. If all are refused, another job has taken the key meanwhile.
func (q *Queue) publish(ctx context.Context, m *nats.Msg) (Added, error) {
	for range 3 {
		a, err := q.request(ctx, m, true)
		if code(err) != codeSubjectTaken {
			return Added{Seq: a.Seq}, err
		}
		held, err := q.last(ctx, m.Subject)
		if err != nil || held.takesKey() {
			return Added{Duplicate: held.takesKey()}, err
		}
		last := cmp.Or(held, &storedMessage{}).Seq
		m.Header.Set("Nats-Expected-Last-Subject-Sequence", strconv.FormatUint(last, 10))
	}
	return Added{Duplicate: true}, nil
}

type storedMessage struct {
	Seq    uint64
	Header []byte `json:"hdrs"`
	Data   []byte
	Done   bool
}

func (m *storedMessage) takesKey() bool { return m != nil && !m.Done }

// last returns the last message on a subject of the stream, or nil.
func (q *Queue) last(ctx context.Context, subject string) (*storedMessage, error) {
	a, err := q.api(ctx, "STREAM.MSG.GET", map[string]string{"last_by_subj": subject})
	if code(err) == codeNoMessage {
		return nil, nil
	}
	return a.Message, err
}
