package runner

import (
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
)

// The statuses in these tests are the statuses that nats-server 2.15.2 sends on the wire.

func TestPullStatuses(t *testing.T) {
	for _, c := range []struct {
		name string
		cfg  api.ConsumerConfig
		msgs []string
		body string
		want []string
	}{
		{name: "no_wait", body: `{"no_wait":true}`, want: []string{"0 in  NATS/1.0 404 No Messages|"}},
		{name: "expires", body: `{"batch":2,"expires":250000000}`,
			want: []string{"250 in  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 2|Nats-Pending-Bytes: 0|"}},
		{name: "expires only", body: `{"expires":250000000}`,
			want: []string{"250 in  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 0|Nats-Pending-Bytes: 0|"}},
		{name: "negative expires", body: `{"batch":1,"expires":-5}`,
			want: []string{"0 in  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 1|Nats-Pending-Bytes: 0|"}},
		{name: "no_wait and expires", body: `{"batch":5,"expires":250000000,"no_wait":true}`,
			want: []string{"250 in  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 5|Nats-Pending-Bytes: 0|"}},
		{name: "heartbeat", body: `{"batch":2,"expires":500000000,"idle_heartbeat":200000000}`, want: []string{
			"200 in  NATS/1.0 100 Idle Heartbeat|Nats-Last-Consumer: 0|Nats-Last-Stream: 0|",
			"400 in  NATS/1.0 100 Idle Heartbeat|Nats-Last-Consumer: 0|Nats-Last-Stream: 0|",
			"500 in  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 2|Nats-Pending-Bytes: 0|"}},
		{name: "heartbeat too large", body: `{"expires":500000000,"idle_heartbeat":300000000}`,
			want: []string{"0 in  NATS/1.0 400 Bad Request - heartbeat value too large|"}},
		{name: "bad json", body: `{"batch":`, want: []string{"0 in  NATS/1.0 400 Bad Request - unexpected end of JSON input|"}},
		{name: "word", body: `abc`, msgs: []string{"a", "b"}, want: []string{"0 in s 1.1.1.T.1 a"}},
		{name: "zero", body: `0`, msgs: []string{"a", "b"}, want: []string{"0 in s 1.1.1.T.1 a"}},
		{name: "empty", msgs: []string{"a", "b"}, want: []string{"0 in s 1.1.1.T.1 a"}},
		{name: "number", body: `2`, msgs: []string{"a", "b", "c"}, want: []string{"0 in s 1.1.1.T.2 a", "0 in s 1.2.2.T.1 b"}},
		{name: "no_wait for what there is", body: `{"batch":2,"no_wait":true}`, msgs: []string{"a", "b"},
			want: []string{"0 in s 1.1.1.T.1 a", "0 in s 1.2.2.T.0 b"}},
		{name: "no_wait for more", body: `{"batch":3,"no_wait":true}`, msgs: []string{"a", "b"},
			want: []string{"0 in s 1.1.1.T.1 a", "0 in s 1.2.2.T.0 b", "0 in  NATS/1.0 404 No Messages|"}},
		{name: "no_wait and expires for more", body: `{"batch":3,"no_wait":true,"expires":1000000000}`, msgs: []string{"a"},
			want: []string{"0 in s 1.1.1.T.0 a", "0 in  NATS/1.0 404 No Messages|"}},
		{name: "max_bytes", body: `{"batch":5,"max_bytes":80,"expires":1000}`, msgs: []string{"hello0", "hello1", "hello2"}, want: []string{
			"0 in s 1.1.1.T.2 hello0", "0 in  NATS/1.0 409 Message Size Exceeds MaxBytes|Nats-Pending-Messages: 4|Nats-Pending-Bytes: 35|"}},
		{name: "max_bytes with a full batch", body: `{"batch":1,"max_bytes":1000,"expires":1000}`, msgs: []string{"hello0"}, want: []string{
			"0 in s 1.1.1.T.0 hello0", "0 in  NATS/1.0 409 Batch Completed|Nats-Pending-Messages: 0|Nats-Pending-Bytes: 955|"}},
		{name: "max_batch", cfg: api.ConsumerConfig{MaxRequestBatch: 2}, body: "3",
			want: []string{"0 in  NATS/1.0 409 Exceeded MaxRequestBatch of 2|"}},
		{name: "max_batch comes before the group", cfg: api.ConsumerConfig{MaxRequestBatch: 2, PriorityGroups: []string{"g"}, PriorityPolicy: api.PriorityOverflow},
			body: `{"batch":3}`, want: []string{"0 in  NATS/1.0 409 Exceeded MaxRequestBatch of 2|"}},
		{name: "max_expires", cfg: api.ConsumerConfig{MaxRequestExpires: 2 * time.Second}, body: `{"expires":5000000000}`,
			want: []string{"0 in  NATS/1.0 409 Exceeded MaxRequestExpires of 2s|"}},
		{name: "max_bytes limit", cfg: api.ConsumerConfig{MaxRequestMaxBytes: 100}, body: `{"max_bytes":500}`,
			want: []string{"0 in  NATS/1.0 409 Exceeded MaxRequestMaxBytes of 100|"}},
		{name: "push", cfg: api.ConsumerConfig{DeliverSubject: "d"}, body: "1", want: []string{"0 in  NATS/1.0 409 Consumer is push based|"}},
		{name: "headers only", cfg: api.ConsumerConfig{HeadersOnly: true}, body: "1", msgs: []string{"ab"},
			want: []string{"0 in s 1.1.1.T.0 NATS/1.0|Nats-Msg-Size: 2|"}},
		{name: "max_bytes of headers only", cfg: api.ConsumerConfig{HeadersOnly: true}, body: `{"batch":2,"max_bytes":100}`, msgs: []string{strings.Repeat("x", 200)},
			want: []string{"0 in s 1.1.1.T.0 NATS/1.0|Nats-Msg-Size: 200|"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, c.cfg, func(w *world) {
				w.publish("s", c.msgs...)
				w.pull("in", c.body)
				w.after(time.Second)
				w.want(c.want...)
			})
		})
	}
}

