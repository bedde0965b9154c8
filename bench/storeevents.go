package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/procs"
)

// eventsOfEntity is how many messages each subject of the stream of events gets.
const eventsOfEntity = 5

// eventSubject spreads the events of an entity over a few thousand messages. An entity has one of
// four kinds, one of a thousand tenants, and an id that is in no order, as a UUID is.
func eventSubject(i int) string {
	const active, tenants = 1000, 1000
	entity := uint64(i/(eventsOfEntity*active)*active + i%active)
	id := (entity + 1) * 0x9e3779b97f4a7c15
	kinds := [...]string{"order", "user", "cart", "bill"}
	return fmt.Sprintf("ev.%s.t%d.%016x", kinds[entity%4], id>>32%tenants, id)
}

// eventLimits are the values of -by. Each sets a limit that the stream has just reached. took is
// how long its messages took to arrive.
var eventLimits = map[string]func(c *jetstream.StreamConfig, now jetstream.StreamState, took time.Duration){
	"max_msgs": func(c *jetstream.StreamConfig, now jetstream.StreamState, _ time.Duration) {
		c.MaxMsgs = int64(now.Msgs)
	},
	"max_bytes": func(c *jetstream.StreamConfig, now jetstream.StreamState, _ time.Duration) {
		c.MaxBytes = int64(now.Bytes)
	},
	"max_age": func(c *jetstream.StreamConfig, _ jetstream.StreamState, took time.Duration) { c.MaxAge = took },
}

// eventsFigures is the data of the template "events".
type eventsFigures struct {
	setting
	Events, Entities, Flags string
	Size                    int
	Table                   []string
}

var eventsSection = regexp.MustCompile(`(?ms)^## A large stream\n.*?^## `)

// writeEvents puts the table into performance.md, without the rows of processor time.
func (o *storeOptions) writeEvents(ctx context.Context, root string, t *storeTable) error {
	setting, err := o.setting(ctx)
	if err != nil {
		return err
	}
	return writeSection(root, eventsSection, "events", eventsFigures{
		setting: setting, Size: o.size,
		Events: thousands(float64(o.events)), Entities: thousands(float64(o.events / eventsOfEntity)),
		Flags: fmt.Sprintf("-events %d -size %d -by %s -rounds %d", o.events, o.size, strings.Join(o.by, ","), o.rounds),
		Table: slices.DeleteFunc(t.lines(), func(line string) bool { return strings.Contains(line, "processor time") }),
	})
}

// eventsTrial is the part of `bench store` with one stream that has run for long.
type eventsTrial struct {
	*storeTrial
	nc   *nats.Conn
	js   jetstream.JetStream
	sent int
}

// events fills the stream, turns it over once at each limit, and then times everyday requests.
func (t *storeTrial) events(ctx context.Context) error {
	unlimited := jetstream.StreamConfig{
		Name: streamName, Subjects: []string{"ev.>"}, Replicas: t.o.replicas, AllowDirect: true, Duplicates: time.Second,
	}
	if err := t.stream(ctx, unlimited); err != nil {
		return err
	}
	nc, js, err := t.connect()
	if err != nil {
		return err
	}
	defer nc.Close()
	e := &eventsTrial{storeTrial: t, nc: nc, js: js}
	took, err := e.turn(ctx, "while it grows")
	if err != nil {
		return err
	}
	for _, limit := range t.o.by {
		state, err := t.state(ctx)
		if err != nil {
			return err
		}
		config := unlimited
		eventLimits[limit](&config, state, max(took, time.Second))
		if err := e.update(ctx, config); err != nil {
			return err
		}
		if took, err = e.turn(ctx, "at `"+limit+"`"); err != nil {
			return fmt.Errorf("at %s: %w", limit, err)
		}
	}
	if err := e.update(ctx, unlimited); err != nil {
		return err
	}
	resident, _, err := t.resident()
	if err != nil {
		return err
	}
	t.measured("memory, MiB", float64(resident/megabyte), thousands)
	if err := e.restart(ctx); err != nil {
		return err
	}
	return e.requests(ctx)
}

func (e *eventsTrial) update(ctx context.Context, config jetstream.StreamConfig) error {
	ctx, cancel := context.WithTimeout(ctx, e.o.limit)
	defer cancel()
	_, err := e.js.UpdateStream(ctx, config)
	return err
}

// turn publishes as many events as the stream holds. Only the second half counts, because the index
// takes some time to reach its steady state.
func (e *eventsTrial) turn(ctx context.Context, when string) (took time.Duration, err error) {
	begun := time.Now()
	if _, _, err := e.send(ctx, e.o.events/2); err != nil {
		return 0, err
	}
	done, written, err := e.send(ctx, e.o.events-e.o.events/2)
	if err != nil {
		return 0, err
	}
	e.measured("publishes a second "+when, done.rate, thousands)
	e.measured("processor time for each, µs, "+when, done.cpu, func(v float64) string { return fmt.Sprintf("%.1f", v) })
	e.measured("bytes written for each "+when, float64(written)/float64(done.n), thousands)
	return time.Since(begun), nil
}

