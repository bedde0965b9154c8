package runner

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// TestAckWaitInABuffer lets one client fetch four messages and another client the fifth. Each case
// acts during the first ack wait of ten seconds, and lists when each message is due for redelivery.
func TestAckWaitInABuffer(t *testing.T) {
	ordered := map[string]string{"weir.order_by": "subject"}
	answer := func(seq uint64, word string) func(*world) {
		return func(w *world) { w.ack(1, seq, seq, word, "") }
	}
	for _, c := range []struct {
		name     string
		metadata map[string]string
		inboxes  [2]string // reply subjects of the first client's two pulls
		clients  [2]Client
		atSix    func(*world) // runs six seconds after the deliveries
		want     []int        // due times in seconds, by sequence; 0 means never
	}{
		{name: "no answer", metadata: ordered, atSix: func(*world) {}, want: []int{10, 10, 10, 10, 10}},
		{name: "ack", metadata: ordered, atSix: answer(1, ""), want: []int{0, 16, 16, 16, 10}},
		{name: "ack of a later message", metadata: ordered, atSix: answer(2, ""), want: []int{10, 0, 16, 16, 10}},
		{name: "in progress", metadata: ordered, atSix: answer(1, "+WPI"), want: []int{16, 16, 16, 16, 10}},
		{name: "term", metadata: ordered, atSix: answer(1, "+TERM"), want: []int{0, 16, 16, 16, 10}},
		{name: "result", metadata: ordered, atSix: func(w *world) { w.hold(1, 1, holder) }, want: []int{0, 16, 16, 16, 10}},
		{name: "a delay of a nak stays", metadata: ordered, want: []int{0, 8, 16, 16, 10}, atSix: func(w *world) {
			w.ack(1, 2, 2, "-NAK 2s", "")
			w.ack(1, 1, 1, "", "")
		}},
		{name: "a new inbox of the connection", metadata: ordered, inboxes: [2]string{"_INBOX.a", "_INBOX.b"}, clients: [2]Client{{1, 1}, {1, 1}},
			atSix: answer(1, ""), want: []int{0, 16, 16, 16, 10}},
		{name: "a new connection of the inbox", metadata: ordered, inboxes: [2]string{"_INBOX.a.1", "_INBOX.a.2"}, clients: [2]Client{{1, 1}, {2, 7}},
			atSix: answer(1, ""), want: []int{0, 16, 16, 16, 10}},
		{name: "another client", metadata: ordered, inboxes: [2]string{"_INBOX.a", "_INBOX.b"}, clients: [2]Client{{1, 1}, {1, 2}},
			atSix: answer(1, ""), want: []int{0, 16, 10, 10, 10}},
		{name: "a new runner", metadata: ordered, atSix: func(w *world) { w.takeOver(); w.settle() }, want: []int{16, 16, 16, 16, 16}},
		{name: "without an order", atSix: answer(1, ""), want: []int{0, 16, 16, 16, 10}},
		{name: "skipped without an order", atSix: answer(2, ""), want: []int{10, 0, 16, 16, 10}},
		{name: "a copy counts only for its worker", atSix: func(w *world) { w.ack(2, 1, 1, "", "") }, want: []int{0, 16, 16, 16, 10}},
		{name: "passed without an order", want: []int{0, 10, 0, 16, 10}, atSix: func(w *world) {
			w.ack(1, 3, 3, "", "")
			w.ack(1, 1, 1, "", "")
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: 10 * time.Second, Metadata: c.metadata}, func(w *world) {
				for i := range 5 {
					w.publish(fmt.Sprint("key", i), "")
				}
				if c.inboxes[0] == "" {
					c.inboxes = [2]string{"_INBOX.a", "_INBOX.a"}
				}
				for i := range 2 {
					w.run.Pull(PullRequest{Reply: c.inboxes[i], Client: c.clients[i], Body: []byte("2")})
					w.settle()
				}
				w.pull("_INBOX.other", "1")
				w.after(6 * time.Second)
				c.atSix(w)
				due := make([]int, 5)
				w.set(func() {
					w.onMsg = func(_, ack string) {
						if a, _ := ParseAckTokens(ack[len("$JS.ACK.S.C."):]); a.Deliveries == 2 {
							due[a.Stream-1] = int(time.Since(w.start) / time.Second)
						}
					}
				})
				w.pull("_INBOX.next", "5")
				w.after(11 * time.Second)
				if !slices.Equal(due, c.want) {
					t.Errorf("due after %v seconds, want %v", due, c.want)
				}
			})
		})
	}
}

// The record of a fast client's answers stays bounded.
func TestNotesOfAnswersAreBounded(t *testing.T) {
	cfg := &api.ConsumerConfig{AckWait: 30 * time.Second}
	var b buffer
	for i := range 1_000_000 {
		b.answers.note(uint64(i), cfg, time.Duration(i)*time.Millisecond)
		if len(b.answers) > answersPerWait+2 {
			t.Fatalf("%d notes after %d answers", len(b.answers), i)
		}
	}
}
