package jobs

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"time"

	"github.com/nats-io/nats.go"
)

// confirmFrom is the duration from which a job is worth waiting until its ack has arrived.
const confirmFrom = 100 * time.Millisecond

// finish answers a job, and gives its place to the next one.
func (w *worker) finish(a *attempt, result *nats.Msg, output json.RawMessage, err error) {
	isPlain := err == nil && result == nil && !a.endsByRequest()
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
	if err == nil && (result != nil || a.endsByRequest()) {
		if a.endsByRequest() {
			err = w.end(a, result, output)
		} else {
			err = w.storeResult(a, result)
		}
		if err == nil {
			return nil
		}
	}
	body := []byte("+ACK")
	if err != nil {
		body = a.failed(w.reportFailure(a, err))
		w.storeProgress(a)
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
	c := w.info
	w.mu.Unlock()
	f := failureOf(err)
	switch {
	case f.misfit != nil:
		return w.reportMisfit(a, c, err)
	case !f.putOff:
		w.report(a, "has failed", err)
	case !c.PutsOff:
		w.reportRarely("put off", fmt.Errorf("%s is put off, and uses an attempt: %w", a.Subject, errCounted), a)
	}
	return err
}

// reportMisfit is reportFailure for a job that a newer worker may be able to run.
func (w *worker) reportMisfit(a *attempt, c *queueInfo, err error) error {
	f := failureOf(err)
	age := time.Since(a.stored)
	if age < f.misfit.maxAge && c.WaitsAside && a.Header.Get("Nats-TTL") == "" {
		w.reportRarely("kind "+a.kind, fmt.Errorf("%s is put off until it is %s old: %w", a.Subject, f.misfit.inText, err), a)
		// Jobs that are due together would all go to the idle worker again.
		delay := misfitDelay(age)
		if c.HasRate {
			delay = misfitDelayWithRate(age)
		}
		return PutOff(delay-rand.N(delay/2), err)
	}
	w.report(a, "has failed", err)
	if f.permanent || c.PausesRetries {
		return err
	}
	return RetryAfter(misfitPause(a.number), err)
}

// end acknowledges a job, and stores its output and its result or follow-up in the same step.
func (w *worker) end(a *attempt, result *nats.Msg, output json.RawMessage) error {
	body := fields{"id": newID(), "ref": a.ref.String(), "seq": a.seq}
	size := len(output)
	what := "output"
	if output != nil {
		body["output"] = output
	}
	header := nats.Header{}
	if result != nil {
		body["result"] = json.RawMessage(result.Data)
		size += len(result.Data)
		what = "result on " + result.Subject
		header.Set("Weir-Job-Result", result.Subject)
	}
	if f := a.followUp; f != nil {
		body["result"] = f.Data
		body["follow_up"] = f.Options.sent()
		size += len(f.Data)
		what = "follow-up"
		header.Set(headerFollowUp, f.place())
	}
	if progress := a.lastProgress(); progress != nil && w.fits(size+len(progress)) {
		body["progress"] = progress
	} else {
		w.storeProgress(a)
	}
	r, err := w.request("USE.END", body)
	if err != nil {
		return Permanent(storeError(what, err))
	}
	maps.Copy(header, r.Header)
	r.Header = header
	ended, err := w.sendNow(w.answers, r)
	if err == nil && ended.Changed == 0 {
		w.freeGroup(a)
	}
	if ended.Lost != "" {
		w.report(a, "is done, but its output is lost", errors.New(ended.Lost))
	}
	return storeError(what, err)
}

// storeResult stores the result of a job that is not tracked, which also acknowledges it.
func (w *worker) storeResult(a *attempt, result *nats.Msg) error {
	w.mu.Lock()
	tracksAll := w.info.Track
	w.mu.Unlock()
	result.Header = nats.Header{headerAck: {a.Reply}, headerMsgID: {newID()}}
	if covers("queue.*.jobs.>", result.Subject) { // or the follow-up would come last
		result.Header.Set(headerPriority, "normal")
	}
	if tracksAll && covers(w.config.Subject+".>", result.Subject) {
		result.Header.Set(headerTrack, "true")
	}
	_, err := w.sendNow(w.answers, request{Msg: result, late: true})
	if code(err) == codeNotPending {
		w.freeGroup(a)
	}
	return storeError("result on "+result.Subject, err)
}

// freeGroup tells an ordered queue that no handler has a cancelled job any more.
func (w *worker) freeGroup(a *attempt) {
	if w.keepsOrder {
		_ = w.nc.Publish(a.Reply, []byte("+TERM")) // otherwise its group waits for the ack wait
	}
}

// fits reports whether values of a size fit into one request, beside the names of their job.
func (w *worker) fits(size int) bool {
	const roomForNames = 8 << 10
	return int64(size+roomForNames) <= w.nc.MaxPayload()
}

// noteProgress is told of each new progress, in the handler's goroutine.
func (w *worker) noteProgress(a *attempt, size int, isDue bool) {
	if !w.fits(size) {
		w.reportRarely("progress", fmt.Errorf("%s continues, but its progress is not stored: it is too large", a.Subject), a)
	} else if isDue {
		w.publishProgress(a)
	}
}

// storeProgress tries once, and waits for the answer.
func (w *worker) storeProgress(a *attempt) {
	if m := w.progressMessage(a); m != nil {
		_, _ = w.try(w.answers, request{Msg: m}, firstWait) // a value can be lost
	}
}

// progressMessage returns the request that stores a job's progress, or nil if it has no new one.
func (w *worker) progressMessage(a *attempt) *nats.Msg {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.progressIsNew || !w.nc.IsConnected() || !w.fits(len(a.progress)) {
		return nil
	}
	a.progressIsNew, a.progressSent = false, time.Now()
	r, _ := w.request("USE.PROGRESS", fields{"ref": a.ref.String(), "seq": a.seq, "progress": a.progress}) // it is JSON already
	return r.Msg
}

// publishProgress does not listen for the answer, so a value can be lost.
func (w *worker) publishProgress(a *attempt) {
	if m := w.progressMessage(a); m != nil {
		m.Reply = w.inbox + ".progress"
		_ = w.nc.PublishMsg(m) // the next value replaces one that is lost
	}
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
