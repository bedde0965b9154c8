package server_test

import (
	"encoding/json"
	"testing"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// "nats consumer edit --metadata" and "nats stream edit --metadata" replace all metadata.
func TestNewLabelKeepsADeclaredQueue(t *testing.T) {
	onEachServer(t, api.QueueSettings{Track: true}, func(t *testing.T, q *jobClient) {
		ask := func(subject string, body, answer any) {
			t.Helper()
			reply := request(t, q.nc, "$JS.API."+subject, string(base.JSON(body)))
			if err := json.Unmarshal(reply.Data, answer); err != nil {
				t.Fatal(err)
			}
		}
		var consumer api.ConsumerInfo
		ask("CONSUMER.INFO.QUEUE_mail.workers", struct{}{}, &consumer)
		update := api.ConsumerCreateRequest{Stream: q.stream, Action: api.ActionUpdate, Config: *consumer.Config}
		update.Config.Metadata = map[string]string{"team": "x"}
		consumer = api.ConsumerInfo{}
		ask("CONSUMER.CREATE.QUEUE_mail.workers", &update, &consumer)
		if consumer.Config == nil || consumer.Config.Metadata["team"] != "x" {
			t.Fatalf("the update has given %+v", consumer)
		}
		addsTracked := func() bool { return q.must("READ.GET", api.JobRequest{Ref: q.add("")}).Job.Tracked }
		if !addsTracked() {
			t.Error("the job is not tracked")
		}

		var before, after api.StreamInfo
		ask("STREAM.INFO.QUEUE_mail", struct{}{}, &before)
		before.Config.Metadata = map[string]string{"team": "x"}
		ask("STREAM.UPDATE.QUEUE_mail", &before.Config, &after)
		if got := after.Config.Metadata; got["team"] != "x" || got[api.QueueKey] != "mail" {
			t.Errorf("the stream has the metadata %v", got)
		}

		q.declare(api.QueueSettings{Reset: []string{"track"}})
		if addsTracked() {
			t.Error("the job is tracked after a reset")
		}
	})
}
