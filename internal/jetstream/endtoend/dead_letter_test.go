package endtoend

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/monitoring/monitor"
	"weir/internal/protocol/api"
	"weir/internal/server"
	"weir/internal/server/servertest"
)

// deadLetters is a work queue with a consumer, and the stream of its dead letters.
type deadLetters struct {
	*servertest.APICluster
	ctx      context.Context
	js       jetstream.JetStream
	queue    string
	dead     string
	consumer jetstream.Consumer
}

func newDeadLetters(t *testing.T, name string, replicas int, change ...func(*api.StreamConfig)) *deadLetters {
	r := servertest.StartAPICluster(t, 3)
	js, err := jetstream.New(r.App, jetstream.WithDefaultTimeout(basetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
	t.Cleanup(cancel)
	d := &deadLetters{APICluster: r, ctx: ctx, js: js, queue: name, dead: name + "DEAD"}
	r.Stream(d.queue, replicas, func(c *api.StreamConfig) { c.Retention = api.WorkQueueRetention })
	r.Stream(d.dead, replicas, change...)
	d.consumer = d.create(jetstream.ConsumerConfig{MaxDeliver: 2, AckWait: basetest.Patience}, nil)
	return d
}

// create makes the consumer; options are <name>=<value>.
func (d *deadLetters) create(cfg jetstream.ConsumerConfig, options []string) jetstream.Consumer {
	d.T.Helper()
	cfg.Durable, cfg.AckPolicy = "workers", jetstream.AckExplicitPolicy
	cfg.Metadata = map[string]string{"weir.dead_letter": d.dead + ".box"}
	for _, o := range options {
		name, value, _ := strings.Cut(o, "=")
		cfg.Metadata[name] = value
	}
	c, err := d.js.CreateOrUpdateConsumer(d.ctx, d.queue, cfg)
	if err != nil {
		d.T.Fatal(err)
	}
	return c
}

func (d *deadLetters) send(data string, headers ...string) {
	d.T.Helper()
	m := nats.NewMsg(d.queue + ".in")
	m.Data = []byte(data)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, "=")
		m.Header.Set(name, value)
	}
	if _, err := d.js.PublishMsg(d.ctx, m); err != nil {
		d.T.Fatal(err)
	}
}

func (d *deadLetters) next() jetstream.Msg {
	d.T.Helper()
	m, err := d.consumer.Next(jetstream.FetchMaxWait(basetest.Patience))
	if err != nil {
		d.T.Fatal(err)
	}
	return m
}

// letters waits until want dead letters are stored, and returns the last letter.
func (d *deadLetters) letters(want uint64) *jetstream.RawStreamMsg {
	d.T.Helper()
	d.Until(strconv.FormatUint(want, 10)+" letters", func() bool { return d.Info(d.dead).State.Msgs >= want })
	if n := d.Info(d.dead).State.Msgs; n != want {
		d.T.Errorf("%d letters, want %d", n, want)
	}
	s, err := d.js.Stream(d.ctx, d.dead)
	if err != nil {
		d.T.Fatal(err)
	}
	m, err := s.GetLastMsgForSubject(d.ctx, d.dead+".box")
	if err != nil {
		d.T.Fatal(err)
	}
	return m
}

func (d *deadLetters) status() *api.ConsumerInfo {
	d.T.Helper()
	doc := new(api.ConsumerInfo)
	d.Must(d.App, "CONSUMER.INFO."+d.queue+".workers", nil).Into(d.T, doc)
	return doc
}

