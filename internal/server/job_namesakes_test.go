package server_test

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/server/servertest"
)

func TestNamesakeDoesNotAnswerAFollowUp(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		server := startHub(t, "", "jetstream { domain: hub }")
		hub := mailQueue(t, servertest.Connect(t, server, "")).declare(api.QueueSettings{})
		edge := mailQueue(t, servertest.Connect(t, startLeaf(t, "edge", server, "", "jetstream { domain: edge }"), "")).declare(api.QueueSettings{})
		mustAPI(t, hub.nc, "STREAM.CREATE.AT_HUB", `{"name":"AT_HUB","subjects":["at.hub"]}`)
		mustAPI(t, edge.nc, "STREAM.CREATE.AT_EDGE", `{"name":"AT_EDGE","subjects":["at.edge"]}`)
		for q, onlyBeyond := range map[*jobClient]string{hub: "at.edge", edge: "at.hub"} {
			basetest.Until(t, "the link has the interest", func() bool {
				_, err := q.nc.Request(onlyBeyond, nil, time.Second)
				return err == nil
			})
			q.add("")
			job := q.pull()
			// answers publishes a result, and returns the code of each answer, which is 0 for
			// success.
			answers := func(subject string) (codes []int) {
				inbox, err := q.nc.SubscribeSync(nats.NewInbox())
				if err == nil {
					err = q.nc.PublishMsg(&nats.Msg{Subject: subject, Reply: inbox.Subject, Header: nats.Header{"Weir-Ack": {job.Reply}}})
				}
				if err != nil {
					t.Fatal(err)
				}
				for m, err := inbox.NextMsg(time.Second); err == nil; m, err = inbox.NextMsg(time.Second) {
					var answer struct{ Error apierr.Error }
					if err := json.Unmarshal(m.Data, &answer); err != nil {
						t.Fatal(err)
					}
					codes = append(codes, int(answer.Error.ErrCode))
				}
				return codes
			}
			if got := answers(onlyBeyond); len(got) != 1 || got[0] != 60003 {
				t.Errorf("a result for %s alone gets %v, want one refusal", onlyBeyond, got)
			}
			if got := answers("queue.mail.jobs.acme.next"); len(got) != 1 || got[0] != 0 {
				t.Errorf("a follow-up gets %v, want one success", got)
			}
		}
		hub.counts(api.QueueCounts{Waiting: 1})
		edge.counts(api.QueueCounts{Waiting: 1})
	})
}
