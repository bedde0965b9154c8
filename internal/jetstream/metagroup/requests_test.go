package metagroup

import (
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

// TestRequestsWaitForTheirRevision checks that a request becomes due only with the revision of the
// assignment that fulfils it, not with a reconciliation of an earlier revision.
func TestRequestsWaitForTheirRevision(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := Requests{tasks: base.NewTasks(t.Context(), base.SystemClock)}
		w.Add(3, Request{Revision: 10})
		w.Add(3, Request{Revision: 12, Created: true})
		if due := w.Take(3, 11); len(due) != 1 || due[0].Revision != 10 {
			t.Fatalf("due: %+v", due)
		}
		if due := w.Take(3, 12); len(due) != 1 || due[0].Revision != 12 {
			t.Fatalf("due: %+v", due)
		}
		w.Add(3, Request{})
		time.Sleep(2 * requestPatience)
		if due := w.Take(3, 12); len(due) != 0 {
			t.Fatalf("due: %+v", due)
		}
		w.DropOld()
		if len(w.of) != 0 {
			t.Fatalf("left: %+v", w.of)
		}
	})
}
