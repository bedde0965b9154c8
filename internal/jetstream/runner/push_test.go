package runner

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/wire"
)

func pushing() api.ConsumerConfig { return api.ConsumerConfig{DeliverSubject: "d"} }

func TestPushInterest(t *testing.T) {
	cfg := pushing()
	cfg.Heartbeat, cfg.AckPolicy = 200*time.Millisecond, api.AckNone
	bubble(t, cfg, func(w *world) {
		w.set(func() { w.deaf["d"] = true })
		w.run.Wake()
		w.publish("s", "1")
		w.after(time.Second)
		w.want()
		w.set(func() { w.deaf["d"] = false })
		w.sched.InterestChanged("d")
		w.want("1000 d s 1.1.1.T.0 1")
		w.after(450 * time.Millisecond)
		w.publish("s", "2")
		w.want("1200 d  NATS/1.0 100 Idle Heartbeat|Nats-Last-Consumer: 1|Nats-Last-Stream: 1|",
			"1400 d  NATS/1.0 100 Idle Heartbeat|Nats-Last-Consumer: 1|Nats-Last-Stream: 1|", "1450 d s 1.2.2.T.0 2")
		w.set(func() { w.deaf["d"] = true })
		w.sched.InterestChanged(">")
		w.publish("s", "3")
		w.after(interestPoll)
		w.want()
		// Polling makes up for a missed notification of the change in interest.
		w.set(func() { w.deaf["d"] = false })
		w.after(interestPoll)
		w.settle()
		if got := w.lines(); len(got) == 0 || !strings.HasSuffix(got[0], "d s 1.3.3.T.0 3") {
			t.Errorf("on the wire %q, want message 3 first", got)
		}
	})
}

// A reconnected MQTT client receives its unacknowledged messages again, although the deliver
// subject never lost its interest.
func TestMQTTClientIsBack(t *testing.T) {
	cfg := api.ConsumerConfig{DeliverSubject: "$MQTT.sub.x", AckPolicy: api.AckExplicit, AckWait: time.Hour}
	bubble(t, cfg, func(w *world) {
		w.publish("s", "1", "2", "3")
		w.want("0 $MQTT.sub.x s 1.1.1.T.2 1", "0 $MQTT.sub.x s 1.2.2.T.1 2", "0 $MQTT.sub.x s 1.3.3.T.0 3")
		w.ack(1, 2, 2, "", "")
		w.ack(0, 0, 0, "-NAK", "")
		w.want("0 $MQTT.sub.x s 2.1.4.T.0 1", "0 $MQTT.sub.x s 2.3.5.T.0 3")
	})
}

// When an MQTT client disconnects, its server naks its unacknowledged messages. Some naks may
// arrive before the interest ends, and cause useless redeliveries. The next connection still
// receives all messages in stream order (MQTT 4.6).
func TestMQTTClientIsBackInOrder(t *testing.T) {
	cfg := api.ConsumerConfig{DeliverSubject: "$MQTT.sub.x", AckPolicy: api.AckExplicit, AckWait: time.Hour}
	bubble(t, cfg, func(w *world) {
		w.publish("s", "1", "2", "3")
		w.settle()
		w.ack(1, 1, 1, "-NAK", "")
		w.settle()
		w.lines()
		w.set(func() { w.deaf["$MQTT.sub.x"] = true })
		w.sched.InterestChanged("$MQTT.sub.x")
		w.ack(1, 2, 2, "-NAK", "")
		w.ack(1, 3, 3, "-NAK", "")
		w.want()
		w.set(func() { w.deaf["$MQTT.sub.x"] = false })
		w.sched.InterestChanged("$MQTT.sub.x")
		w.want("0 $MQTT.sub.x s 3.1.5.T.0 1", "0 $MQTT.sub.x s 2.2.6.T.0 2", "0 $MQTT.sub.x s 2.3.7.T.0 3")
	})
}

