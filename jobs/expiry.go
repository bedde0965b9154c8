package jobs

import (
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// askAgainAfter is how long jobs do not wait for another request after an unanswered one.
	askAgainAfter = 5 * time.Second
	// mostUnanswered requests take about a minute. They then count as a missing permission, which
	// is silent behind a leaf node or an import.
	mostUnanswered = 10
)

// expiry is what a worker knows of its stream's max_age.
type expiry struct {
	mu         sync.Mutex
	nextRead   time.Time
	mayExpire  bool
	isAnswered bool // mayExpire is from an answer, which stays until the next one
	unanswered int
}

// keepsForADay reports whether a job can outlast its wait for a newer worker, and its retries
// after that. Otherwise it could expire without a dead letter.
func (w *worker) keepsForADay(a *attempt) bool {
	if w.named != nil {
		return true
	}
	e := &w.expiry
	e.mu.Lock()
	defer e.mu.Unlock()
	if time.Now().After(e.nextRead) {
		err := e.note(w.readMaxAge())
		if err != nil {
			w.reportRarely("max_age", fmt.Errorf("%s cannot wait for a newer worker: the stream's max_age is unknown: %w", a.Subject, err), a)
		}
	}
	return !e.mayExpire && a.Header.Get("Nats-TTL") == ""
}

// readMaxAge tries once, because a job holds its place in the worker meanwhile.
func (w *worker) readMaxAge() (time.Duration, error) {
	var config struct {
		MaxAge time.Duration `json:"max_age"`
	}
	m := &nats.Msg{Subject: w.config.API + ".STREAM.INFO." + w.config.Stream}
	info, err := w.sendUntil(w.answers, request{Msg: m}, time.Time{})
	if err == nil {
		err = json.Unmarshal(info.Config, &config)
	}
	return config.MaxAge, err
}

// note takes the outcome of a request. It returns the error if jobs fail because of it.
func (e *expiry) note(maxAge time.Duration, err error) error {
	if !errors.Is(err, ErrUnknownOutcome) {
		e.nextRead, e.isAnswered = time.Now().Add(time.Minute), true
		e.mayExpire = err != nil || (maxAge > 0 && maxAge < 2*unknownKind.maxAge)
		return err
	}
	e.nextRead = time.Now().Add(askAgainAfter)
	e.unanswered++
	if e.isAnswered || e.unanswered < mostUnanswered {
		return nil
	}
	e.mayExpire = true
	return err
}
