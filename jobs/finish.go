package jobs

import (
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go"
)

// confirmFrom is the duration from which a job is worth waiting until its ack has arrived.
const confirmFrom = 100 * time.Millisecond

// finish answers a job, and gives its place to the next one.
func (w *worker) finish(a *attempt, result *nats.Msg, output json.RawMessage, err error) {
	isPlain := err == nil && result == nil && !a.tracked
	w.mu.Lock()
	if isPlain && time.Since(a.began) < confirmFrom && w.nc.IsConnected() && w.nc.Publish(a.Reply, []byte("+ACK")) == nil {
		w.releaseLocked(a)
		w.mu.Unlock()
		return
	}
	w.beginAnswerLocked(a, false)
	w.mu.Unlock()
	w.conclude(a, result, output, err)
}

// beginAnswerLocked notes that the server may soon count a job's place as free.
func (w *worker) beginAnswerLocked(a *attempt, isNak bool) {
	a.answering, a.nakked = true, isNak
	w.answering++
}

// conclude waits until the server has confirmed the answer.
func (w *worker) conclude(a *attempt, result *nats.Msg, output json.RawMessage, err error) {
	if err := w.answer(a, result, output, err); err != nil {
		w.report(a, "may run again", err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.releaseLocked(a)
}

func (w *worker) releaseLocked(a *attempt) {
	if a.answering {
		w.answering--
	}
	delete(w.held, a)
	w.wakeLocked()
	w.pullLocked()
	w.jobs.Done()
}

func (w *worker) answer(a *attempt, result *nats.Msg, output json.RawMessage, err error) error {
	if err == nil && (result != nil || a.tracked) {
		err = w.storeWithAck(a, result, output)
		if err == nil {
			return nil
		}
	}
	body := []byte("+ACK")
	if err != nil {
		body = a.failed(w.reportFailure(a, err))
		if a.tracked {
			w.publishProgress(a)
		}
		w.mu.Lock()
		a.nakked = true
		w.mu.Unlock()
	}
	_, err = w.sendNow(w.answers, request{Msg: &nats.Msg{Subject: a.Reply, Data: body}, late: true})
	return err
}

// reportFailure tells OnError of an error, and returns the one that decides about the job.
func (w *worker) reportFailure(a *attempt, err error) error {
	w.mu.Lock()
	c := w.consumer
	w.mu.Unlock()
	f := failureOf(err)
	switch {
	case f.misfit != nil:
		return w.reportMisfit(a, c, err)
	case !f.putOff:
		w.report(a, "has failed", err)
	case !c.putsOff:
		w.reportRarely("put off", fmt.Errorf("%s is put off, and uses an attempt: %w", a.Subject, errCounted), a)
	}
	return err
}

// reportMisfit is reportFailure for a job that a newer worker may be able to run.
func (w *worker) reportMisfit(a *attempt, c *consumer, err error) error {
	f := failureOf(err)
	age := time.Since(a.stored)
	if age < f.misfit.maxAge && c.waitsAside() && w.keepsForADay(a) {
		w.reportRarely("kind "+a.kind, fmt.Errorf("%s is put off until it is %s old: %w", a.Subject, f.misfit.inText, err), a)
		// Jobs that are due together would all go to the idle worker again.
		delay := misfitDelay(age)
		if c.hasRate() {
			delay = misfitDelayWithRate(age)
		}
		return PutOff(delay-rand.N(delay/2), err)
	}
	w.report(a, "has failed", err)
	if f.permanent || c.pausesRetries() {
		return err
	}
	return RetryAfter(misfitPause(a.number), err)
}

// storeWithAck stores the result of a job or the record of its end, which also acknowledges it. If
// the job has both, the record follows the result.
func (w *worker) storeWithAck(a *attempt, result *nats.Msg, output json.RawMessage) error {
	var record *nats.Msg
	if a.tracked {
		record = w.recordOf(a, output)
		if w.isTooLarge(record) {
			return Permanent(fmt.Errorf("cannot store the output: %w", nats.ErrMaxPayload))
		}
	}
	if result == nil {
		record.Header.Set("Weir-Ack", a.Reply)
		return storeError("output", w.storeRecord(record))
	}
	// A result that arrived after the worker had given up would end the job without its record.
	_, err := w.sendNow(w.answers, request{Msg: result, stored: true, late: record == nil})
	if err == nil && record != nil {
		if err := w.storeRecord(record); err != nil {
			w.report(a, "is done, but its output is lost", err)
		}
	}
	return storeError("result", err)
}

func (w *worker) isTooLarge(m *nats.Msg) bool {
	const roomForHeaders = 1 << 10
	limit := w.nc.MaxPayload()
	return limit > 0 && int64(len(m.Data)+roomForHeaders) > limit
}

// storeRecord first expects no record. A cancel writes its own after it has deleted the job, so
// the ack of the second try is refused then. Any other record is that of an earlier job.
func (w *worker) storeRecord(record *nats.Msg) error {
	record.Header.Set(headerExpectedSeq, "0")
	_, err := w.sendNow(w.answers, request{Msg: record, stored: true})
	if code(err) == codeSubjectTaken {
		record.Header.Del(headerExpectedSeq)
		_, err = w.sendNow(w.answers, request{Msg: record, stored: true})
	}
	return err
}

// storeError returns what a refused result or output means for its job.
func storeError(what string, err error) error {
	if err == nil || code(err) == codeNotPending { // a cancel or another attempt has ended the job
		return nil
	}
	err = fmt.Errorf("cannot store the %s: %w", what, err)
	if errors.Is(err, nats.ErrMaxPayload) || code(err) == codeTooLarge {
		return Permanent(err)
	}
	return err
}