// A mirror or source is told when its consumer is deleted. When the runner ends for another reason,
// the mirror or source creates a new consumer without being told.
func TestSourceIsToldOfDeletedConsumer(t *testing.T) {
	for reason, want := range map[CloseReason][]string{
		CloseDeleted:    {"0 d  NATS/1.0 409 Consumer Deleted|"},
		CloseLeadership: nil,
	} {
		t.Run(string(reason), func(t *testing.T) {
			cfg := pushing()
			cfg.Sourcing = true
			bubble(t, cfg, func(w *world) {
				w.run.Close(reason)
				w.want(want...)
			})
		})
	}
}

func TestPushQueueGroup(t *testing.T) {
	cfg := pushing()
	cfg.DeliverGroup = "g"
	bubble(t, cfg, func(w *world) {
		w.set(func() { w.noGroup["d g"] = true })
		w.publish("s", "1")
		w.want()
		w.set(func() { w.noGroup["d g"] = false })
		w.sched.InterestChanged("d")
		w.want("0 d s 1.1.1.T.0 NATS/1.0|Weir-Receipt: g||1")
		if !w.run.Status().PushBound {
			t.Error("not bound")
		}
	})
}

// Sync updates PushBound. If a consumer still appeared bound after its client had left, no other
// client could take that client's place.
func TestSyncLooksAtInterest(t *testing.T) {
	bubble(t, pushing(), func(w *world) {
		w.publish("s", "1")
		w.settle()
		for _, there := range []bool{false, true} {
			w.set(func() { w.deaf["d"] = !there })
			told := !there
			w.run.Sync(func() { told = w.run.Status().PushBound })
			w.commit()
			w.settle()
			if told != there {
				t.Errorf("bound: %t, want %t", told, there)
			}
		}
	})
}

func TestPushInactive(t *testing.T) {
	cfg := pushing()
	cfg.InactiveThreshold = time.Minute
	bubble(t, cfg, func(w *world) {
		w.after(time.Hour)
		w.set(func() { w.deaf["d"] = true })
		w.sched.InterestChanged("d")
		w.after(59 * time.Second)
		if n := w.ended(); n != 0 {
			t.Error("expired before its threshold")
		}
		w.after(2 * time.Second)
		if n := w.ended(); n != 1 {
			t.Errorf("asked %d times for its end, want 1", n)
		}
	})
}

func TestFlowControl(t *testing.T) {
	cfg := pushing()
	cfg.FlowControl, cfg.Heartbeat = true, time.Second
	bubble(t, cfg, func(w *world) {
		w.publish("s", strings.Split(strings.Repeat(strings.Repeat("x", 1000)+" ", 4000), " ")...)
		msgs, asked := 0, ""
		take := func() {
			asked = ""
			for _, line := range w.lines() {
				if f := strings.Fields(line); strings.Contains(line, "100 FlowControl Request") {
					asked = f[2]
				} else if f[2] == "s" {
					msgs++
				}
			}
		}
		take()
		if size := msgs * 1048; size < unansweredFlowWindow || size > unansweredFlowWindow+20_000 || asked == "" {
			t.Fatalf("%d bytes sent without a confirmation; asked %q", size, asked)
		}
		w.after(time.Second)
		w.want("1000 d  NATS/1.0 100 Idle Heartbeat|Nats-Last-Consumer: " + fmt.Sprint(msgs) +
			"|Nats-Last-Stream: " + fmt.Sprint(msgs) + "|Nats-Consumer-Stalled: " + asked + "|")
		w.run.FlowReply("$JS.FC.S.C.other", nil)
		w.want()
		lost := asked
		w.after(time.Second)
		take()
		if asked == "" || asked == lost {
			t.Fatalf("the request %q is repeated as %q", lost, asked)
		}
		for i := 0; asked != "" && i < 100; i++ {
			w.run.FlowReply(asked, nil)
			w.settle()
			take()
		}
		if msgs != 4001 {
			t.Errorf("%d messages, want all 4001", msgs)
		}
	})
}

