package server_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/server/servertest"
)

// restoreAnswers returns all answers to a request for a restore from the bucket.
func restoreAnswers(t *testing.T, nc *nats.Conn, body string) (all string) {
	t.Helper()
	answers := servertest.Subscribe(t, nc, nats.NewInbox(), "")
	published(t, nc, &nats.Msg{Subject: "$JS.API.BACKUPS.RESTORE", Reply: answers.Subject, Data: []byte(body)})
	for !strings.Contains(all, `"done":true`) {
		m, err := answers.NextMsg(basetest.Patience)
		if err != nil {
			t.Fatalf("%v after %s", err, all)
		}
		all += string(m.Data)
	}
	return all
}

func TestNewTenantRestoresNothingFromBeforeThePurge(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		bucket := filepath.Join(dir, "backups")
		if err := os.Mkdir(bucket, 0o700); err != nil {
			t.Fatal(err)
		}
		x := startLinked(t, `accounts { A { jetstream: enabled, users: [{user: a, password: pw}, {user: leaf, password: pw}] }
			$SYS { users: [{user: sys, password: pw}] } }`, fmt.Sprintf(`backups { to: %q, every: "1s" }`, bucket), dir)
		tenant, sys := x.connect(x.hub, "a"), x.connect(x.hub, "sys")
		save := func(name, text string) {
			mustAPI(t, tenant, "STREAM.CREATE."+name, `{"name":"`+name+`"}`)
			request(t, tenant, name, text)
			began := time.Now()
			basetest.Until(t, "the backup", func() bool {
				body := fmt.Sprintf(`{"streams":[%q],"waited":%d}`, name, time.Since(began))
				return servertest.Pick(t, mustAPI(t, tenant, "BACKUPS.SAVE", body), "saved") == "1"
			})
		}
		save("OLD", "old")
		save("GONE", "old")
		save("BOTH", "old")
		mustAPI(t, tenant, "STREAM.DELETE.GONE", "")
		beforePurge := base.JSON(time.Now())

		if err := os.Rename(bucket, bucket+".away"); err != nil {
			t.Fatal(err)
		}
		if _, got := askAPI(t, sys, "ACCOUNT.PURGE.A", ""); !strings.Contains(got, "Repeat the purge when the bucket works") {
			t.Fatalf("a purge without the bucket gets %q", got)
		}
		if err := os.Rename(bucket+".away", bucket); err != nil {
			t.Fatal(err)
		}
		mustAPI(t, sys, "ACCOUNT.PURGE.A", "")

		for _, body := range []string{`{"streams":["OLD"]}`, `{"streams":["GONE"],"as":"COPY"}`} {
			if got := restoreAnswers(t, tenant, body); !strings.Contains(got, "Only a user of the system account can restore them") {
				t.Errorf("%s gets %s", body, got)
			}
		}
		save("BOTH", "new")
		mustAPI(t, tenant, "STREAM.DELETE.BOTH", "")
		restoreAnswers(t, tenant, fmt.Sprintf(`{"before":%s}`, beforePurge))
		restoreAnswers(t, tenant, `{"streams":["BOTH"]}`)
		names := servertest.Pick(t, mustAPI(t, tenant, "STREAM.NAMES", ""), "streams")
		if data := servertest.Pick(t, mustAPI(t, tenant, "STREAM.MSG.GET.BOTH", `{"seq":1}`), "message", "data"); names != "[BOTH]" || data != "bmV3" {
			t.Errorf("the new tenant has the streams %s, and the message %s", names, data)
		}
		restoreAnswers(t, sys, `{"account":"A","streams":["OLD"]}`)
		untilMessages(t, tenant, "OLD", 1)
	})
}