func TestPullWaits(t *testing.T) {
	bubble(t, api.ConsumerConfig{MaxWaiting: 2}, func(w *world) {
		w.pull("a", `{"batch":2,"expires":1000000000}`)
		w.pull("b", `{"batch":1,"expires":1000000000}`)
		w.pull("c", `{"batch":1,"expires":1000000000}`)
		w.want("0 c  NATS/1.0 409 Exceeded MaxWaiting|")
		w.pull("c", `{"batch":1,"expires":1000000000,"idle_heartbeat":500000000}`)
		w.want() // no status, so that the client pulls again only after missed heartbeats
		w.pull("c", `{"no_wait":true}`)
		w.want("0 c  NATS/1.0 404 No Messages|")
		w.publish("s", "1", "2", "3", "4")
		w.want("0 a s 1.1.1.T.3 1", "0 b s 1.2.2.T.2 2", "0 a s 1.3.3.T.1 3") // round robin
		w.set(func() { w.deaf["gone"] = true })
		w.pull("gone", "1")
		if n := w.run.Status().Waiting; n != 0 {
			t.Errorf("%d waiting pulls, want 0: the client is gone", n)
		}
		w.pull("d", "1")
		w.want("0 d s 1.4.4.T.0 4")
	})
}

// A client that is reconnecting keeps its pull, whatever the runner does meanwhile, and receives
// the messages that were stored in between.
func TestPullClientReturns(t *testing.T) {
	there := func(w *world, is bool) { w.set(func() { w.deaf["a"] = !is }) }
	bubble(t, api.ConsumerConfig{}, func(w *world) {
		w.pull("a", `{"batch":2,"expires":60000000000,"idle_heartbeat":1500000000}`)
		there(w, false)
		w.pull("b", `{"no_wait":true}`)
		w.want("0 b  NATS/1.0 404 No Messages|")
		w.after(2 * time.Second)
		there(w, true)
		w.publish("s", "1")
		w.after(returnGrace)
		w.want("2500 a s 1.1.1.T.0 1")
		there(w, false)
		w.publish("s", "2")
		w.after(time.Second)
		w.want()
		there(w, true)
		w.after(returnPause + returnGrace)
		w.want("4000 a  NATS/1.0 100 Idle Heartbeat|Nats-Last-Consumer: 1|Nats-Last-Stream: 1|", "4250 a s 1.2.2.T.0 2")
		w.pull("a", `{"expires":60000000000}`)
		there(w, false)
		w.run.Wake()
		w.after(absence)
		w.run.Wake()
		w.settle()
		there(w, true)
		w.publish("s", "3")
		w.want()
	})
	bubble(t, api.ConsumerConfig{InactiveThreshold: 2 * time.Second}, func(w *world) {
		w.pull("a", `{"expires":60000000000}`)
		w.after(1900 * time.Millisecond)
		there(w, false)
		w.after(200 * time.Millisecond)
		there(w, true)
		w.after(30 * time.Second)
		if w.ended() != 0 {
			t.Error("the consumer ended while its client was between two connections")
		}
	})
}