// TestFlowWindow checks that the flow control window grows as large as a high-latency link needs,
// and stays small on a slow link, where it would delay other traffic.
func TestFlowWindow(t *testing.T) {
	for _, link := range []struct {
		rtt      time.Duration
		perMilli int // bandwidth in bytes per millisecond
		min, max int // expected bounds of the window
	}{
		{rtt: time.Millisecond, perMilli: 100_000, min: maxFlowWindow / 2, max: maxFlowWindow},
		{rtt: 600 * time.Millisecond, perMilli: 100_000, min: maxFlowWindow / 2, max: maxFlowWindow},
		{rtt: 100 * time.Millisecond, perMilli: 1250, min: 150_000, max: 700_000}, // 10 Mbit/s
		{rtt: 100 * time.Millisecond, perMilli: 150, min: minFlowWindow, max: 100_000},
	} {
		s := &pushState{window: firstCopyWindow, isCopy: true}
		s.adaptWindow(link.rtt + time.Duration(firstCopyWindow/2/link.perMilli)*time.Millisecond)
		for range 50 {
			s.adaptWindow(link.rtt + time.Duration(s.window/link.perMilli)*time.Millisecond)
		}
		for range 10 {
			if s.window < link.min || s.window > link.max {
				t.Errorf("%+v: the window is %d", link, s.window)
			}
			s.adaptWindow(link.rtt + time.Duration(s.window/link.perMilli)*time.Millisecond)
		}
	}
}

// TestFlowControlAcks checks that the answer to a flow control request acknowledges the messages
// that it reports as stored, and that no message is redelivered.
func TestFlowControlAcks(t *testing.T) {
	for _, heartbeat := range []time.Duration{time.Second, 20 * time.Second} {
		t.Run(heartbeat.String(), func(t *testing.T) { testFlowControlAcks(t, heartbeat) })
	}
}

// Rare heartbeats must not delay the acks of the last messages.
func testFlowControlAcks(t *testing.T, heartbeat time.Duration) {
	cfg := pushing()
	cfg.AckPolicy, cfg.AckWait, cfg.MaxAckPending = api.AckFlowControl, 0, 2
	cfg.FlowControl, cfg.Heartbeat = true, heartbeat
	bubble(t, cfg, func(w *world) {
		stored := func(seq string) []byte { return wire.HeaderBlock("Nats-Last-Stream", seq, "Nats-Last-Consumer", seq) }
		const request, beat = "NATS/1.0 100 FlowControl Request|", "NATS/1.0 100 Idle Heartbeat|Nats-Last-Consumer: %d|Nats-Last-Stream: %d|"
		flow := func(n int) string { return fmt.Sprintf("$JS.FC.S.C.%s-%d", strconv.FormatUint(w.run.Epoch(), 36), n) }
		w.publish("s", "1", "2", "3")
		w.want("0 d s 1.1.1.T.2 1", "0 d s 1.2.2.T.1 2", "0 d "+flow(1)+" "+request)
		w.after(time.Second)
		w.want("1000 d  " + fmt.Sprintf(beat, 2, 2) + "Nats-Consumer-Stalled: " + flow(1) + "|")
		w.run.FlowReply(flow(1), nil) // no position, so the next heartbeat repeats the request
		w.run.FlowReply(flow(1), stored("2"))
		w.want()
		w.after(time.Second)
		w.want("2000 d  "+fmt.Sprintf(beat, 2, 2), "2000 d "+flow(2)+" "+request)
		w.run.FlowReply(flow(2), stored("1"))
		w.want("2000 d s 1.3.3.T.0 3", "2000 d "+flow(3)+" "+request)
		w.run.FlowReply(flow(3), stored("3"))
		w.after(time.Second)
		w.want("3000 d  " + fmt.Sprintf(beat, 3, 3))
		w.after(heartbeat)
		w.want(fmt.Sprintf("%d d  "+beat, 3000+heartbeat.Milliseconds(), 3, 3))
	})
}

