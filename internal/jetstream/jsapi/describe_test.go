package jsapi_test

import (
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/jetstream/jsapi"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/server/servertest"
)

// A count of pending messages that needs a long search waits for a scanner. After a long wait, a
// read is refused, but a change has taken effect and is answered.
func TestLongCountsWaitForScanners(t *testing.T) {
	const keys, create = 9000, `{"stream_name":"S","config":{"durable_name":"C","filter_subject":"key.*.7"}}`
	virtualtest.Run(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		r := servertest.StartAPICluster(t, 1)
		r.Stream("S", 1, func(c *api.StreamConfig) { c.Subjects = []string{"key.>"} })
		for i := range keys {
			must(r.App.Publish(fmt.Sprintf("key.%d.%d", i, i%100), nil))
		}
		r.Publish("key.last", 1)
		answers, err := r.App.SubscribeSync("answer.*")
		must(err)
		service := r.Servers[0].Node().Services().Events.(*jsapi.Service)
		finish := make(chan struct{})
		release := sync.OnceFunc(func() { close(finish) })
		defer release()
		service.OccupyScanners("APP", finish)

		requests := []struct{ subject, body, reply string }{
			{"CREATE.S.C", create, "answer.change"},
			{"INFO.S.C", "", "answer.read"},
			{"LIST.S", "", "answer.read"},
			{"RESET.S.C", "", "answer.change"},
		}
		for i, q := range requests {
			must(r.App.PublishRequest("$JS.API.CONSUMER."+q.subject, q.reply, []byte(q.body)))
			time.Sleep(50 * time.Millisecond) // briefly, or monitoring would make the search
			synctest.Wait()
			if n := service.WaitingScans(); n != i+1 {
				t.Fatalf("%d scans wait after %s, want %d", n, q.subject, i+1)
			}
		}
		time.Sleep(jsapi.MaxScanWait)
		release()
		for range requests {
			m, err := answers.NextMsg(servertest.RequestTime)
			must(err)
			var got api.ConsumerCreateResponse
			must(json.Unmarshal(m.Data, &got))
			ok := got.Error == nil && got.NumPending == keys/100
			if m.Subject == "answer.read" {
				ok = got.Error != nil && got.Error.ErrCode == apierr.JSStreamTooManyRequests.ErrCode
			}
			if !ok {
				t.Errorf("%s: %s", m.Subject, m.Data)
			}
		}
	})
}
