package operations

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	mqtt "github.com/eclipse/paho.mqtt.golang"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// keptAfterWork is how many bytes of memory one piece of work may leave behind. roomForCaches is
// added once to the bound for all of the work.
const (
	keptAfterWork = 100
	roomForCaches = 3 << 20
)

// TestWorkLeavesNothing has clients, streams, consumers and MQTT sessions come and go, for as long
// as WEIR_SOAK_TIME says (as 10m), each kind for its share of that. When all is deleted, the server
// needs as much memory as before.
func TestWorkLeavesNothing(t *testing.T) {
	text := os.Getenv("WEIR_SOAK_TIME")
	if text == "" {
		t.Skip("WEIR_SOAK_TIME is not set")
	}
	length, err := time.ParseDuration(text)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), length+30*time.Minute)
	defer cancel()
	// Only with cgo is the index's cache outside the heap. It grows with the work up to its limit,
	// and would hide a leak or look like one.
	t.Setenv("CGO_ENABLED", "1")
	bin := filepath.Join(t.TempDir(), "weir")
	if err := procs.BuildWeir(ctx, trial.Root, bin); err != nil {
		t.Fatal(err)
	}
	profiles := procs.FreeAddress(t)
	_, port, _ := strings.Cut(profiles, ":")
	c := trial.StartSpec(ctx, t, procs.Spec{Bin: bin, Nodes: 1, Extra: "prof_port: " + port + "\nmax_closed_clients: 10\nmqtt { listen: \"127.0.0.1:{mqtt}\" }\n"})
	n := c.Nodes[0]
	_, js := trial.Connect(t, c.URLs())
	trial.Must(js.CreateStream(ctx, jetstream.StreamConfig{Name: "STAYS", Subjects: []string{"stays.>"}, MaxMsgs: 10}))

	memory := func() (bytes int64) {
		res := trial.Must(http.Get("http://" + profiles + "/debug/pprof/heap?gc=1"))
		_ = trial.Must(io.Copy(io.Discard, res.Body))
		res.Body.Close()
		var v struct{ Memstats struct{ HeapAlloc int64 } }
		if err := n.Get(ctx, "/debug/vars", &v); err != nil {
			t.Fatal(err)
		}
		return v.Memstats.HeapAlloc
	}
	kinds := map[string]func(name string) error{
		"clients": func(name string) error {
			nc, err := nats.Connect(n.URL())
			if err != nil {
				return err
			}
			defer nc.Close()
			if _, err := nc.SubscribeSync(name + ".*"); err != nil {
				return err
			}
			for range 3 {
				if err := nc.Publish(name+".x", nil); err != nil {
					return err
				}
			}
			return nc.Flush()
		},
		"streams":        func(name string) error { return useStream(ctx, js, name, jetstream.FileStorage) },
		"memory streams": func(name string) error { return useStream(ctx, js, name, jetstream.MemoryStorage) },
		"consumers": func(name string) error {
			if _, err := js.CreateConsumer(ctx, "STAYS", jetstream.ConsumerConfig{Durable: name, FilterSubject: "stays." + name}); err != nil {
				return err
			}
			return js.DeleteConsumer(ctx, "STAYS", name)
		},
		"subjects": func(name string) error {
			_, err := js.Publish(ctx, "stays."+name, nil, jetstream.WithMsgID(name))
			return err
		},
		"MQTT sessions": func(name string) error {
			for _, clean := range []bool{false, true} {
				d := mqtt.NewClient(mqtt.NewClientOptions().AddBroker(trial.MQTTURLs(c)[0].String()).SetClientID(name).SetCleanSession(clean).SetAutoReconnect(false))
				for _, step := range []func() mqtt.Token{d.Connect, func() mqtt.Token { return d.Subscribe(name, 1, nil) }, func() mqtt.Token { return d.Publish(name, 1, false, "x") }} {
					if token := step(); token.Wait() && token.Error() != nil {
						return token.Error()
					}
				}
				d.Disconnect(100)
			}
			return nil
		},
	}
	var number atomic.Int64
	for kind, do := range kinds {
		work := func(d time.Duration) {
			until := time.Now().Add(d)
			trial.InParallel(4, 4, func(int) {
				for time.Now().Before(until) && !t.Failed() {
					if err := do(fmt.Sprint("n", number.Add(1))); err != nil {
						t.Errorf("%s: %v", kind, err)
					}
				}
			})
		}
		share := length / time.Duration(len(kinds))
		work(share / 5)
		before, begun := memory(), number.Load()
		work(share - share/5)
		done := number.Load() - begun
		settled, cancel := context.WithTimeout(ctx, 3*time.Minute)
		err := procs.Until(settled, "the memory is released", func() error {
			if more := memory() - before; more > roomForCaches+keptAfterWork*done {
				return fmt.Errorf("%d KiB are left of %d %s", more>>10, done, kind)
			}
			return nil
		})
		cancel()
		if err != nil {
			t.Error(err)
		}
		t.Logf("%d %s: %d KiB more than before", done, kind, (memory()-before)>>10)
	}
}

// useStream creates a stream, publishes to it so that the router caches a match for its subject,
// and deletes it.
func useStream(ctx context.Context, js jetstream.JetStream, name string, storage jetstream.StorageType) error {
	if _, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: name, Subjects: []string{name + ".*"}, Storage: storage}); err != nil {
		return err
	}
	for range 3 {
		if _, err := js.Publish(ctx, name+".x", make([]byte, 1000)); err != nil {
			return err
		}
	}
	return js.DeleteStream(ctx, name)
}
