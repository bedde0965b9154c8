package jobs

import (
	"cmp"
	"encoding/json"
	"errors"
	"time"
)

// failure is an error that says what becomes of the job.
type failure struct {
	error
	permanent bool
	putOff    bool
	misfit    *misfit // nil unless a newer worker may be able to run the job
	delay     time.Duration
}

var errNoReason = errors.New("the handler gave no reason")

func (f *failure) Unwrap() error { return f.error }

// Permanent marks an error that no retry can cure, so the job is given up at once. The job fails
// also if err is nil.
func Permanent(err error) error {
	return &failure{error: cmp.Or(err, errNoReason), permanent: true}
}

// RetryAfter marks an error after which the job waits for delay, instead of the queue's time. The
// attempt counts. The job fails also if err is nil.
func RetryAfter(delay time.Duration, err error) error {
	// The server takes 0 for no delay of its own.
	return &failure{error: cmp.Or(err, errNoReason), delay: max(delay, 1)}
}

// PutOff returns an error after which the job waits for delay, and keeps its attempt. That is no
// failure, so OnError is not told. The reason may be nil.
func PutOff(delay time.Duration, reason error) error {
	return &failure{error: cmp.Or(reason, errNoReason), putOff: true, delay: max(delay, 0)}
}

// failureOf returns what an error says about its job.
func failureOf(err error) failure {
	f, ok := errors.AsType[*failure](err)
	if !ok {
		return failure{}
	}
	return *f
}

// End says what becomes of a job after an attempt.
type End string

// These are the ends of an attempt.
const (
	EndDone    End = "done"
	EndRetry   End = "retry"
	EndPutOff  End = "put_off"
	EndGivenUp End = "given_up"
)

// judge returns what an error means for the job. A delay of 0 leaves a retry's wait to the queue.
func (a *attempt) judge(err error) (End, time.Duration) {
	f := failureOf(err)
	waits := a.options.RetryAfter
	switch {
	case err == nil:
		return EndDone, 0
	case f.putOff:
		return EndPutOff, f.delay
	case f.permanent || a.reaches(a.options.Attempts):
		return EndGivenUp, 0
	case f.delay == 0 && len(waits) > 0:
		return EndRetry, max(waits[min(max(a.number, 1), len(waits))-1], 1)
	}
	return EndRetry, f.delay
}

// failed returns the answer that tells the server of an error.
func (a *attempt) failed(err error) []byte {
	reason := reasonOf(err)
	end, delay := a.judge(err)
	if end == EndGivenUp {
		return []byte("+TERM " + reason)
	}
	nak := fields{"reason": reason}
	if delay > 0 {
		nak["delay"] = delay
	}
	if end == EndPutOff {
		nak["count"] = false
	}
	data, _ := json.Marshal(nak) // these values cannot fail
	return append([]byte("-NAK "), data...)
}

// A misfit is a job that this worker cannot run, but a newer one may. It is put off for that worker
// up to an age.
type misfit struct {
	maxAge time.Duration
	inText string
}

var (
	unknownKind = &misfit{maxAge: 24 * time.Hour, inText: "a day"}
	// This is more often a producer's mistake, and the job keeps its key from the corrected one.
	otherType = &misfit{maxAge: 10 * time.Minute, inText: "ten minutes"}
)

// misfitDelay returns the longest time for which a misfit is put off. A young job returns soon,
// because a deploy has newer workers beside this one.
func misfitDelay(age time.Duration) time.Duration {
	return min(max(age/20, time.Second), time.Minute)
}

// misfitDelayWithRate is misfitDelay for a queue with a rate. The job returns about as rarely as
// one that fails, so that it leaves the rate to others.
func misfitDelayWithRate(age time.Duration) time.Duration {
	return min(max(age, 30*time.Second), 10*time.Minute)
}

// misfitPause returns the wait of a misfit that has failed, where its queue has none. It grows
// slowly, because the job holds up others meanwhile.
func misfitPause(attempt int) time.Duration {
	return time.Duration(min(max(attempt/5, 1), 60)) * time.Second
}
