package server_test

import (
	"fmt"
	"testing"
	"time"

	"weir/internal/base"
	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// TestFlowAcrossQueuesSurvivesARestore restores the streams one by one, with the watch's rounds
// between them. An optional child must not count as gone meanwhile.
func TestFlowAcrossQueuesSurvivesARestore(t *testing.T) {
	streams := []string{"QUEUE_mail", "TRACKED_mail", "DEAD_mail", "QUEUE_video", "DEAD_video", "TRACKED_video"}
	// Each way saves the streams, and returns the function that restores one.
	ways := map[string]func(*testing.T, *jobClient) func(string){
		"snapshots": func(t *testing.T, q *jobClient) func(string) {
			files := map[string]snapshotFile{}
			for _, name := range streams {
				files[name] = takeSnapshot(t, q.nc, name)
			}
			return func(name string) { files[name].restore(t, q.nc) }
		},
		"bucket": func(t *testing.T, q *jobClient) func(string) {
			began := time.Now()
			basetest.Until(t, "the backups", func() bool {
				body := fmt.Sprintf(`{"streams":%s,"waited":%d}`, base.JSON(streams), time.Since(began))
				return servertest.Pick(t, mustAPI(t, q.nc, "BACKUPS.SAVE", body), "saved") == "6"
			})
			return func(name string) { restoreAnswers(t, q.nc, fmt.Sprintf(`{"streams":[%q]}`, name)) }
		},
	}
	for name, save := range ways {
		virtualtest.Case(t, name, func(t *testing.T) {
			server := servertest.Start(t, fmt.Sprintf(`jetstream: enabled, backups { to: %q, every: "1s" }`, t.TempDir()))
			q := mailQueue(t, servertest.Connect(t, server, "")).declare(slowRetries)
			video := q.named("video").declare(slowRetries)
			optional := flowJob("video", "optional")
			optional.Optional = true
			root := q.flow(flowJob("", "report", flowJob("video", "cut", flowJob("", "done"), flowJob("", "dead")), optional))
			cut := root.Children[0]
			video.pull() // the optional child runs during the backup
			video.run(cut.Children[0].Ref, "A")
			video.answer("+TERM")
			time.Sleep(severalRounds)
			restore := save(t, q)
			for _, name := range streams {
				mustAPI(t, q.nc, "STREAM.DELETE."+name, "")
			}
			for _, name := range streams {
				restore(name)
				time.Sleep(severalRounds)
			}
			video.changes("USE.END", api.JobRequest{Ref: root.Children[1].Ref, Output: []byte(`"C"`)}, 1)
			video.expectWaitsFor(cut.Ref, "video/done done, video/dead dead")
			video.changes("ADMIN.RETRY", api.JobRequest{Ref: cut.Children[1].Ref}, 1)
			video.run(cut.Children[1].Ref, "B")
			video.expectChildren(cut.Ref, `video/done done"A", video/dead done"B"`)
			q.expectChildren(root.Ref, `video/cut done0, video/optional done"C"`)
			q.untilEmpty()
			video.untilEmpty()
		})
	}
}
