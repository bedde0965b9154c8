package upgrade

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// application uses one feature during an upgrade. A new feature that stores something needs one.
type application struct {
	// write stores item n. It is repeated until it succeeds.
	write func(ctx context.Context, n int) error
	// check returns nil once item n has arrived where it should.
	check   func(ctx context.Context, n int) error
	written atomic.Int64
}

type applications struct {
	byName    map[string]*application
	schedules *schedules
	stop      context.CancelFunc
	running   sync.WaitGroup
}

func startApplications(ctx context.Context, t *testing.T, c *procs.Cluster, js jetstream.JetStream) *applications {
	replicas := len(c.Nodes)
	planned := startSchedules(ctx, t, js, replicas)
	all := &applications{schedules: planned, byName: map[string]*application{
		"keys": keys(ctx, js, replicas), "objects": objects(ctx, js, replicas), "jobs": jobs(ctx, t, js, replicas),
		"streams": declarations(js, replicas), "devices": devices(t, c), "alarms": alarms(ctx, js, replicas),
		"delayed jobs": {write: planned.delay, check: planned.delayed.check},
	}}
	ctx, all.stop = context.WithCancel(ctx)
	for _, a := range all.byName {
		all.running.Go(func() {
			for ; ctx.Err() == nil; trial.Pause(ctx) {
				attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
				if a.write(attempt, int(a.written.Load())) == nil {
					a.written.Add(1)
				}
				cancel()
			}
		})
	}
	return all
}

// progress waits until each application has written further items.
func (all *applications) progress(ctx context.Context, t *testing.T) {
	for name, a := range all.byName {
		want := a.written.Load() + 2
		trial.Eventually(ctx, t, name+" are written", func(context.Context) error {
			if a.written.Load() < want {
				return errors.New("no progress")
			}
			return nil
		})
	}
}

// finish stops the applications, and checks all that they have written.
func (all *applications) finish(ctx context.Context, t *testing.T) {
	all.stop()
	all.running.Wait()
	for name, a := range all.byName {
		for n := range int(a.written.Load()) {
			trial.Eventually(ctx, t, fmt.Sprintf("item %d of the %s has arrived", n, name), func(ctx context.Context) error { return a.check(ctx, n) })
		}
		t.Logf("%s: %d items", name, a.written.Load())
	}
	all.schedules.finish(ctx, t)
}

func expect(got, want string) error {
	if got != want {
		return fmt.Errorf("got %.40q, want %.40q", got, want)
	}
	return nil
}

// keys writes each key twice, so that the second value replaces the first.
func keys(ctx context.Context, js jetstream.JetStream, replicas int) *application {
	kv := trial.Must(js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "KEYS", Replicas: replicas}))
	return &application{
		write: func(ctx context.Context, n int) error {
			revision, err := kv.PutString(ctx, strconv.Itoa(n), "first")
			if err == nil {
				_, err = kv.Update(ctx, strconv.Itoa(n), []byte("second"), revision)
			}
			return err
		},
		check: func(ctx context.Context, n int) error {
			entry, err := kv.Get(ctx, strconv.Itoa(n))
			if err != nil {
				return err
			}
			return expect(string(entry.Value()), "second")
		},
	}
}

// alarms declares consumers with a time in days, which no store may have before the upgrade is
// finished. Release 0.5.0 refuses it, and gets hours.
func alarms(ctx context.Context, js jetstream.JetStream, replicas int) *application {
	stream := trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "ALARMS", Replicas: replicas}))
	return &application{
		write: func(ctx context.Context, n int) (err error) {
			for _, wait := range []string{"1d", "24h"} {
				cfg := jetstream.ConsumerConfig{Durable: strconv.Itoa(n), Metadata: map[string]string{"weir.max_wait": wait}}
				if _, err = stream.CreateOrUpdateConsumer(ctx, cfg); err == nil {
					break
				}
			}
			return err
		},
		check: func(ctx context.Context, n int) error {
			c, err := stream.Consumer(ctx, strconv.Itoa(n))
			if err != nil {
				return err
			}
			return expect(strings.Replace(c.CachedInfo().Config.Metadata["weir.max_wait"], "1d", "24h", 1), "24h")
		},
	}
}

