package runner

import (
	"errors"
	"testing"
)

// A request for many retries keeps to the window of uncommitted operations. It is answered when all
// are committed, or when the runner ends.
func TestRetryNowOfMany(t *testing.T) {
	const many = maxUncommittedOps + 1
	bubble(t, withOption("retry_after", "1h"), func(w *world) {
		w.onMsg = func(string, string) {}
		w.publish("s", make([]string, many)...)
		w.sentOf(many)
		w.after(w.cfg.AckWait)
		var retried int
		var err error
		done := func(n int, e error) { retried, err = n, e }
		w.set(func() { w.stalled = true })
		w.run.RetryNow(0, done)
		w.settle()
		if retried > 0 || w.run.deltas.isFull() {
			t.Errorf("%d are retried, with %d uncommitted operations", retried, w.run.deltas.uncommitted)
		}
		w.takeOver()
		if !errors.Is(err, ErrBusy) {
			t.Errorf("the runner that has ended answers %v", err)
		}
		w.resume()
		w.run.RetryNow(0, done)
		w.settle()
		w.takeOver()
		if due := w.run.Status().Due; retried != many || due != many || err != nil {
			t.Errorf("%d are retried and %d due: %v", retried, due, err)
		}
	})
}
