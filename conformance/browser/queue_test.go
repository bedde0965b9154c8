package browser

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// TestDeclaredQueueWithBusyWorkers looks at a queue whose consumer a program has changed.
func TestDeclaredQueueWithBusyWorkers(t *testing.T) {
	c := startCluster(t, 1, strings.Replace(accounts, "jetstream: enabled", `jetstream { streams { DEAD {}, JOBS { consumers { workers { max_deliver: 5 } } } } }`, 1))
	_, js := connect(t, c.Nodes[0], "app")
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	workers, err := js.UpdateConsumer(t.Context(), "JOBS", jetstream.ConsumerConfig{
		Durable: "workers", MaxDeliver: 3, AckWait: time.Hour, Metadata: map[string]string{"weir.dead_letter": "DEAD", "weir.retry_after": "1s"},
	})
	check(err)
	var jobs []jetstream.Msg
	for i := range 11 {
		_, err := js.Publish(t.Context(), "JOBS", nil)
		check(err)
		if i < 6 {
			job, err := workers.Next()
			check(err)
			jobs = append(jobs, job)
		}
	}
	check(jobs[0].TermWithReason(strings.Repeat("WHOM DO WE MAIL NOW ", 5)))
	check(jobs[1].Nak())
	for _, width := range []int64{1440, 390} {
		p := open(t, c.Nodes[0], width)
		p.login("app")
		p.visit("#/consumers/APP/JOBS/workers", "workers")
		p.wait("main .notice", "max_deliver is 3, and 5 in the file")
		p.wait("main .tag.warn", "differs from the file")
		p.wait(".why", "All clients are busy. They have 4 messages, and 6 more wait")
		p.wait("main dd", "when a client is free")
		p.until("the jobs are counted", `[...document.querySelectorAll(".counts strong")].map((e) => e.textContent).join() === "5,0,4,1,1"`)
		p.shoot(fmt.Sprint("queue-", width))
		p.wantAccessible()
		p.visit("#/letters/APP/JOBS/workers", "workers")
		p.wait(".reasons", "WHOM")
		p.until("each reason shows its count", `[...document.querySelectorAll(".reasons .tag")].every((e) =>
			e.getBoundingClientRect().right <= Math.min(innerWidth, e.closest("button").getBoundingClientRect().right))`)
		p.shoot(fmt.Sprint("reasons-", width))
	}
}