// A no_wait pull does not take messages that earlier pulls wait for, unless the clients of those
// pulls have disconnected.
func TestPullNoWaitBehindOthers(t *testing.T) {
	for _, c := range []struct {
		name   string
		before func(*world)
		want   []string
		acked  string
	}{
		{"they wait", func(*world) {}, []string{"0 b  NATS/1.0 408 Requests Pending|"}, "0 a s 1.2.2.T.0 2"},
		{"they are gone", func(w *world) { w.set(func() { w.deaf["a"] = true }) }, nil, "0 b s 1.2.2.T.0 2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, api.ConsumerConfig{AckPolicy: api.AckExplicit, MaxAckPending: 1}, func(w *world) {
				w.publish("s", "1", "2")
				w.pull("a", `{"batch":5,"expires":10000000000}`)
				w.want("0 a s 1.1.1.T.1 1")
				c.before(w)
				w.pull("b", `{"no_wait":true}`)
				w.want(c.want...)
				w.ack(1, 1, 1, "", "")
				w.want(c.acked)
			})
		})
	}
}

// The pulls of disconnected clients make room for other pulls. The runner also detects such a
// client when a heartbeat is due.
func TestPullClientGone(t *testing.T) {
	bubble(t, api.ConsumerConfig{MaxWaiting: 1}, func(w *world) {
		w.pull("a", `{"expires":10000000000}`)
		w.set(func() { w.deaf["a"] = true })
		w.pull("b", `{"expires":10000000000,"idle_heartbeat":1000000000}`)
		w.set(func() { w.deaf["b"] = true })
		w.after(time.Second)
		w.want()
		if n := w.run.Status().Waiting; n != 0 {
			t.Errorf("%d waiting pulls, want 0", n)
		}
	})
}

// A no_wait pull is refused if the waiting pulls request all available messages.
func TestPullRequestsPending(t *testing.T) {
	bubble(t, api.ConsumerConfig{MaxAckPending: 2}, func(w *world) {
		w.publish("s", "1", "2", "3", "4", "5")
		w.pull("a", `{"batch":4,"expires":1000000000}`)
		w.want("0 a s 1.1.1.T.4 1", "0 a s 1.2.2.T.3 2")
		w.pull("b", `{"batch":2,"no_wait":true}`)
		w.pull("c", `{"batch":1,"no_wait":true}`)
		w.pull("d", `{"batch":1,"no_wait":true,"expires":1000000000}`)
		w.want("0 c  NATS/1.0 408 Requests Pending|", "0 d  NATS/1.0 408 Requests Pending|")
		w.ack(1, 1, 1, "", "")
		w.ack(1, 2, 2, "", "")
		w.want("0 a s 1.3.3.T.2 3", "0 b s 1.4.4.T.1 4")
	})
}

// A pull that does not wait continues as acks make room for more, and ends when nothing is left.
func TestNoWaitBeyondMaxAckPending(t *testing.T) {
	for _, c := range []struct {
		name, body string
		end        string
	}{
		{"plain", `{"batch":9,"no_wait":true}`, "0 a  NATS/1.0 404 No Messages|"},
		{"expires", `{"batch":9,"no_wait":true,"expires":1000000000}`, "0 a  NATS/1.0 404 No Messages|"},
		{"full batch", `{"batch":5,"no_wait":true}`, ""},
		{"max_bytes", `{"batch":9,"no_wait":true,"max_bytes":100}`,
			"0 a  NATS/1.0 409 Message Size Exceeds MaxBytes|Nats-Pending-Messages: 7|Nats-Pending-Bytes: 20|"},
	} {
		t.Run(c.name, func(t *testing.T) {
			bubble(t, api.ConsumerConfig{MaxAckPending: 2}, func(w *world) {
				w.publish("s", "1", "2", "3", "4", "5")
				w.pull("a", c.body)
				want := []string{"0 a s 1.1.1.T.4 1", "0 a s 1.2.2.T.3 2", "0 a s 1.3.3.T.2 3", "0 a s 1.4.4.T.1 4", "0 a s 1.5.5.T.0 5"}
				w.want(want[:2]...)
				if c.name == "max_bytes" {
					want = want[:2]
				}
				for i := range uint64(3) {
					w.ack(1, i+1, i+1, "", "")
				}
				if c.end != "" {
					want = append(want, c.end)
				}
				w.want(want[2:]...)
			})
		})
	}
	bubble(t, api.ConsumerConfig{MaxAckPending: 2}, func(w *world) {
		w.publish("s", "1", "2", "3")
		w.pull("a", `{"batch":2,"no_wait":true}`)
		w.pull("b", `{"batch":2,"no_wait":true,"expires":1000000000}`)
		w.after(time.Second)
		w.want("0 a s 1.1.1.T.2 1", "0 a s 1.2.2.T.1 2", "1000 b  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 2|Nats-Pending-Bytes: 0|")
	})
	// The Python client fetches like this, and acknowledges messages only after the fetch has
	// returned.
	bubble(t, api.ConsumerConfig{MaxAckPending: 2}, func(w *world) {
		w.publish("s", "1", "2", "3")
		w.pull("a", `{"batch":3,"no_wait":true,"expires":1000000000,"idle_heartbeat":100000000}`)
		w.after(time.Second)
		w.want("0 a s 1.1.1.T.2 1", "0 a s 1.2.2.T.1 2", "100 a  NATS/1.0 404 No Messages|")
	})
}