// TestDeadLetters checks that a message that a consumer gives up is stored as a dead letter.
func TestDeadLetters(t *testing.T) {
	for _, c := range []struct {
		name     string
		replicas int
		giveUp   func(d *deadLetters)
		reason   string
		times    string
	}{
		{"DLM", 3, func(d *deadLetters) {
			d.create(jetstream.ConsumerConfig{MaxDeliver: 2, AckWait: 100 * time.Millisecond}, nil)
			d.next()
			d.next()
		}, "max_deliver", "2"},
		{"DLT", 1, func(d *deadLetters) { d.mustDo(d.next().TermWithReason("no\r\nsuch: customer")) }, "terminated: no  such: customer", "1"},
		{"DLN", 3, func(d *deadLetters) { d.mustDo(d.next().Term()) }, "terminated", "1"},
	} {
		virtualtest.Case(t, c.name, func(t *testing.T) {
			d := newDeadLetters(t, c.name, c.replicas)
			d.send("one", "Kind=x", "Nats-Msg-Id=1", "Weir-Dead-Reason=forged")
			c.giveUp(d)
			m := d.letters(1)
			if string(m.Data) != "one" || m.Header.Get("Kind") != "x" || m.Header.Get("Nats-Msg-Id") != "1" {
				t.Errorf("letter %s %v", m.Data, m.Header)
			}
			for name, want := range map[string]string{
				"Stream": d.queue, "Consumer": "workers", "Subject": d.queue + ".in", "Sequence": "1", "Deliveries": c.times, "Reason": c.reason,
			} {
				if got := m.Header.Values("Weir-Dead-" + name); len(got) != 1 || got[0] != want {
					t.Errorf("%s is %q, want %q", name, got, want)
				}
			}
			if at, err := time.Parse(time.RFC3339Nano, m.Header.Get("Weir-Dead-Time")); err != nil || time.Since(at).Abs() > time.Minute {
				t.Errorf("time %s, %v", at, err)
			}
			d.Until("the message is gone from the work queue", func() bool { return d.Info(d.queue).State.Msgs == 0 })
			if i := d.status(); i.NumAckPending != 0 || i.DeadLetters == nil || i.DeadLetters.Waiting != 0 {
				t.Errorf("consumer %+v", i)
			}
			// The letter can be returned only once, and the returned message can be given up again.
			ret := new(api.StreamMsgReturnResponse)
			d.Must(d.App, "STREAM.MSG.RETURN."+d.dead, api.StreamMsgReturnRequest{Seq: m.Sequence}).Into(t, ret)
			if ret.Returned != 1 || d.Info(d.dead).State.Msgs != 0 {
				t.Errorf("answer %+v, %d letters left", ret, d.Info(d.dead).State.Msgs)
			}
			d.Refused(d.App, "STREAM.MSG.RETURN."+d.dead, api.StreamMsgReturnRequest{Seq: m.Sequence}, 10037)
			again := d.next()
			if again.Subject() != d.queue+".in" || string(again.Data()) != "one" || again.Headers().Get("Kind") != "x" {
				t.Errorf("came back as %s %s %v", again.Subject(), again.Data(), again.Headers())
			}
			for name := range again.Headers() {
				if strings.HasPrefix(name, "Weir-Dead-") {
					t.Errorf("header %s came back", name)
				}
			}
			d.mustDo(again.Term())
			if m := d.letters(1); m.Header.Get("Weir-Dead-Sequence") != "2" {
				t.Errorf("second letter %v", m.Header)
			}
		})
	}
}

func (d *deadLetters) mustDo(err error) {
	d.T.Helper()
	if err != nil {
		d.T.Fatal(err)
	}
}

// TestDeadLetterNeedsStream checks that a consumer is refused if no stream stores its dead letter
// subject, or if its dead letter options are invalid.
func TestDeadLetterNeedsStream(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("DNS", 1)
		r.Stream("DNSM", 1, func(c *api.StreamConfig) { c.Subjects, c.Mirror = nil, &api.StreamSource{Name: "DNS"} })
		for options, want := range map[string]string{
			"weir.dead_letter=nobody.listens": "no stream takes the subject nobody.listens",
			"weir.dead_letter=DNSM":           "no stream takes the subject DNSM",
			"weir.dead_letter=DNS.a":          "its own dead letters",
			"weir.dead_letter=DNS.*":          "without wildcards",
			"weir.dead_letter=":               "",
			"weir.dead_letter_expired=true":   "needs weir.dead_letter",
			"weir.dead_letter=DNS.b filter=DNS.a weir.dead_letter_expired=1":    "want true or false",
			"weir.dead_letter=DNS.b filter=DNS.a weir.dead_letters=1":           "weir.dead_letters",
			"weir.dead_letter=DNS.b filter=DNS.a ack=none":                      "ack_policy explicit",
			"weir.dead_letter=DNS.b filter=DNS.a":                               "",
			"weir.dead_letter=DNS.b filter=DNS.a weir.order_by=subject":         "",
			"weir.dead_letter=DNS.b filter=DNS.a weir.dead_letter_expired=true": "",
		} {
			cfg := api.ConsumerConfig{Name: "c", Durable: "c", AckPolicy: api.AckExplicit, Metadata: map[string]string{}}
			for _, option := range strings.Fields(options) {
				switch name, value, _ := strings.Cut(option, "="); name {
				case "ack":
					cfg.AckPolicy = api.AckNone
				case "filter":
					cfg.FilterSubject = value
				default:
					cfg.Metadata[name] = value
				}
			}
			a := r.Ask(r.App, "CONSUMER.DURABLE.CREATE.DNS.c", api.ConsumerCreateRequest{Stream: "DNS", Config: cfg})
			if (a.Error == nil) != (want == "") || a.Error != nil && !strings.Contains(a.Error.Description, want) {
				t.Errorf("%s: want %q, got %s", options, want, a.Raw)
			}
			if a.Error == nil {
				r.Must(r.App, "CONSUMER.DELETE.DNS.c", nil)
			}
		}
	})
}

