package monitor

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"testing"

	"weir/internal/base"
)

// FuzzQuery checks that any query gets a JSON document, or is refused as a bad request.
func FuzzQuery(f *testing.F) {
	for _, query := range []string{"subs=detail&sort=idle&state=all&offset=1&limit=2", "acc=A&streams=1&test=a.b", "cid=x&offset=-9"} {
		f.Add(query)
	}
	m := New(testSource(), Options{Clock: stoppedClock{base.SystemClock, noon}, Logger: base.NopLogger{}})
	paths := []string{"/connz", "/routez", "/subsz", "/jsz", "/accountz", "/accstatz", "/leafz", "/gatewayz", "/consumerz", "/trendz", "/eventz"}
	f.Fuzz(func(t *testing.T, query string) {
		for _, path := range paths {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, path, nil)
			r.URL.RawQuery = query
			m.Handler().ServeHTTP(w, r)
			if w.Code != http.StatusBadRequest && (w.Code != http.StatusOK || !json.Valid(w.Body.Bytes())) {
				t.Fatalf("%s: %d %s", path, w.Code, w.Body)
			}
		}
	})
}