// Before a no_wait pull is told that there are too few messages, the runner calls
// PullRequest.Again, which may submit the pull once more.
func TestPullAgain(t *testing.T) {
	bubble(t, api.ConsumerConfig{}, func(w *world) {
		w.publish("s", "1", "2")
		again := 0
		pull := func(body string, comes bool) {
			w.run.Pull(PullRequest{Reply: "a", Body: []byte(body), Again: func() bool { again++; return comes }})
			w.settle()
		}
		pull(`{"batch":1,"no_wait":true}`, true)
		w.want("0 a s 1.1.1.T.1 1")
		pull(`{"batch":2,"no_wait":true}`, true)
		w.want()
		pull(`{"batch":2,"no_wait":true}`, false)
		w.want("0 a s 1.2.2.T.0 2", "0 a  NATS/1.0 404 No Messages|")
		pull(`{"no_wait":true}`, true)
		w.want()
		if again != 3 {
			t.Errorf("asked %d times", again)
		}
	})
}

func TestPullPaused(t *testing.T) {
	until := time.Date(2000, 1, 1, 0, 0, 1, 0, time.UTC) // one second after a bubble's start
	bubble(t, api.ConsumerConfig{PauseUntil: &until}, func(w *world) {
		w.publish("s", "1")
		w.pull("a", `{"no_wait":true}`)
		w.pull("b", `{"expires":3000000000}`)
		w.want("0 a  NATS/1.0 404 No Messages|")
		w.after(time.Second)
		w.want("1000 b s 1.1.1.T.0 1")
	})
}

// An inbox with several pulls gets a single status when the runner closes.
func TestCloseReasons(t *testing.T) {
	for reason, want := range map[CloseReason][]string{
		CloseSilent:     nil,
		CloseDeleted:    {"0 a  NATS/1.0 409 Consumer Deleted|"},
		CloseLeadership: {"0 a  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 5|Nats-Pending-Bytes: 100|"},
		CloseShutdown:   {"0 a  NATS/1.0 409 Server Shutdown|Nats-Pending-Messages: 5|Nats-Pending-Bytes: 100|"},
	} {
		t.Run(string(reason), func(t *testing.T) {
			bubble(t, api.ConsumerConfig{}, func(w *world) {
				w.pull("a", `{"batch":3,"max_bytes":60,"expires":1000000000}`)
				w.pull("a", `{"batch":2,"max_bytes":40,"expires":1000000000}`)
				w.run.Close(reason)
				w.publish("s", "1")
				w.pull("b", "1")
				w.after(time.Minute)
				w.want(want...)
			})
		})
	}
}

func TestInactiveThreshold(t *testing.T) {
	bubble(t, api.ConsumerConfig{InactiveThreshold: 10 * time.Second}, func(w *world) {
		w.pull("a", `{"expires":3600000000000}`)
		w.after(time.Minute)
		w.set(func() { w.deaf["a"] = true })
		if w.ended() != 0 {
			t.Error("expired while a client waited")
		}
		w.after(20 * time.Second)
		if w.ended() == 0 {
			t.Error("the client of the only pull has gone, and the consumer stays")
		}
		w.want()
	})
}

