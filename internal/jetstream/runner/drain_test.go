package runner

import (
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// A retiring runner passes its waiting pulls on, with their remaining batch size, bytes and time.
func TestPullsArePassedOn(t *testing.T) {
	for _, c := range []struct {
		name, body string
		cfg        api.ConsumerConfig
		want       string // the pull that is passed on; empty if its client is told that it ended
	}{
		{name: "batch", body: `{"batch":5}`, want: `{"batch":4}`},
		{name: "number", body: `5`, want: `{"batch":4}`},
		{name: "expires", body: `{"batch":5,"expires":10000000000,"idle_heartbeat":3000000000}`,
			want: `{"expires":9000000000,"batch":4,"idle_heartbeat":3000000000}`},
		{name: "heartbeat that would be refused", body: `{"batch":5,"expires":1500000000,"idle_heartbeat":700000000}`,
			want: `{"expires":500000000,"batch":4,"idle_heartbeat":250000000}`},
		{name: "bytes", body: `{"batch":5,"max_bytes":1000}`, want: `{"batch":4,"max_bytes":960}`},
		{name: "group", body: `{"batch":5,"group":"g","min_ack_pending":1,"min_pending":1}`,
			cfg:  api.ConsumerConfig{PriorityGroups: []string{"g"}, PriorityPolicy: api.PriorityOverflow},
			want: `{"batch":4,"group":"g","min_pending":1,"min_ack_pending":1}`},
		{name: "not planned", body: `{"batch":5}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.cfg.AckPolicy = api.AckExplicit
			bubble(t, c.cfg, func(w *world) {
				w.publish("s", "1")
				var rest string
				w.run.Pull(PullRequest{Reply: "in", Body: []byte(c.body), From: &source{rest: &rest}})
				w.after(time.Second)
				if c.want != "" {
					w.run.Drain(DrainTime, func() {})
				}
				w.settle()
				w.lines()
				w.run.Close(CloseLeadership)
				w.settle()
				if rest != c.want {
					t.Errorf("passed on %s, want %s", rest, c.want)
				}
				if c.want == "" {
					w.want(`1000 $JS.ACK.S.C.1.1.1.0.0  +GOT 0 0 "in" "in"`, "1000 in  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 4|Nats-Pending-Bytes: 0|")
				}
			})
		})
	}
}

// source is a fake origin of a pull.
type source struct {
	rest *string
	cut  bool
	back bool
}

func (s *source) Drains() bool       { return false }
func (s *source) PassOn(rest []byte) { *s.rest = string(rest) }
func (s *source) Cut() bool          { return s.cut }
func (s *source) Ended() bool        { return s.cut && s.back }

// A client whose node lost contact is told that its pull ended, and pulls again with the same
// inbox. It receives the requested messages only once, and no second end status.
func TestPullAfterCut(t *testing.T) {
	bubble(t, api.ConsumerConfig{}, func(w *world) {
		first, second := &source{}, &source{}
		w.run.Pull(PullRequest{Reply: "in", Body: []byte("2"), From: first})
		w.settle()
		first.cut = true
		w.run.Pull(PullRequest{Reply: "in", Body: []byte("2"), From: second})
		w.settle()
		w.publish("s", "1", "2", "3")
		w.want("0 in s 1.1.1.T.2 1", "0 in s 1.2.2.T.1 2")
	})
	bubble(t, api.ConsumerConfig{}, func(w *world) {
		w.run.Pull(PullRequest{Reply: "in", Body: []byte("2"), From: &source{cut: true, back: true}})
		w.publish("s", "1")
		w.want() // nothing is delivered before the client pulls again
	})
	bubble(t, api.ConsumerConfig{}, func(w *world) {
		w.run.Pull(PullRequest{Reply: "in", Body: []byte("2"), From: &source{cut: true}})
		w.settle()
		w.run.Close(CloseLeadership)
		w.want()
	})
	bubble(t, api.ConsumerConfig{}, func(w *world) { // the client has moved, and keeps its pull
		w.run.Pull(PullRequest{Reply: "in", Body: []byte("2"), From: &source{cut: true}})
		w.publish("s", "1")
		w.after(returnGrace)
		w.run.Close(CloseLeadership)
		w.want("500 in s 1.1.1.T.0 1", `500 $JS.ACK.S.C.1.1.1.0.0  +GOT 0 0 "in" "in"`,
			"500 in  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 1|Nats-Pending-Bytes: 0|")
	})
}

// A client that reconnects and pulls again with the same inbox receives the requested messages only
// once, because stock clients drop messages for which they have no room.
func TestPullOfNextConnection(t *testing.T) {
	first, second := Client{Node: 1, ID: 1}, Client{Node: 2, ID: 1}
	for _, c := range []struct {
		name, reply string
		next        Client
		pause       time.Duration
		want        int // the number of delivered messages
	}{
		{"next connection", "_INBOX.a", second, time.Second, 2},
		{"same connection", "_INBOX.a", first, time.Second, 4},
		{"unknown connection", "_INBOX.a", Client{}, time.Second, 4},
		{"a subject that several clients may share", "work", second, time.Second, 4},
		{"the earlier one may have been passed on late", "_INBOX.a", second, time.Millisecond, 4},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, api.ConsumerConfig{}, func(w *world) {
				w.run.Pull(PullRequest{Reply: c.reply, Body: []byte("2"), Client: first})
				w.after(c.pause)
				w.run.Pull(PullRequest{Reply: c.reply, Body: []byte("2"), Client: c.next})
				w.settle()
				w.publish("s", "1", "2", "3", "4", "5")
				if got := len(w.lines()); got != c.want {
					t.Errorf("%d messages, want %d", got, c.want)
				}
			})
		})
	}
}

// A consumer's time of last use survives a change of runner, but its inactive threshold restarts.
func TestLastUsedOutlivesRunner(t *testing.T) {
	bubble(t, api.ConsumerConfig{InactiveThreshold: 10 * time.Second}, func(w *world) {
		used := w.start.Add(-time.Hour)
		w.used = used
		w.takeOver()
		w.after(9 * time.Second)
		if got := w.run.Status().LastUsed; !got.Equal(used) {
			t.Errorf("last used at %v, want %v", got, used)
		}
		if w.ended() != 0 {
			t.Error("the consumer ended before its inactive threshold")
		}
		w.after(2 * time.Second)
		if got := w.run.Status().LastUsed; !got.Equal(used) || w.ended() != 1 {
			t.Errorf("last used at %v, want %v; ended %d times, want 1", got, used, w.ended())
		}
		w.pull("in", `{"no_wait":true}`)
		if got := w.run.Status().LastUsed; !got.Equal(time.Now()) {
			t.Errorf("last used at %v, want now", got)
		}
	})
}