func TestRateLimit(t *testing.T) {
	cfg := pushing()
	cfg.RateLimit = 8000 // 1000 bytes a second
	bubble(t, cfg, func(w *world) {
		w.publish("s", strings.Repeat("x", 455), strings.Repeat("y", 455), strings.Repeat("z", 455))
		w.after(10 * time.Second)
		var at []string
		for _, line := range w.lines() {
			at = append(at, strings.Fields(line)[0])
		}
		if got := strings.Join(at, " "); got != "0 484 978" {
			t.Errorf("delivered at %s ms", got)
		}
	})
}

func TestReplayOriginal(t *testing.T) {
	cfg := pushing()
	cfg.ReplayPolicy = api.ReplayOriginal
	cfg.AckPolicy = api.AckNone
	bubble(t, cfg, func(w *world) {
		w.set(func() { w.deaf["d"] = true })
		w.publish("s", "1")
		w.after(300 * time.Millisecond)
		w.publish("s", "2")
		w.after(700 * time.Millisecond)
		w.publish("s", "3")
		w.set(func() { w.deaf["d"] = false })
		w.run.Wake()
		w.after(time.Minute)
		w.want("1000 d s 1.1.1.T.2 1", "1300 d s 1.2.2.T.1 2", "2000 d s 1.3.3.T.0 3")
	})
}

func TestPushPaused(t *testing.T) {
	cfg := pushing()
	until := time.Date(2000, 1, 1, 0, 0, 1, 0, time.UTC)
	cfg.Heartbeat, cfg.PauseUntil = 400*time.Millisecond, &until
	bubble(t, cfg, func(w *world) {
		w.publish("s", "1")
		w.after(1100 * time.Millisecond)
		beat := " d  NATS/1.0 100 Idle Heartbeat|Nats-Last-Consumer: 0|Nats-Last-Stream: 0|"
		w.want("400"+beat, "800"+beat, "1000 d s 1.1.1.T.0 1")
		// An update can pause or resume the consumer, and can change its deliver subject.
		cfg := w.cfg
		later := until.Add(time.Hour)
		cfg.PauseUntil = &later
		w.run.Update(&cfg, nil)
		w.publish("s", "2")
		w.want()
		cfg.PauseUntil, cfg.DeliverSubject = nil, "e"
		w.run.Update(&cfg, nil)
		w.want("1100 e s 1.2.2.T.0 2")
	})
}

func TestLastPerSubject(t *testing.T) {
	bubble(t, api.ConsumerConfig{DeliverPolicy: api.DeliverLastPerSubject, AckPolicy: api.AckExplicit}, func(w *world) {
		w.store.add("s.a", "1")
		w.store.add("s.b", "2")
		w.store.add("s.a", "3")
		w.store.add("s.c", "4")
		w.state.LastPerSubject = 4
		w.takeOver()
		w.publish("s.b", "5")
		w.pull("a", "10")
		w.want("0 a s.b 1.2.1.T.3 2", "0 a s.a 1.3.2.T.2 3", "0 a s.c 1.4.3.T.1 4", "0 a s.b 1.5.4.T.0 5")
	})
}

// TestLastOfManyMessages checks that a last_per_subject consumer does not read all the superseded
// messages when it starts.
func TestLastOfManyMessages(t *testing.T) {
	bubble(t, api.ConsumerConfig{DeliverPolicy: api.DeliverLastPerSubject, AckPolicy: api.AckExplicit}, func(w *world) {
		for i := range 10_000 {
			w.store.add(fmt.Sprint("s.", i%2), "x")
		}
		w.state.LastPerSubject = 10_000
		w.takeOver()
		w.store.looked = 0
		w.pull("a", "2")
		w.want("0 a s.0 1.9999.1.T.1 x", "0 a s.1 1.10000.2.T.0 x")
		if n := w.store.looked; n > 10 {
			t.Errorf("%d messages were looked at for 2", n)
		}
	})
}