// send publishes the next n events, and returns the bytes that a server has written meanwhile.
func (e *eventsTrial) send(ctx context.Context, n int) (done filled, written int64, err error) {
	before, err := e.written()
	if err != nil {
		return done, 0, err
	}
	first := e.sent
	done, err = e.publish(ctx, &filling{subject: func(i int) string { return eventSubject(first + i) }, n: n})
	if err != nil {
		return done, 0, err
	}
	if done.n < n {
		return done, 0, fmt.Errorf("only %d of %d messages were stored within -limit", done.n, n)
	}
	e.sent += n
	after, err := e.written()
	return done, after - before, err
}

// written returns how many bytes a server has written to its disk, on average.
func (t *storeTrial) written() (total int64, err error) {
	for _, n := range t.c.Nodes {
		bytes, err := writtenBy(n.PID())
		if err != nil {
			return 0, err
		}
		total += bytes
	}
	return total / int64(len(t.c.Nodes)), nil
}

func writtenBy(pid int) (bytes int64, err error) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err == nil {
		_, rest, _ := strings.Cut(string(text), "\nwrite_bytes:")
		_, err = fmt.Sscan(rest, &bytes)
	}
	return bytes, err
}

// probeSubject is that of the publisher whose waits are measured.
const probeSubject = "ev.probe.t0.0"

// probePause is the time between two of its messages.
const probePause = 20 * time.Millisecond

func inSeconds(v float64) string { return fmt.Sprintf("%.2f s", v) }

// restart kills all servers, and times the first ack after their start.
func (e *eventsTrial) restart(ctx context.Context) error {
	took, err := e.answerAfterKill(ctx, probeSubject)
	if err != nil {
		return err
	}
	e.measured(restartRow, took.Seconds(), inSeconds)
	ctx, cancel := context.WithTimeout(ctx, e.o.limit)
	defer cancel()
	if err := e.c.Ready(ctx); err != nil { // nats-server drops requests until it has a meta leader
		return err
	}
	return procs.Until(ctx, "the client is back", func() error { return requestWithin(ctx, time.Second, e.nc, probeSubject, "") })
}

const restartRow = "first ack after a kill"

// requests times what users ask of a large stream. The purges come last.
func (e *eventsTrial) requests(ctx context.Context) error {
	state, err := e.state(ctx)
	if err != nil {
		return err
	}
	create, purge := "$JS.API.CONSUMER.CREATE."+streamName, "$JS.API.STREAM.PURGE."+streamName
	consumer := func(filter, policy string) string {
		return fmt.Sprintf(`{"stream_name":%q,"config":{"filter_subject":%q,"deliver_policy":%q,"ack_policy":"explicit"}}`,
			streamName, filter, policy)
	}
	entity := eventSubject(e.sent - int(state.Msgs)/2)
	id := entity[strings.LastIndexByte(entity, '.')+1:]
	var longest time.Duration
	for _, r := range []struct{ name, subject, body string }{
		{"a new consumer of a quarter of the subjects", create, consumer("ev.order.>", "all")},
		{"the same from its last message", create, consumer("ev.cart.>", "last")},
		{"a new consumer of an entity, by its last token alone", create, consumer("ev.*.*."+id, "all")},
		{"purge of a tenant", purge, `{"filter":"ev.*.t11.*"}`},
		{"purge of the oldest tenth", purge, fmt.Sprintf(`{"seq":%d}`, state.FirstSeq+state.Msgs/10)},
	} {
		took, wait, err := e.besideProbe(ctx, r.subject, r.body)
		if err != nil {
			return fmt.Errorf("%s: %w", r.name, err)
		}
		e.measured(r.name, took.Seconds(), inSeconds)
		fmt.Fprintf(os.Stderr, "      a publisher waits %s\n", short(wait))
		longest = max(longest, wait)
	}
	e.measured("longest wait of a publisher beside these", longest.Seconds(), inSeconds)
	return nil
}

// besideProbe makes a request, and returns its time and the longest wait of a publisher meanwhile.
// The publisher begins earlier, so that the newest messages are its own.
func (e *eventsTrial) besideProbe(ctx context.Context, subject, body string) (took, longest time.Duration, err error) {
	const lead = 100
	for range lead {
		if err := requestWithin(ctx, e.o.limit, e.nc, probeSubject, ""); err != nil {
			return 0, 0, err
		}
	}
	answered := make(chan error, 1)
	go func() {
		begun := time.Now()
		err := requestWithin(ctx, e.o.limit, e.nc, subject, body)
		took = time.Since(begun)
		answered <- err
	}()
	for {
		select {
		case err := <-answered:
			return took, longest, err
		case <-time.After(probePause):
		}
		begun := time.Now()
		if err := requestWithin(ctx, e.o.limit, e.nc, probeSubject, ""); err != nil {
			return 0, 0, errors.Join(err, <-answered)
		}
		longest = max(longest, time.Since(begun))
	}
}
