package endtoend

import (
	"fmt"
	"testing"
	"time"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// Answers and deliveries that need a long search are complete. The search is not repeated for the
// info of a watcher with a backlog, nor by the next runner of a consumer that has read everything.
func TestLongSearchesAreRemembered(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const keys = 9000
		r := servertest.StartAPICluster(t, 3)
		r.Stream("KEYS", 3, func(c *api.StreamConfig) { c.Subjects = []string{"key.>"} })
		r.Publish("key.0.rare", 2)
		for i := range keys {
			failOn(t, r.App.Publish(fmt.Sprintf("key.%d.%d", i, i%100), nil))
		}
		r.Publish("key.7.7", 1)
		searched := func() (sum uint64) {
			for _, s := range r.Servers {
				sum += s.Node().Stream("APP", "KEYS").Store().Reader().Searched()
			}
			return sum
		}
		watcher := r.Consumer("KEYS", "watcher", durable("watcher", `"filter_subject":"key.*.7","deliver_policy":"last_per_subject"`))
		sub, err := r.App.SubscribeSync("pushed")
		failOn(t, err)
		receive := func() {
			m, err := sub.NextMsg(servertest.RequestTime)
			failOn(t, err)
			failOn(t, m.AckSync())
		}
		r.Consumer("KEYS", "idle", durable("idle", `"filter_subject":"key.*.rare","deliver_subject":"pushed"`))
		receive()
		receive()
		askAll := func() {
			var list api.ConsumerListResponse
			r.Must(r.App, "CONSUMER.LIST.KEYS", nil).Into(t, &list)
			for _, info := range []*api.ConsumerInfo{watcher, list.Consumers[1], r.ConsumerInfo("KEYS", "watcher")} {
				if info.NumPending != keys/100 {
					t.Errorf("the watcher has %d pending messages, want %d", info.NumPending, keys/100)
				}
			}
			for _, s := range r.Servers {
				_, err := s.Monitor().Jsz(monitor.JszOptions{Accounts: true, Streams: true, Consumer: true})
				failOn(t, err)
			}
		}
		askAll()
		before := searched()
		askAll()
		if cost := searched() - before; cost > 0 {
			t.Errorf("asking again costs %d", cost)
		}
		r.Must(r.App, "CONSUMER.DELETE.KEYS.watcher", nil)
		time.Sleep(3 * time.Minute) // the stores forget their lists
		r.Must(r.App, "CONSUMER.LEADER.STEPDOWN.KEYS.idle", nil)
		r.Publish("key.1.rare", 1)
		receive()
		if cost := searched() - before; cost > 100 {
			t.Errorf("the next runner's search costs %d", cost)
		}
	})
}