// TestDeadLetterStreamRefuses checks that a given-up message is kept while its letter cannot be
// stored. That message is not redelivered, but other messages are delivered. Consumer info and an
// advisory report the reason.
func TestDeadLetterStreamRefuses(t *testing.T) {
	for _, c := range []struct {
		name   string
		refuse func(d *deadLetters)
		reason string
		mend   func(d *deadLetters)
	}{
		{"DRF", func(d *deadLetters) {
			d.Must(d.App, "STREAM.UPDATE."+d.dead, d.changed(func(c *api.StreamConfig) { c.MaxMsgs, c.Discard = 1, api.DiscardNew }))
			d.Publish(d.dead+".other", 1)
		}, "maximum messages exceeded", func(d *deadLetters) { d.Must(d.App, "STREAM.PURGE."+d.dead, nil) }},
		{"DRD", func(d *deadLetters) { d.Must(d.App, "STREAM.DELETE."+d.dead, nil) }, "no stream takes the subject", func(d *deadLetters) { d.Stream(d.dead, 3) }},
		{"DRS", func(d *deadLetters) {
			d.Must(d.App, "STREAM.UPDATE."+d.dead, d.changed(func(c *api.StreamConfig) { c.MaxMsgSize = 1 }))
		}, "message size exceeds maximum", func(d *deadLetters) {
			d.Must(d.App, "STREAM.UPDATE."+d.dead, d.changed(func(c *api.StreamConfig) { c.MaxMsgSize = -1 }))
		}},
	} {
		virtualtest.Case(t, c.name, func(t *testing.T) {
			d := newDeadLetters(t, c.name, 3)
			d.mustDo(d.js.DeleteConsumer(d.ctx, d.queue, "workers"))
			d.consumer = d.create(jetstream.ConsumerConfig{MaxDeliver: 2, AckWait: servertest.TestTime}, []string{"weir.order_by=header:Key"})
			advisories, err := d.App.SubscribeSync("$JS.EVENT.ADVISORY.CONSUMER.DEAD_LETTER_FAILED." + d.queue + ".workers")
			d.mustDo(err)
			d.mustDo(d.App.Flush())
			c.refuse(d)
			d.send("bad", "Key=a")
			d.mustDo(d.next().Term())
			d.Until("the reason is known", func() bool {
				i := d.status()
				return i.DeadLetters.Waiting == 1 && strings.Contains(i.DeadLetters.Error, c.reason)
			})
			if text := d.status().Config.Metadata["weir.status.dead_letters_error"]; !strings.Contains(text, c.reason) {
				t.Errorf("the command line shows %q", text)
			}
			d.Until("a server's health has the reason", func() bool {
				return slices.ContainsFunc(d.Servers, func(s *server.Server) bool {
					return slices.ContainsFunc(s.Monitor().Healthz(monitor.HealthzOptions{Details: true}).Errors, func(e monitor.HealthError) bool {
						return e.Stream == d.queue && e.Consumer == "workers" && strings.Contains(strings.ToLower(e.Error), c.reason)
					})
				})
			})
			if m, err := advisories.NextMsg(basetest.Patience); err != nil || !strings.Contains(string(m.Data), c.reason) {
				t.Errorf("advisory %v, %v", m, err)
			}
			d.send("behind", "Key=a")
			d.send("other", "Key=b")
			if m := d.next(); string(m.Data()) != "other" {
				t.Errorf("delivered %s", m.Data())
			} else {
				d.mustDo(m.DoubleAck(d.ctx))
			}
			if i := d.status(); i.NumAckPending != 1 {
				t.Errorf("%d messages pending", i.NumAckPending)
			}
			// The next runner does not redeliver the message either.
			d.Must(d.App, "CONSUMER.LEADER.STEPDOWN."+d.queue+".workers", nil)
			if m, err := d.consumer.Next(jetstream.FetchMaxWait(300 * time.Millisecond)); err == nil {
				t.Errorf("delivered %s", m.Data())
			}
			c.mend(d)
			d.letters(1)
			if m := d.next(); string(m.Data()) != "behind" {
				t.Errorf("delivered %s", m.Data())
			}
		})
	}
}

