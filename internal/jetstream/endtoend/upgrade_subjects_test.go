package endtoend

import (
	"bytes"

	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// addListedSubjects adds a stream whose index has the totals of format 11: a list whose first
// message is gone, beside a subject with postings.
func addListedSubjects(r *servertest.APICluster) {
	r.Stream("UPGRADELISTS", 3, func(c *api.StreamConfig) { c.FirstSeq = 4070 })
	r.Publish("UPGRADELISTS.few", 4)
	r.Publish("UPGRADELISTS.many", 30)
	r.Must(r.App, "STREAM.PURGE.UPGRADELISTS", `{"seq":4071}`)
}

// checkListedSubjects checks the stream of addListedSubjects. Stores before format 11 have none.
func checkListedSubjects(r *servertest.APICluster) {
	if !bytes.Contains(r.Must(r.App, "STREAM.NAMES", nil).Raw, []byte("UPGRADELISTS")) {
		return
	}
	awaitStream(r, "UPGRADELISTS")
	for _, c := range []struct{ request, body, want string }{
		{"STREAM.INFO", `{"subjects_filter":">"}`, `"UPGRADELISTS.few":3,"UPGRADELISTS.many":30`},
		{"STREAM.PURGE", `{"filter":"UPGRADELISTS.few","keep":1}`, `"purged":2`},
		{"STREAM.MSG.GET", `{"seq":1,"next_by_subj":"UPGRADELISTS.few"}`, `"seq":4073`},
	} {
		if got := r.Must(r.App, c.request+".UPGRADELISTS", c.body).Raw; !bytes.Contains(got, []byte(c.want)) {
			r.T.Errorf("%s gets %s, want %s", c.request, got, c.want)
		}
	}
}
