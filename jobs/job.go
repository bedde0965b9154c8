package jobs

import (
	"encoding/json"
	"strings"
	"time"
)

// Job is one attempt to run a job.
type Job[T any] struct {
	Data              T
	Subject           string
	Tenant, Kind, Key string    // the tokens of the subject, as text; empty if it lacks them
	Seq               uint64    // the number by which weir jobs knows the job
	Attempt           int       // counted from 1
	LastAttempt       bool      // if this attempt fails, the job is given up
	ID                string    // the IdempotencyKey, or a random one; empty for the job of a repeat
	Ref               string    // as Add has returned it
	Group             string    // empty without one
	AddedAt           time.Time // when Add has stored it, or a repeat has made it

	attempt *attempt // nil in a job that a test has made by hand
}

// newJob returns the job of an attempt, without its data.
func newJob[T any](a *attempt) *Job[T] {
	_, group, _ := strings.Cut(a.Header.Get(headerGroup), ".")
	return &Job[T]{
		Subject: a.Subject, Tenant: a.tenant, Kind: a.kind, Key: a.key, Seq: a.seq,
		Attempt: a.number, LastAttempt: a.isLast(), ID: textOf(a.ref.id), Ref: a.ref.String(),
		Group: textOf(group), AddedAt: a.addedAt(), attempt: a,
	}
}

// rawJob returns the job of an attempt, with its payload as the data, or nil for nil.
func rawJob(a *attempt) *Job[[]byte] {
	if a == nil {
		return nil
	}
	job := newJob[[]byte](a)
	job.Data = a.Data
	return job
}

// Headers returns a copy of the headers that the job was added with.
func (j *Job[T]) Headers() Headers {
	if j.attempt == nil {
		return Headers{}
	}
	return usersHeaders(j.attempt.Header)
}

// Stopping returns a channel that is closed when the worker begins to stop. A long handler can
// then save its work, and return [PutOff] with no delay.
func (j *Job[T]) Stopping() <-chan struct{} {
	if j.attempt == nil {
		return nil
	}
	return j.attempt.stopping
}

// SetResult names a value to store as JSON on a subject of any stream. If the handler returns nil,
// the server stores it together with the ack, so a job has one result even if it runs twice. Use
// Token for parts of the subject that come from users.
func (j *Job[T]) SetResult(subject string, value any) {
	if j.attempt != nil {
		j.attempt.result = &result{subject: subject, value: value}
	}
}

// SetOutput names the value that [Queue.Wait] and [Queue.Get] return as JSON, if the handler
// returns nil. It has no effect on a job that is not tracked.
func (j *Job[T]) SetOutput(value any) {
	if j.attempt != nil {
		j.attempt.output = value
	}
}

// SetProgress sets the value that [Queue.Get] returns as the job's progress. It does not wait, and
// the worker stores at most one value a second. It has no effect on a job that is not tracked, and
// fails only if the value cannot be written as JSON.
func (j *Job[T]) SetProgress(value any) error {
	a := j.attempt
	if a == nil || !a.tracked {
		return nil
	}
	data, err := json.Marshal(value)
	if err != nil {
		return err
	}
	a.mu.Lock()
	a.progress, a.progressIsNew = data, true
	isDue := time.Since(a.progressSent) >= time.Second
	a.mu.Unlock()
	if a.worker != nil {
		a.worker.noteProgress(a, len(data), isDue)
	}
	return nil
}
