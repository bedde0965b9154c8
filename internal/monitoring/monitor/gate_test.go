package monitor

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/base"
)

// Of many requests for a large document, only a few are built at a time. The others are dropped if
// their clients leave, and refused if they wait too long. Other documents are served meanwhile.
func TestFewLargeDocumentsAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var built, refused atomic.Int32
		source, finish := testSource(), make(chan struct{})
		summary := source.JetStream
		source.JetStream = func(opts JszOptions) *Jsz {
			if opts.Consumer {
				built.Add(1)
				<-finish
			}
			return summary(opts)
		}
		h := New(source, Options{Clock: base.SystemClock, Logger: base.NopLogger{}}).Handler()
		impatient, leave := context.WithCancel(t.Context())
		for _, ctx := range []context.Context{t.Context(), impatient} {
			for range 16 {
				go func() {
					w := httptest.NewRecorder()
					h.ServeHTTP(w, httptest.NewRequestWithContext(ctx, http.MethodGet, "/jsz?consumers=1", nil))
					if w.Code == http.StatusServiceUnavailable {
						refused.Add(1)
					}
				}()
			}
			synctest.Wait()
		}
		for _, target := range []string{"/jsz", "/varz", "/connz?limit=1"} {
			if got := get(h, target); !strings.HasPrefix(got, "200") {
				t.Errorf("%s: %s", target, got)
			}
		}
		leave()
		synctest.Wait()
		if refused.Load() != 16 {
			t.Errorf("%d requests have ended with their clients", refused.Load())
		}
		time.Sleep(maxDocumentWait + time.Second)
		close(finish)
		synctest.Wait()
		if built.Load() != maxDocuments || refused.Load() != 32-maxDocuments {
			t.Errorf("%d documents were built, %d refused", built.Load(), refused.Load())
		}
		if got := get(h, "/jsz?consumers=1"); !strings.HasPrefix(got, "200") {
			t.Errorf("afterwards: %s", got)
		}
	})
}