// A consumer is kept while a client works on one of its messages, and is deleted when the inactive
// threshold has passed after that.
func TestInactiveWhileWorking(t *testing.T) {
	const threshold, wait = 5 * time.Second, 30 * time.Second
	for _, c := range []struct {
		name   string
		push   bool
		during func(*world)  // what happens after 20 s
		until  time.Duration // when the consumer was last used; 0: before
	}{
		{name: "the client is lost", until: wait},
		{name: "the client acks", during: func(w *world) { w.ack(1, 1, 1, "", "") }, until: 20 * time.Second},
		{name: "the client needs more time", during: func(w *world) { w.ack(1, 1, 1, "+WPI", "") }, until: 20*time.Second + wait},
		{name: "the client wants it again later", during: func(w *world) { w.ack(1, 1, 1, `-NAK {"delay":60000000000}`, "") }, until: 80 * time.Second},
		{name: "the client wants it again at once", during: func(w *world) { w.ack(1, 1, 1, "-NAK", "") }, until: 20 * time.Second},
		{name: "another runner takes over", during: (*world).takeOver, until: wait},
		{name: "the message is deleted", during: func(w *world) { w.store.remove(1); w.run.Stored(); w.settle() }, until: 20 * time.Second},
		{name: "a message is pushed", push: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := api.ConsumerConfig{AckPolicy: api.AckExplicit, InactiveThreshold: threshold, AckWait: wait}
			if c.push {
				cfg.DeliverSubject = "d"
			}
			bubble(t, cfg, func(w *world) {
				w.publish("s", "1")
				if c.push {
					w.set(func() { w.deaf["d"] = true })
					w.sched.InterestChanged("d")
				} else {
					w.pull("a", "1")
				}
				if len(w.lines()) != 1 {
					t.Error("the message was not delivered")
				}
				if c.during != nil {
					w.after(20 * time.Second)
					c.during(w)
				}
				w.after(time.Until(w.start.Add(c.until + threshold - time.Millisecond)))
				if w.ended() > 0 {
					t.Error("the consumer ended too early")
				}
				w.after(2 * time.Millisecond)
				if w.ended() != 1 {
					t.Error("the consumer did not end in time")
				}
			})
		})
	}
}

// A runner whose node has lost contact with the other nodes cannot know whether clients use its
// consumer, so it does not delete the consumer as inactive.
func TestInactiveWithoutContact(t *testing.T) {
	bubble(t, api.ConsumerConfig{InactiveThreshold: 5 * time.Second}, func(w *world) {
		w.set(func() { w.dead = true })
		w.after(time.Minute)
		if w.ended() > 0 {
			t.Error("the consumer ended")
		}
		w.set(func() { w.dead = false })
		w.after(10 * time.Second)
		if w.ended() == 0 {
			t.Error("the consumer stays")
		}
	})
}

func TestReadFailure(t *testing.T) {
	bubble(t, api.ConsumerConfig{}, func(w *world) {
		w.store.fail = errHeartbeat
		w.publish("s", "1")
		w.pull("a", "1")
		w.want()
		w.store.mu.Lock()
		w.store.fail = nil
		w.store.mu.Unlock()
		w.after(readRetry)
		w.want("1000 a s 1.1.1.T.0 1")
	})
}

func TestNotLive(t *testing.T) {
	bubble(t, api.ConsumerConfig{}, func(w *world) {
		w.set(func() { w.dead = true })
		w.publish("s", "1")
		w.pull("a", "1")
		w.after(time.Minute)
		w.want()
		w.set(func() { w.dead = false })
		w.run.Wake()
		w.want("60000 a s 1.1.1.T.0 1")
	})
}

// TestManyPending checks that the count of undelivered messages is a by-product of reading messages
// and needs no separate call. The count follows a change of the filter.
func TestManyPending(t *testing.T) {
	cfg := explicit()
	cfg.FilterSubject = "s.*"
	bubble(t, cfg, func(w *world) {
		for range 20_000 {
			w.store.add("s.a", "x")
		}
		for range 50 {
			w.publish("other", "x")
			w.pull("a", "1")
		}
		if n := w.store.counts; n > 2 {
			t.Errorf("counted %d times", n)
		}
		w.lines()
		cfg.FilterSubject = "s.b"
		w.run.Update(&cfg, nil)
		w.publish("s.b", "1", "2")
		w.pull("a", "1")
		w.want("0 a s.b 1.20051.51.T.1 1")
	})
}

