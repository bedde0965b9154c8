package server_test

import (
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

const oneTenant = `jetstream {}, accounts { A { jetstream: enabled, users: [{user: a, password: pw}] } }`

func TestLongSubjectsInConfigurationsAreRefused(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		nc := servertest.Connect(t, servertest.Start(t, oneTenant), "a")
		mustAPI(t, nc, "STREAM.CREATE.OLD", `{"name":"OLD"}`)
		refused := func(request, body string) {
			t.Helper()
			_, refusal := askAPI(t, nc, request, strings.ReplaceAll(body, "LONG", strings.Repeat("x", 4097)))
			if !strings.HasSuffix(refusal, "too long, maximum allowed is 4096") {
				t.Errorf("%s %s: %.200q", request, body, refusal)
			}
		}
		for _, field := range []string{
			`"subjects":["a","LONG"]`, `"mirror":{"name":"LONG"}`, `"mirror":{"name":"O","external":{"api":"LONG"}}`,
			`"sources":[{"name":"O","external":{"api":"a","deliver":"LONG"}}]`, `"sources":[{"name":"O","filter_subject":"LONG"}]`,
			`"sources":[{"name":"O","subject_transforms":[{"src":"a","dest":"LONG"}]}]`,
			`"sources":[{"name":"O","consumer":{"name":"c","deliver_subject":"LONG"}}]`,
			`"subject_transform":{"src":"LONG","dest":"a"}`, `"republish":{"src":"a","dest":"LONG"}`, `"placement":{"tags":["LONG"]}`,
		} {
			refused("STREAM.CREATE.NEW", `{"name":"NEW",`+field+`}`)
			refused("STREAM.UPDATE.OLD", `{"name":"OLD",`+field+`}`)
		}
		refused("CONSUMER.CREATE.OLD", `{"stream_name":"OLD","config":{"deliver_subject":"LONG"}}`)
		refused("CONSUMER.CREATE.OLD", `{"stream_name":"OLD","config":{"metadata":{"weir.dead_letter":"LONG"}}}`)
	})
}

// TestLongTextsStayOutOfMonitoring has sources whose prefixes differ only at their ends, and an
// origin that answers with a very long error.
func TestLongTextsStayOutOfMonitoring(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.Start(t, oneTenant)
		nc, long := servertest.Connect(t, s, "a"), strings.Repeat("x", 4000)
		servertest.ServeText(t, nc, "loud.>", `{"error":{"code":500,"err_code":10012,"description":"`+strings.Repeat(long, 3)+`"}}`)
		mustAPI(t, nc, "STREAM.CREATE.M", `{"name":"M","mirror":{"name":"O","external":{"api":"loud"}}}`)
		mustAPI(t, nc, "STREAM.CREATE.S", fmt.Sprintf(`{"name":"S","sources":[{"name":"O","external":{"api":"%s1"}},{"name":"O","external":{"api":"%[1]s2"}}]}`, long))
		for range 2 { // a problem is reported when it has lasted
			time.Sleep(2 * time.Minute)
			s.Monitor().Handler().ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/statusz", nil))
		}
		for _, path := range []string{"/metrics", "/healthz?details=1", "/statusz"} {
			w := httptest.NewRecorder()
			s.Monitor().Handler().ServeHTTP(w, httptest.NewRequest("GET", path, nil))
			if page := w.Body.String(); !strings.Contains(page, long[:100]) || strings.Contains(page, long[:2100]) {
				t.Errorf("%s should have only the start of the text, and has %d bytes: %.500s", path, len(page), page)
			}
		}
		series := 0
		for name, family := range servertest.Scrape(t, s, "") {
			if strings.HasSuffix(name, "stream_source_lag") {
				series += len(family.GetMetric())
			}
		}
		if series != 2 {
			t.Errorf("two sources have %d series", series)
		}
	})
}
