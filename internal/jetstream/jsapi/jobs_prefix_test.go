package jsapi

import (
	"testing"

	"weir/internal/protocol/api"
)

// A leaf node checks the rights of a request only if it knows it under any prefix.
func TestRequestsAboutJobsAreKnownUnderAnyPrefix(t *testing.T) {
	for _, e := range jobTable() {
		if request, _ := api.CutOtherPrefix("far." + e.subject); request != e.subject {
			t.Errorf("%s is taken for %q", e.subject, request)
		}
	}
	for _, other := range []string{"app.JOB.READ.acme.eu.42", "app.API.orders.new", "JOB.USE.ADD.a.b"} {
		if request, ok := api.CutOtherPrefix(other); ok {
			t.Errorf("%s is taken for %q", other, request)
		}
	}
}
