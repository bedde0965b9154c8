package server_test

import (
	"strings"
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/router"
	"weir/internal/server/servertest"
)

func TestRepeatedIDNamesItsOwnJobWhileAnotherHasTheKey(t *testing.T) {
	onEachServer(t, api.QueueSettings{}, func(t *testing.T, q *jobClient) {
		first := q.add(`{"key":"K","id":"A"}`)
		q.answer("+ACK")
		second := q.add(`{"key":"K","id":"B"}`)
		for options, want := range map[string]string{`{"key":"K","id":"A"}`: first, `{"key":"K","id":"C"}`: second} {
			if got := q.bundle(router.NewID(), "1", options)[0]; !got.Duplicate || got.Ref != want {
				t.Errorf("%s is %+v, want a duplicate of %s", options, got, want)
			}
		}
	})
}

// TestDeliveryHasTheRandomIDOfItsJob is for stock workers, which use it to do their work once.
func TestDeliveryHasTheRandomIDOfItsJob(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := mailQueue(t, servertest.Connect(t, servertest.Start(t, "jetstream: enabled"), "")).declare(api.QueueSettings{})
		for _, options := range []string{"", `{"key":"K"}`, `{"track":true}`} {
			ref := q.add(options)
			_, id, _ := strings.Cut(ref, "~")
			for _, answer := range []string{"+TERM", "+ACK"} {
				m := q.pull()
				if got := m.Header.Get("Nats-Msg-Id"); got != id {
					t.Fatalf("the job %s has the Nats-Msg-Id %q", ref, got)
				}
				request(t, q.nc, m.Reply, answer)
				if answer == "+TERM" {
					q.until(ref, api.JobDead)
					q.changes("ADMIN.RETRY", api.JobRequest{Ref: ref}, 1)
					continue
				}
				m.Reply = ""
				reply, err := q.nc.RequestMsg(m, time.Minute)
				if err != nil || strings.Contains(string(reply.Data), "duplicate") {
					t.Fatalf("the id of %s is in the duplicate window, or: %v", ref, err)
				}
				q.answer("+ACK")
			}
		}
	})
}