// changed returns the configuration of the dead letter stream after applying change to it.
func (d *deadLetters) changed(change func(*api.StreamConfig)) *api.StreamConfig {
	cfg := d.Info(d.dead).Config
	change(&cfg)
	return &cfg
}

// TestDeadLetterExpired checks that a message becomes a dead letter if a limit removes it from its
// stream while a client works on it.
func TestDeadLetterExpired(t *testing.T) {
	for _, c := range []struct {
		name, reason string
		limit        func(*api.StreamConfig)
		more         int  // number of messages published after the removed message
		lowered      bool // the limit is set after the messages are stored
	}{
		{"DXA", "expired", func(c *api.StreamConfig) { c.MaxAge, c.Duplicates = time.Second, time.Second }, 0, true},
		{"DXM", "evicted", func(c *api.StreamConfig) { c.MaxMsgs = 2 }, 2, false},
		{"DXS", "evicted", func(c *api.StreamConfig) { c.MaxMsgsPer = 1 }, 1, false},
		{"DXL", "evicted", func(c *api.StreamConfig) { c.MaxMsgsPer = 1 }, 3, true},
	} {
		for _, order := range []string{"", "weir.order_by=subject"} {
			virtualtest.Case(t, c.name+order, func(t *testing.T) {
				name := c.name + strings.ToUpper(order[:min(len(order), 4)])
				d := newDeadLetters(t, name, 3)
				d.Must(d.App, "STREAM.DELETE."+name, nil)
				if c.lowered {
					d.Stream(name, 3)
				} else {
					d.Stream(name, 3, c.limit)
				}
				options := []string{"weir.dead_letter_expired=true"}
				if order != "" {
					options = append(options, order)
				}
				d.consumer = d.create(jetstream.ConsumerConfig{AckWait: servertest.TestTime}, options)
				d.send("one")
				m := d.next()
				for range c.more {
					d.send("more")
				}
				if c.lowered {
					cfg := d.Info(name).Config
					c.limit(&cfg)
					d.Must(d.App, "STREAM.UPDATE."+name, &cfg)
				}
				letter := d.letters(1)
				if string(letter.Data) != "one" || letter.Header.Get("Weir-Dead-Reason") != c.reason || letter.Header.Get("Weir-Dead-Deliveries") != "1" {
					t.Errorf("letter %s %v", letter.Data, letter.Header)
				}
				ctx, cancel := context.WithTimeout(d.ctx, time.Second)
				if err := m.DoubleAck(ctx); err == nil {
					t.Error("an ack is confirmed whose message has a letter")
				}
				cancel()
				d.Until("nothing is pending", func() bool { i := d.status(); return i.NumAckPending == 0 && i.DeadLetters.Waiting == 0 })
				d.letters(1)
				if c.more > 0 && string(d.next().Data()) != "more" {
					t.Error("the next message was not delivered")
				}
			})
		}
	}
}