// If the index fails to report the last message of each subject, delivery waits until the index
// works again.
func TestLastPerSubjectUnreadable(t *testing.T) {
	bubble(t, api.ConsumerConfig{DeliverPolicy: api.DeliverLastPerSubject, AckPolicy: api.AckExplicit}, func(w *world) {
		w.store.add("s.a", "1")
		w.store.add("s.a", "2")
		w.state.LastPerSubject = 2
		w.store.failLast = errors.New("checksum differs")
		w.takeOver()
		w.pull("a", "10")
		w.want()
		w.store.mu.Lock()
		w.store.failLast = nil
		w.store.mu.Unlock()
		time.Sleep(2 * readRetry) // in virtual time
		w.want("1000 a s.a 1.2.1.T.0 2")
	})
}

func TestFilters(t *testing.T) {
	cfg := explicit()
	cfg.FilterSubjects = []string{"s.a", "s.c"}
	bubble(t, cfg, func(w *world) {
		for i, subj := range []string{"s.a", "s.b", "s.c", "s.b", "s.a"} {
			w.store.add(subj, fmt.Sprint(i+1))
		}
		w.run.Stored()
		w.pull("a", "2")
		w.publish("s.c", "6")
		w.publish("s.b", "7")
		w.pull("a", `{"batch":9,"no_wait":true}`)
		w.want("0 a s.a 1.1.1.T.2 1", "0 a s.c 1.3.2.T.1 3", "0 a s.a 1.5.3.T.1 5", "0 a s.c 1.6.4.T.0 6", "0 a  NATS/1.0 404 No Messages|")
	})
}

// TestWatchOfBusyBucket runs a last_per_subject consumer while its messages are constantly removed.
// The pending messages are not recounted for each delivery, and only the last delivery reports that
// none are pending.
func TestWatchOfBusyBucket(t *testing.T) {
	cfg := api.ConsumerConfig{DeliverPolicy: api.DeliverLastPerSubject, FilterSubject: "k.*", AckPolicy: api.AckNone}
	bubble(t, cfg, func(w *world) {
		const keys = 2000
		for i := range keys {
			w.store.add(fmt.Sprint("k.", i), "x")
		}
		w.state.LastPerSubject = keys
		w.takeOver()
		replace := func(i int) {
			w.store.remove(uint64(i + 1))
			w.store.add(fmt.Sprint("other.", i), "x")
		}
		w.store.looked = 0
		got, ends := 0, 0
		w.onMsg = func(_, ack string) {
			got++
			if strings.HasSuffix(ack, ".0") {
				ends++
			}
			if got%2 == 0 {
				replace(got * 7 % keys)
			}
		}
		for range keys {
			w.run.Stored()
			w.pull("a", "1")
		}
		if left := w.run.pendingCount(); left != 0 || ends != 1 || got < keys/2 {
			t.Errorf("%d messages came, %d times the last one, %d are to come", got, ends, left)
		}
		if n := w.store.looked; n > 10*keys {
			t.Errorf("%d messages were looked at for %d", n, keys)
		}
	})
}

// TestNewRunnerSleeps changes the interest in a deliver subject before the runner was woken for the
// first time. That starts no turn, which would race with the code that builds the runner.
func TestNewRunnerSleeps(t *testing.T) {
	bubble(t, api.ConsumerConfig{AckPolicy: api.AckExplicit, DeliverSubject: "to"}, func(w *world) {
		w.run.Close(CloseSilent)
		w.settle()
		w.store.add("s", "a")
		w.run = w.appoint()
		w.sched.InterestChanged("to")
		w.want()
		w.run.Wake()
		w.want("0 to s 1.1.1.T.0 a")
	})
}
