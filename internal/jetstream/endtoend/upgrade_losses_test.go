package endtoend

import (
	"bytes"

	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// addLosses adds a stream that drops 2 messages, and whose consumers lose 7 and 3.
func addLosses(r *servertest.APICluster) {
	r.Stream("UPGRADELOSSES", 3, func(c *api.StreamConfig) { c.Retention, c.MaxMsgs = api.InterestRetention, 3 })
	r.Publish("UPGRADELOSSES.a", 2)
	r.Consumer("UPGRADELOSSES", "first", durable("first", `"metadata":{"weir.max_wait":"1h"}`))
	r.Publish("UPGRADELOSSES.a", 7)
	r.Consumer("UPGRADELOSSES", "second", durable("second", ""))
	r.Publish("UPGRADELOSSES.a", 3)
}

// checkLosses checks the counts of addLosses, which stores before 0.5.0 do not have.
func checkLosses(r *servertest.APICluster) {
	if !bytes.Contains(r.Must(r.App, "STREAM.NAMES", nil).Raw, []byte("UPGRADELOSSES")) {
		return
	}
	r.Until("the metrics have the losses", func() bool {
		var first, second, dropped float64
		for _, s := range r.Servers {
			series := servertest.Scrape(r.T, s, "")
			first += servertest.Total(series["jetstream_consumer_lost_messages_total"], "consumer_name", "first")
			second += servertest.Total(series["jetstream_consumer_lost_messages_total"], "consumer_name", "second")
			dropped = servertest.Total(series["weir_stream_dropped_messages_total"], "stream", "UPGRADELOSSES")
		}
		return first == 7 && second == 3 && dropped == 2
	})
}