// TestDeadLetterOptionChanges lets a letter wait because the dead letter stream refuses it. Then it
// changes the dead letter subject, or deletes the message.
func TestDeadLetterOptionChanges(t *testing.T) {
	for _, c := range []struct {
		name    string
		change  func(d *deadLetters)
		letters uint64 // letters expected in the other dead letter stream
		left    uint64 // messages in the queue
	}{
		{"DCS", func(d *deadLetters) {
			d.create(jetstream.ConsumerConfig{MaxDeliver: 2}, []string{"weir.dead_letter=" + d.queue + "OTHER.box"})
		}, 1, 0},
		{"DCM", func(d *deadLetters) { d.Must(d.App, "STREAM.MSG.DELETE."+d.queue, api.StreamMsgDeleteRequest{Seq: 1}) }, 0, 0},
		{"DCP", func(d *deadLetters) { d.Must(d.App, "STREAM.PURGE."+d.queue, nil) }, 0, 0},
	} {
		for _, order := range []string{"", "weir.order_by=subject"} {
			if order != "" && c.name == "DCS" {
				continue // an update cannot drop order_by, so this case runs only without it
			}
			virtualtest.Case(t, c.name+order, func(t *testing.T) {
				d := newDeadLetters(t, c.name+strings.ToUpper(order[:min(len(order), 4)]), 3, func(c *api.StreamConfig) { c.MaxMsgSize = 1 })
				d.Stream(d.queue+"OTHER", 1)
				if order != "" {
					d.mustDo(d.js.DeleteConsumer(d.ctx, d.queue, "workers"))
					d.consumer = d.create(jetstream.ConsumerConfig{MaxDeliver: 2}, []string{order})
				}
				d.send("bad")
				d.mustDo(d.next().Term())
				d.Until("the letter waits", func() bool { return d.status().DeadLetters.Error != "" })
				c.change(d)
				d.Until("nothing is pending", func() bool { return d.status().NumAckPending == 0 })
				d.Until("the other stream has the letter", func() bool { return d.Info(d.queue+"OTHER").State.Msgs == c.letters })
				d.Until("the queue has what is left", func() bool { return d.Info(d.queue).State.Msgs == c.left })
				d.send("next")
				if m := d.next(); string(m.Data()) != "next" {
					t.Errorf("delivered %s", m.Data())
				}
			})
		}
	}
}

// TestDeadLetterCopiesAreBounded evicts messages while clients work on them and the dead letter
// stream is full. The consumer stops at max_ack_pending, and continues when that stream has room.
func TestDeadLetterCopiesAreBounded(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		d := newDeadLetters(t, "DCB", 3, func(c *api.StreamConfig) { c.MaxMsgs, c.Discard = 1, api.DiscardNew })
		d.Publish(d.dead+".other", 1)
		d.Must(d.App, "STREAM.DELETE."+d.queue, nil)
		d.Stream(d.queue, 3, func(c *api.StreamConfig) { c.MaxMsgs = 2 })
		d.consumer = d.create(jetstream.ConsumerConfig{AckWait: servertest.TestTime, MaxAckPending: 3}, []string{"weir.dead_letter_expired=true"})
		for range 3 {
			d.send("work")
			d.next()
		}
		for range 10 {
			d.send("more")
		}
		d.Until("the copies wait", func() bool { return d.status().DeadLetters.Waiting == 3 })
		if m, err := d.consumer.Next(jetstream.FetchMaxWait(300 * time.Millisecond)); err == nil {
			t.Errorf("delivered %s", m.Data())
		}
		if n := d.status().NumAckPending; n != 3 {
			t.Errorf("%d messages pending", n)
		}
		d.Must(d.App, "STREAM.UPDATE."+d.dead, d.changed(func(c *api.StreamConfig) { c.MaxMsgs = -1 }))
		d.letters(4)
		d.next()
	})
}

// TestKeyIsFreeAfterItsMessageLeft gives up a message that was removed from its stream while a
// client had it. No dead letter is stored, and the next message of the same key is delivered.
func TestKeyIsFreeAfterItsMessageLeft(t *testing.T) {
	for _, c := range []struct {
		name     string
		replicas int
		leave    func(d *deadLetters)
	}{
		{"KFD", 1, func(d *deadLetters) { d.Must(d.App, "STREAM.MSG.DELETE."+d.queue, api.StreamMsgDeleteRequest{Seq: 1}) }},
		{"KFP", 3, func(d *deadLetters) { d.Must(d.App, "STREAM.PURGE."+d.queue, nil) }},
		{"KFL", 3, func(d *deadLetters) {
			cfg := d.Info(d.queue).Config
			cfg.MaxMsgsPer = 1
			d.Must(d.App, "STREAM.UPDATE."+d.queue, cfg)
			d.send("other")
		}},
	} {
		for _, giveUp := range []string{"terminated", "no ack"} {
			virtualtest.Case(t, c.name+" "+giveUp, func(t *testing.T) {
				d := newDeadLetters(t, c.name+giveUp[:1], c.replicas)
				d.mustDo(d.js.DeleteConsumer(d.ctx, d.queue, "workers"))
				d.consumer = d.create(jetstream.ConsumerConfig{MaxDeliver: 1, AckWait: 300 * time.Millisecond}, []string{"weir.order_by=subject"})
				d.send("one")
				m := d.next()
				c.leave(d)
				if giveUp == "terminated" {
					d.mustDo(m.Term())
				}
				d.send("two")
				for string(m.Data()) != "two" {
					m = d.next()
					d.mustDo(m.Ack())
				}
			})
		}
	}
}
