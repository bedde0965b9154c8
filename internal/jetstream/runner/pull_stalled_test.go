package runner

import (
	"io"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// A runner that cannot deliver does not tell a pull with no_wait that no message is left.
func TestStalledRunnerReportsNoEnd(t *testing.T) {
	const (
		expiring = `{"batch":3,"no_wait":true,"expires":500000000}`
		expired  = "500 a  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 3|Nats-Pending-Bytes: 0|"
		failed   = expired + "Weir-Early: true|"
	)
	cutOff := func(w *world) { w.set(func() { w.dead = true }) }
	for name, stall := range map[string]func(*world){
		"cut off":    cutOff,
		"drained":    func(w *world) { w.run.Drain(DrainTime, func() {}) },
		"unreadable": func(w *world) { w.store.set(func() { w.store.fail = io.ErrUnexpectedEOF }) },
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, explicit(), func(w *world) {
				w.publish("s", "1", "2", "3")
				stall(w)
				w.pull("a", expiring)
				w.after(500 * time.Millisecond)
				w.want(failed)
			})
			bubble(t, explicit(), func(w *world) { // the stream was empty when the pull came
				w.pull("a", expiring)
				stall(w)
				w.publish("s", "1")
				w.after(500 * time.Millisecond)
				w.want(expired)
			})
		})
	}
	bubble(t, explicit(), func(w *world) { // other replicas may have messages
		cutOff(w)
		w.pull("a", `{"batch":2,"no_wait":true}`)
		w.after(2 * pollPatience)
		w.want()
		w.set(func() { w.dead = false })
		w.publish("s", "1")
		w.want("800 a s 1.1.1.T.0 1", "800 a  NATS/1.0 404 No Messages|")
	})
	bubble(t, explicit(), func(w *world) { // the client of a poll does not wait for long
		cutOff(w)
		const poll = `{"batch":2,"no_wait":true}`
		w.run.Pull(PullRequest{Reply: "a", Inbox: "*", Body: []byte(poll)})
		w.run.Pull(PullRequest{Reply: "b", Inbox: "*", Body: []byte(poll), LeafLink: 1})
		w.after(pollPatience)
		w.want("400 a  NATS/1.0 409 Leadership Change|Nats-Pending-Messages: 2|Nats-Pending-Bytes: 0|")
		w.set(func() { w.dead = false })
		w.publish("s", "1")
		w.want()
	})
	bubble(t, api.ConsumerConfig{MaxAckPending: 1}, func(w *world) { // a heartbeat would end the pull
		w.pull("a", `{"batch":4,"no_wait":true,"expires":500000000,"idle_heartbeat":250000000}`)
		w.publish("s", "1", "2")
		w.lines()
		cutOff(w)
		w.after(500 * time.Millisecond)
		w.want("250 a  NATS/1.0 100 Idle Heartbeat|Nats-Last-Consumer: 1|Nats-Last-Stream: 1|", failed)
	})
}