// objects are large enough for payload files.
func objects(ctx context.Context, js jetstream.JetStream, replicas int) *application {
	store := trial.Must(js.CreateObjectStore(ctx, jetstream.ObjectStoreConfig{Bucket: "OBJECTS", Replicas: replicas}))
	content := func(n int) string { return strings.Repeat(fmt.Sprintf("%7d", n), 10_000) }
	return &application{
		write: func(ctx context.Context, n int) error {
			_, err := store.PutString(ctx, strconv.Itoa(n), content(n))
			return err
		},
		check: func(ctx context.Context, n int) error {
			got, err := store.GetString(ctx, strconv.Itoa(n))
			return errors.Join(err, expect(got, content(n)))
		},
	}
}

// jobs go through a work queue with tenants. Each fails once; every third becomes a dead letter.
func jobs(ctx context.Context, t *testing.T, js jetstream.JetStream, replicas int) *application {
	letters := trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "LETTERS", Replicas: replicas}))
	queue := trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"jobs.*"}, Retention: jetstream.WorkQueuePolicy, Replicas: replicas}))
	worker := trial.Must(queue.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "worker", AckWait: 2 * time.Second, Metadata: map[string]string{
		"weir.fair_by": "subject:2", "weir.retry_after": "100ms", "weir.dead_letter": "LETTERS",
	}}))
	var arrived arrivals
	// An ack that fails only makes the job come again.
	t.Cleanup(trial.Must(worker.Consume(func(m jetstream.Msg) {
		switch {
		case trial.Must(m.Metadata()).NumDelivered == 1:
			_ = m.Nak()
		case m.Subject() == "jobs.0":
			_ = m.Term()
		default:
			arrived.add(m.Data())
			_ = m.Ack()
		}
	})).Stop)
	reader := trial.Must(letters.CreateConsumer(ctx, jetstream.ConsumerConfig{Durable: "reader", AckWait: 2 * time.Second}))
	t.Cleanup(trial.Must(reader.Consume(func(m jetstream.Msg) {
		arrived.add(m.Data())
		_ = m.Ack()
	})).Stop)
	return &application{check: arrived.check, write: func(ctx context.Context, n int) error {
		_, err := js.Publish(ctx, fmt.Sprint("jobs.", n%3), fmt.Append(nil, n))
		return err
	}}
}

// declarations create and delete streams and consumers, so that the logs of each release have those
// commands. Every 64th stream stays.
func declarations(js jetstream.JetStream, replicas int) *application {
	name := func(n int) string { return fmt.Sprint("DECLARED", n) }
	const kept = 64
	return &application{
		write: func(ctx context.Context, n int) error {
			s, err := js.CreateOrUpdateStream(ctx, jetstream.StreamConfig{Name: name(n), Replicas: replicas})
			if err == nil {
				_, err = s.CreateOrUpdateConsumer(ctx, jetstream.ConsumerConfig{Durable: "c"})
			}
			if err != nil || n%kept == 0 {
				return err
			}
			return js.DeleteStream(ctx, name(n))
		},
		check: func(ctx context.Context, n int) error {
			_, err := js.Consumer(ctx, name(n-n%kept), "c")
			return err
		},
	}
}

// devices publish with QoS 1 to a session that outlives its connections.
func devices(t *testing.T, c *procs.Cluster) *application {
	var arrived arrivals
	o := mqtt.NewClientOptions().SetClientID("device").SetCleanSession(false).SetMaxReconnectInterval(100 * time.Millisecond)
	o.Servers = trial.MQTTURLs(c)
	client := mqtt.NewClient(o.SetDefaultPublishHandler(func(_ mqtt.Client, m mqtt.Message) { arrived.add(m.Payload()) }))
	await := func(ctx context.Context, token mqtt.Token) error {
		select {
		case <-token.Done():
			return token.Error()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := errors.Join(await(t.Context(), client.Connect()), await(t.Context(), client.Subscribe("readings", 1, nil))); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Disconnect(0) })
	return &application{check: arrived.check, write: func(ctx context.Context, n int) error {
		return await(ctx, client.Publish("readings", 1, true, strconv.Itoa(n)))
	}}
}

// arrivals are the numbers of the items that a subscriber has received.
type arrivals struct{ numbers sync.Map }

func (a *arrivals) add(number []byte) { a.numbers.Store(string(number), true) }

func (a *arrivals) check(_ context.Context, n int) error {
	if _, ok := a.numbers.Load(strconv.Itoa(n)); !ok {
		return errors.New("not received")
	}
	return nil
}
