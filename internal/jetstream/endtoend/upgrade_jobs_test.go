package endtoend

import (
	"bytes"
	"strings"

	"github.com/nats-io/nats.go"

	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

const (
	upgradeQueue = "QUEUE_upgrade.workers"
	upgradeAdd   = "JOB.USE.ADD." + upgradeQueue + ".acme.mail"
	// upgradeJobs is a bundle without its id.
	upgradeJobs = "\n{\"key\":\"ended\"}\n1\n{\"key\":\"waits\"}\n2\n"
)

// addDecidedJobs adds a queue with the state of format 11: requests that it remembers, a record in
// its outbox, totals and a flow.
func addDecidedJobs(r *servertest.APICluster) {
	r.Stream("UPGRADEOUT", 3)
	r.Must(r.App, "JOB.ADMIN.DECLARE."+upgradeQueue, `{"track":true,"keep_tracked":3000000000000}`)
	limitRecords(r, 1)
	r.Must(r.App, upgradeAdd, "the-first-bundle-id"+upgradeJobs)
	if _, err := r.App.Request("$JS.API.CONSUMER.MSG.NEXT."+upgradeQueue, nil, servertest.RequestTime); err != nil {
		r.T.Fatal(err)
	}
	_, err := r.App.RequestMsg(&nats.Msg{
		Subject: "$JS.API.JOB.USE.END." + upgradeQueue, Header: nats.Header{api.JobResultHeader: {"UPGRADEOUT.result"}},
		Data: []byte(`{"id":"the-id-of-the-end","seq":1,"ref":"acme.mail.ended","output":"kept","result":3}`),
	}, servertest.RequestTime)
	if err != nil {
		r.T.Fatal(err)
	}
	r.Must(r.App, "JOB.USE.FLOW."+upgradeQueue, `{"id":"the-id-of-the-flow","job":{"kind":"sum","data":4,"children":[{"kind":"part","data":5}]}}`)
}

func limitRecords(r *servertest.APICluster, maxMsgSize int32) {
	cfg := r.Info("TRACKED_upgrade").Config
	cfg.MaxMsgSize = maxMsgSize
	r.Must(r.App, "STREAM.UPDATE.TRACKED_upgrade", cfg)
}

// checkDecidedJobs checks the queue of addDecidedJobs. Stores before format 11 have none.
func checkDecidedJobs(r *servertest.APICluster) {
	if !bytes.Contains(r.Must(r.App, "STREAM.NAMES", nil).Raw, []byte("UPGRADEOUT")) {
		return
	}
	for _, name := range []string{"UPGRADEOUT", "QUEUE_upgrade", "TRACKED_upgrade", "DEAD_upgrade"} {
		awaitStream(r, name)
	}
	for _, c := range []struct{ request, body, want string }{
		{upgradeAdd, "the-first-bundle-id" + upgradeJobs, `"seq":1`},
		{"JOB.READ.GET." + upgradeQueue, `{"ref":"acme.mail.ended"}`, `"output":"kept"`},
		{upgradeAdd, "another-bundle-id" + upgradeJobs, `"duplicate":true`},
		{"JOB.READ.COUNT." + upgradeQueue, "", `"waiting_for_children":1,"total_done":1`},
		{"JOB.ADMIN.CANCEL." + upgradeQueue, `{"id":"the-id-of-the-cancel","ref":"default.part.~the-id-of-the-flow1"}`, `"changed":1`},
	} {
		if got := r.Must(r.App, c.request, c.body).Raw; !strings.Contains(string(got), c.want) {
			r.T.Errorf("%s gets %s, want %s", c.request, got, c.want)
		}
	}
	r.Until("the parent is due", func() bool {
		return bytes.Contains(r.Must(r.App, "JOB.READ.GET."+upgradeQueue, `{"ref":"default.sum.~the-id-of-the-flow0"}`).Raw, []byte(`"state":"waiting"`))
	})
	limitRecords(r, -1)
	r.Until("the records have left the outbox", func() bool { return r.Info("TRACKED_upgrade").State.Msgs == 2 })
	r.Until("its job is done", func() bool {
		const first = `{"ref":"acme.mail.ended~the-first-bundle-id0"}` // its key has another job by now
		return bytes.Contains(r.Must(r.App, "JOB.READ.GET."+upgradeQueue, first).Raw, []byte(`"output":"kept"`))
	})
}
