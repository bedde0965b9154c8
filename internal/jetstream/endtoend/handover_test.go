package endtoend

import (
	"fmt"
	"testing"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// TestAnswersDuringHandover makes leaders step down and immediately sends requests to them. The
// leader at that time answers each request, so that no client has to retry.
func TestAnswersDuringHandover(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("S", 3)
		ask := func(subj, body string) {
			t.Helper()
			if m, err := r.App.Request("$JS.API."+subj, []byte(body), basetest.Patience); err != nil {
				t.Errorf("%s: %v", subj, err)
			} else if code := servertest.Parse(t, m).Code(); code != 0 && code != 10059 {
				t.Errorf("%s: %s", subj, m.Data)
			}
		}
		for i := range 20 {
			if err := r.Sys.PublishRequest("$JS.API.META.LEADER.STEPDOWN", "nobody", nil); err != nil {
				t.Fatal(err)
			}
			if err := r.Sys.Flush(); err != nil {
				t.Fatal(err)
			}
			ask("STREAM.DELETE.NONE", "")
			if err := r.App.PublishRequest("$JS.API.STREAM.LEADER.STEPDOWN.S", "nobody", nil); err != nil {
				t.Fatal(err)
			}
			name := fmt.Sprint("C", i)
			ask("CONSUMER.CREATE.S."+name, servertest.ConsumerBody("S", "", name, ""))
		}
	})
}