// TestPullsOfHeldMessages ends a runner that has assigned messages to pulls but has not sent them
// yet. The clients get a status, or the next runner on the same node serves them.
func TestPullsOfHeldMessages(t *testing.T) {
	cfg := explicit()
	cfg.MaxDeliver = 5
	const changed = "0 a  NATS/1.0 408 Request Timeout|Nats-Pending-Messages: 1|Nats-Pending-Bytes: "
	for _, c := range []struct {
		body, closed string
		next         []string
	}{
		{"1", changed + "0|", []string{"0 a s 1.1.1.T.0 1"}},
		{`{"batch":1,"max_bytes":100}`, changed + "100|",
			[]string{"0 a s 1.1.1.T.0 1", "0 a  NATS/1.0 409 Batch Completed|Nats-Pending-Messages: 0|Nats-Pending-Bytes: 60|"}},
		{`{"batch":1,"no_wait":true}`, strings.Replace(changed, "408 Request Timeout", "409 Leadership Change", 1) + "0|", []string{"0 a s 1.1.1.T.0 1"}},
	} {
		begin := func(w *world) {
			w.publish("s", "1")
			w.set(func() { w.stalled = true })
			w.pull("a", c.body)
			w.pull("b", `{"batch":1,"no_wait":true}`)
			w.want()
			w.set(func() { w.stalled = false })
		}
		const none = "0 b  NATS/1.0 404 No Messages|"
		bubble(t, cfg, func(w *world) {
			begin(w)
			w.run.Close(CloseLeadership)
			w.want(none, c.closed)
		})
		bubble(t, cfg, func(w *world) {
			begin(w)
			w.replaceRunner()
			w.want(append([]string{none}, c.next...)...)
		})
	}
}

// TestPullGoesOnWithoutAckedMessage acknowledges an earlier delivery of a message while its
// redelivery to a pull waits for a commit. The pull gets another message, and is not ended before
// that.
func TestPullGoesOnWithoutAckedMessage(t *testing.T) {
	cfg := explicit()
	cfg.MaxDeliver, cfg.AckWait = 5, time.Second
	bubble(t, cfg, func(w *world) {
		w.publish("s", "1")
		w.pull("a", "1")
		w.after(time.Second)
		w.set(func() { w.wire, w.stalled = nil, true })
		w.pull("b", `{"batch":1,"max_bytes":100}`)
		w.ack(1, 1, 1, "", "")
		w.publish("s", "2")
		w.set(func() { w.stalled = false })
		w.commit()
		w.want("1000 b s 1.2.3.T.0 2", "1000 b  NATS/1.0 409 Batch Completed|Nats-Pending-Messages: 0|Nats-Pending-Bytes: 60|")
	})
}

// TestDueIsWhatTheNextPullGets checks that Status.Due counts the messages that wait for redelivery,
// after a client has left with all messages that max_ack_pending allows.
func TestDueIsWhatTheNextPullGets(t *testing.T) {
	bubble(t, api.ConsumerConfig{AckPolicy: api.AckExplicit, AckWait: time.Minute, MaxAckPending: 3}, func(w *world) {
		due := func(want int) {
			t.Helper()
			if got := w.run.Status(); got.Due != want {
				t.Errorf("%d messages are due, want %d", got.Due, want)
			}
		}
		w.publish("s", "1", "2", "3", "4")
		w.pull("a", "3")
		w.want("0 a s 1.1.1.T.3 1", "0 a s 1.2.2.T.2 2", "0 a s 1.3.3.T.1 3")
		due(0)
		w.after(time.Minute)
		due(3)
		w.ack(1, 1, 1, "", "")
		w.ack(1, 2, 2, "+WPI", "")
		due(1)
		w.pull("a", "1")
		w.want("60000 a s 2.3.4.T.1 3")
		due(0)
	})
}

func TestLastPullChangesNoResult(t *testing.T) {
	long := `{"group":"` + strings.Repeat("g", maxLastPull) + `"}`
	bodies := []string{"", "7", `{"batch":2}`, `{"batch":3}`, `{"no_wait":true}`, `{"batch":4,"expires":"x"}`, long}
	var last lastPull
	buffer := make([]byte, len(long)) // each body overwrites the one before it
	for _, first := range bodies {
		for _, second := range bodies {
			for _, body := range []string{first, second} {
				got, err := last.parse(buffer[:copy(buffer, body)])
				want, wantErr := parseNext([]byte(body))
				if got != want || (err == nil) != (wantErr == nil) {
					t.Errorf("%q, then %q: got %+v, %v; want %+v, %v", first, second, got, err, want, wantErr)
				}
			}
		}
	}
	if len(last.body) > maxLastPull {
		t.Errorf("a body of %d bytes is kept", len(last.body))
	}
}
