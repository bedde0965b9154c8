package endtoend

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// These tests run mirrors and sources against a real origin. Package mirrors tests how a copying
// stream handles an origin that misbehaves.

// copies lists the requests that create R3 origins and the R3 streams that copy them. The origins
// are a limits stream, a work queue, an interest stream, and a work queue with a pre-created
// consumer that allows two pending messages.
var copies = []struct{ subject, body string }{
	{"STREAM.CREATE.O", `{"name":"O","subjects":["o.>"],"num_replicas":3,"storage":"file"}`},
	{"STREAM.CREATE.Q", `{"name":"Q","subjects":["q.>"],"retention":"workqueue","metadata":{"weir.may_skip":"true"},"num_replicas":3,"storage":"file"}`},
	{"STREAM.CREATE.I", `{"name":"I","subjects":["i.>"],"retention":"interest","num_replicas":3,"storage":"file"}`},
	{"STREAM.CREATE.D", `{"name":"D","subjects":["d.>"],"retention":"workqueue","num_replicas":3,"storage":"file"}`},
	{"CONSUMER.CREATE.D.own", `{"stream_name":"D","config":{"name":"own","durable_name":"own","ack_policy":"flow_control","deliver_subject":"own.d",
		"idle_heartbeat":1000000000,"max_ack_pending":2}}`},
	{"STREAM.CREATE.MO", `{"name":"MO","num_replicas":3,"storage":"file","mirror":{"name":"O"}}`},
	{"STREAM.CREATE.FMO", `{"name":"FMO","num_replicas":3,"storage":"file","sources":[{"name":"MO",
		"subject_transforms":[{"src":"o.*","dest":"f.{{wildcard(1)}}"}]}]}`},
	{"STREAM.CREATE.FQ", `{"name":"FQ","num_replicas":3,"storage":"file","sources":[{"name":"Q"}]}`},
	{"STREAM.CREATE.MI", `{"name":"MI","num_replicas":3,"storage":"file","mirror":{"name":"I"}}`},
	{"STREAM.CREATE.FD", `{"name":"FD","num_replicas":3,"storage":"file","sources":[{"name":"D","consumer":{"name":"own","deliver_subject":"own.d"}}]}`},
}

func isUnavailable(err error) bool {
	var refused *jetstream.APIError
	return errors.As(err, &refused) && refused.Code == 503
}

func getMsg(ctx context.Context, t *testing.T, js jetstream.JetStream, stream string, seq int) *jetstream.RawStreamMsg {
	t.Helper()
	s, err := js.Stream(ctx, stream)
	if err != nil {
		t.Fatal(err)
	}
	m, err := s.GetMsg(ctx, uint64(seq))
	for ctx.Err() == nil && isUnavailable(err) { // the leader may change on a busy machine
		m, err = s.GetMsg(ctx, uint64(seq))
	}
	if err != nil {
		t.Fatalf("message %d of %s: %v", seq, stream, err)
	}
	return m
}

// compareCopies compares the first n messages of O with their copies in the mirror MO and in FMO,
// which sources from MO.
func compareCopies(ctx context.Context, t *testing.T, js jetstream.JetStream, n int) {
	t.Helper()
	for seq := 1; seq <= n; seq++ {
		o, m, f := getMsg(ctx, t, js, "O", seq), getMsg(ctx, t, js, "MO", seq), getMsg(ctx, t, js, "FMO", seq)
		if o.Subject != m.Subject || !o.Time.Equal(m.Time) || !bytes.Equal(o.Data, m.Data) {
			t.Fatalf("the mirror has %+v for %+v", m, o)
		}
		if !bytes.Equal(o.Data, f.Data) {
			t.Fatalf("the sourcing stream has %+v for %+v", f, o)
		}
		from := fmt.Sprintf("MO %d o.* f.{{wildcard(1)}} %s ", seq, o.Subject)
		identity, ok := strings.CutPrefix(f.Header.Get("Nats-Stream-Source"), from)
		if !ok || len(identity) != 8 {
			t.Fatalf("source %q, want %q and an identity", f.Header.Get("Nats-Stream-Source"), from)
		}
	}
}

// TestOriginReplaced deletes and recreates an origin. The stream that sources it copies all
// messages of the new origin.
func TestOriginReplaced(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("AGAIN", 3)
		r.Stream("AGAINF", 3, copyOf(api.StreamSource{Name: "AGAIN"}))
		r.Publish("AGAIN.old", 5)
		servertest.UntilCopied(r.Ctx, t, r.JS, "AGAINF", 5)
		r.Must(r.App, "STREAM.DELETE.AGAIN", nil)
		r.Stream("AGAIN", 3)
		r.Publish("AGAIN.new", 2)
		servertest.UntilCopied(r.Ctx, t, r.JS, "AGAINF", 7)
		for seq, want := range map[int]string{5: "AGAIN.old", 6: "AGAIN.new", 7: "AGAIN.new"} {
			if m := getMsg(r.Ctx, t, r.JS, "AGAINF", seq); m.Subject != want {
				t.Errorf("message %d is %s, want %s", seq, m.Subject, want)
			}
		}
	})
}

// TestGapOfAnySize requests the deleted sequences of a mirror whose origin skipped 2^40 sequences.
// The request is refused, and the servers keep running.
func TestGapOfAnySize(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("LEAP", 1)
		r.Stream("LEAPM", 1, func(c *api.StreamConfig) { c.Subjects, c.Mirror = nil, &api.StreamSource{Name: "LEAP"} })
		r.Publish("LEAP.1", 1)
		servertest.UntilCopied(r.Ctx, t, r.JS, "LEAPM", 1)
		const leap uint64 = 1 << 40
		r.Must(r.App, "STREAM.PURGE.LEAP", fmt.Sprintf(`{"seq":%d}`, leap))
		r.Publish("LEAP.2", 1)
		servertest.UntilCopied(r.Ctx, t, r.JS, "LEAPM", leap)
		if a := r.Ask(r.App, "STREAM.INFO.LEAPM", `{"deleted_details":true}`); a.Error == nil || !strings.Contains(a.Error.Description, "too many to list: the stream has no messages from sequence") {
			t.Fatalf("%s", a.Raw)
		}
		if n := r.Info("LEAPM").State.NumDeleted; uint64(n) != min(leap-2, math.MaxInt) {
			t.Fatalf("%d are deleted, want %d", n, leap-2)
		}
	})
}

// TestRemovedSourceLeavesNothing removes a source and a mirror: their origins do not keep messages
// for them any longer.
func TestRemovedSourceLeavesNothing(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Must(r.App, "STREAM.CREATE.I", `{"name":"I","subjects":["i.>"],"retention":"interest","num_replicas":3,"storage":"file"}`)
		r.Must(r.App, "STREAM.CREATE.MI", `{"name":"MI","num_replicas":3,"storage":"file","mirror":{"name":"I"}}`)
		r.Must(r.App, "STREAM.CREATE.F", `{"name":"F","num_replicas":3,"storage":"file","sources":[{"name":"I"}]}`)
		r.Until("both have a consumer", func() bool { return len(consumersOf(r, "I")) == 2 })
		r.Must(r.App, "STREAM.UPDATE.F", `{"name":"F","num_replicas":3,"storage":"file","subjects":["f"]}`)
		r.Until("the source's consumer is gone", func() bool { return len(consumersOf(r, "I")) == 1 })
		r.Must(r.App, "STREAM.DELETE.MI", nil)
		r.Until("the mirror's consumer is gone", func() bool { return len(consumersOf(r, "I")) == 0 })
	})
}

// TestOriginChangesRetention switches an origin between limits and interest retention while it
// receives messages. A mirror and a source copy each message once, and the origin keeps consumers
// for them while it has interest retention.
func TestOriginChangesRetention(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		retain := func(request, retention string) {
			r.Must(r.App, "STREAM."+request+".O", fmt.Sprintf(`{"name":"O","subjects":["o.>"],"num_replicas":3,"storage":"file","retention":%q}`, retention))
		}
		retain("CREATE", "limits")
		r.Must(r.App, "STREAM.CREATE.M", `{"name":"M","num_replicas":3,"storage":"file","mirror":{"name":"O"}}`)
		r.Must(r.App, "STREAM.CREATE.F", `{"name":"F","num_replicas":3,"storage":"file","sources":[{"name":"O","filter_subject":"o.*"}]}`)
		published := uint64(0)
		more := func() {
			for range 20 {
				published++
				servertest.Publish(r.Ctx, t, r.JS, fmt.Sprintf("o.%d", published))
			}
		}
		more()
		for range 2 {
			retain("UPDATE", "interest")
			more()
			r.Until("a consumer is kept for each copy", func() bool { return len(consumersOf(r, "O")) == 2 })
			r.Until("what was copied is gone", func() bool { return messages(r, r.JS, "O") == 0 })
			retain("UPDATE", "limits")
			more()
			r.Until("no consumer is kept", func() bool { return len(consumersOf(r, "O")) == 0 })
			for _, name := range []string{"M", "F"} {
				r.Until(name+" has all", func() bool { return messages(r, r.JS, name) == published })
			}
		}
	})
}

// TestRetentionChangesWhileCopiesAreOffline changes the retention of an origin while the streams
// that copy it are offline. They lose neither the messages published meanwhile nor older messages
// that they had not copied yet.
func TestRetentionChangesWhileCopiesAreOffline(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		place := func(tag string) func(*api.StreamConfig) {
			return func(c *api.StreamConfig) { c.Placement = &api.Placement{Tags: []string{tag}} }
		}
		copyOf := func(set func(*api.StreamConfig)) func(*api.StreamConfig) {
			return func(c *api.StreamConfig) { c.Subjects = nil; set(c) }
		}
		r.Stream("O", 1, place("n1"))
		r.Stream("M", 1, place("n3"), copyOf(func(c *api.StreamConfig) { c.Mirror = &api.StreamSource{Name: "O"} }))
		r.Stream("F", 1, place("n3"), copyOf(func(c *api.StreamConfig) { c.Sources = []*api.StreamSource{{Name: "O", FilterSubject: "O.a"}} }))
		r.Stream("L", 1, place("n3"), copyOf(func(c *api.StreamConfig) { c.Sources = []*api.StreamSource{{Name: "O", OptStartSeq: 35}} }))
		wants := map[string]uint64{"M": 40, "F": 20, "L": 6}
		publishBoth := func(n int) { r.Publish("O.a", n); r.Publish("O.b", n) }
		publishBoth(5)
		r.Until("the mirror has all", func() bool { return messages(r, r.JS, "M") == 10 })
		r.Stop(2)
		for _, retention := range []api.Retention{api.InterestRetention, api.LimitsRetention, api.InterestRetention} {
			publishBoth(5)
			if a := r.Update("O", func(c *api.StreamConfig) { c.Retention = retention }); a.Error != nil {
				t.Fatal(a.Error)
			}
		}
		if list := consumersOf(r, "O"); len(list) != 3 {
			t.Errorf("consumers are kept for %q", list)
		}
		r.Start(2)
		r.Ready(2)
		for name, n := range wants {
			r.Until(name+" has all", func() bool { return messages(r, r.JS, name) == n })
		}
		r.Until("the origin is empty", func() bool { return messages(r, r.JS, "O") == 0 })
	})
}

// TestCopiesRemovedWhileOffline removes a mirror and a source while the server that has them is
// down: their origin keeps no messages for them.
func TestCopiesRemovedWhileOffline(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("LEFT", 1, onlyOn("n1"), func(c *api.StreamConfig) { c.Retention = api.InterestRetention })
		r.Stream("LEFTM", 1, onlyOn("n3"), func(c *api.StreamConfig) { c.Subjects, c.Mirror = nil, &api.StreamSource{Name: "LEFT"} })
		r.Stream("LEFTS", 1, onlyOn("n3"), copyOf(api.StreamSource{Name: "LEFT"}))
		r.Until("a consumer is kept for both", func() bool { return len(consumersOf(r, "LEFT")) == 2 })
		r.Stop(2)
		r.Publish("LEFT.a", 3)
		r.Must(r.App, "STREAM.DELETE.LEFTM", nil)
		r.Must(r.App, "STREAM.DELETE.LEFTS", nil)
		r.Until("no consumer is kept", func() bool { return len(consumersOf(r, "LEFT")) == 0 })
		r.Until("nor any message", func() bool { return r.Info("LEFT").State.Msgs == 0 })
	})
}

// TestSourceConsumerKeepsItsName creates two sourcing consumers on an interest stream. The name of
// the second looks like the first name with a generated suffix, and both must keep their names.
func TestSourceConsumerKeepsItsName(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Must(r.App, "STREAM.CREATE.I", `{"name":"I","subjects":["i.>"],"retention":"interest","num_replicas":3,"storage":"file"}`)
		for _, name := range []string{"copy", "copy-12345678"} {
			r.Consumer("I", name, fmt.Sprintf(`"deliver_subject":%q,"sourcing":true,"direct":true,"flow_control":true,"idle_heartbeat":1000000000`, "to."+name))
		}
		if list := consumersOf(r, "I"); !slices.Equal(list, []string{"copy", "copy-12345678"}) {
			t.Errorf("consumers %q", list)
		}
	})
}

// TestSourceListensElsewhere changes the deliver subject of the pre-created consumer through which
// a source reads.
func TestSourceListensElsewhere(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("ELSEO", 3, func(c *api.StreamConfig) { c.Retention = api.WorkQueueRetention })
		consumer := func(to string) string {
			return fmt.Sprintf(`"durable_name":"own","ack_policy":"flow_control","deliver_subject":%q`, to)
		}
		source := func(to string) func(*api.StreamConfig) {
			return copyOf(api.StreamSource{Name: "ELSEO", Consumer: &api.StreamSourceConsumer{Name: "own", DeliverSubject: to}})
		}
		r.Consumer("ELSEO", "own", consumer("first"))
		r.Stream("ELSE", 3, source("first"))
		r.Publish("ELSEO.a", 2)
		r.Until("two are copied", func() bool { return r.Info("ELSE").State.LastSeq == 2 })
		r.Update("ELSE", source("second"))
		// A consumer that is in use keeps its subject.
		r.Until("nobody listens where it delivered", func() bool {
			return r.Ask(r.App, "CONSUMER.CREATE.ELSEO.own", servertest.ConsumerBody("ELSEO", "", "own", consumer("second"))).Error == nil
		})
		r.Publish("ELSEO.a", 2)
		r.Until("all are copied", func() bool { return r.Info("ELSE").State.LastSeq == 4 })
	})
}

// TestRestoredEmptyCopyGoesOn restores a sourcing stream that was purged before its backup. It does
// not copy the purged messages again.
func TestRestoredEmptyCopyGoesOn(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		r.Stream("EMPTYO", 1)
		r.Stream("EMPTY", 3, copyOf(api.StreamSource{Name: "EMPTYO"}))
		r.Publish("EMPTYO.a", 3)
		r.Until("they are copied", func() bool { return r.Info("EMPTY").State.LastSeq == 3 })
		r.Must(r.App, "STREAM.PURGE.EMPTY", nil)
		b := backup(r, r.App, "EMPTY")
		r.Must(r.App, "STREAM.DELETE.EMPTY", nil)
		r.Publish("EMPTYO.b", 1)
		if a := restore(r, r.App, b); a.Error != nil {
			t.Fatalf("%s", a.Raw)
		}
		r.Until("what came since is copied", func() bool { return sourceInfo(r, "EMPTY").Sequence == 4 && sourceInfo(r, "EMPTY").Lag == 0 })
		if st := r.Info("EMPTY").State; st.Msgs != 1 || st.LastSeq != 4 {
			t.Errorf("it has %d messages up to %d", st.Msgs, st.LastSeq)
		}
	})
}

// copyOf configures a stream to have src as its only source, and no subjects.
func copyOf(src api.StreamSource) func(*api.StreamConfig) {
	return func(c *api.StreamConfig) { c.Subjects, c.Sources = nil, []*api.StreamSource{&src} }
}

// sourceInfo returns the status of a stream's only source.
func sourceInfo(r *servertest.APICluster, stream string) *api.StreamSourceInfo {
	return &r.Info(stream).Sources[0]
}

// jsAt returns a JetStream client that is connected to the given server.
func jsAt(r *servertest.APICluster, t *testing.T, server int) jetstream.JetStream {
	t.Helper()
	js, err := jetstream.New(r.At(t, server), jetstream.WithDefaultTimeout(basetest.Patience))
	if err != nil {
		t.Fatal(err)
	}
	return js
}

// consumersOf returns the names of a stream's consumers.
func consumersOf(r *servertest.APICluster, stream string) []string {
	r.T.Helper()
	var list struct{ Consumers []string }
	r.Must(r.App, "CONSUMER.NAMES."+stream, nil).Into(r.T, &list)
	return list.Consumers
}

func messages(r *servertest.APICluster, js jetstream.JetStream, stream string) uint64 {
	ctx, cancel := context.WithTimeout(r.Ctx, basetest.Patience)
	defer cancel()
	s, err := js.Stream(ctx, stream)
	if err != nil {
		return ^uint64(0)
	}
	return s.CachedInfo().State.Msgs
}

// TestCopiesSurviveRestarts publishes to all origins while each node in turn is restarted. Each
// message is copied once, and the origins that delete acknowledged messages are empty at the end.
func TestCopiesSurviveRestarts(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		r := servertest.StartAPICluster(t, 3)
		for _, c := range copies {
			r.Must(r.App, c.subject, c.body)
		}
		r.Until("the origins' consumers are there", func() bool {
			return len(consumersOf(r, "Q")) == 1 && len(consumersOf(r, "I")) == 1
		})
		published := 0
		for round := range 3 {
			r.Stop(round)
			js := jsAt(r, t, (round+1)%3)
			for range 20 {
				for _, prefix := range []string{"o", "q", "i", "d"} {
					servertest.Publish(r.Ctx, t, js, fmt.Sprintf("%s.%d", prefix, published))
				}
				published++
			}
			r.Start(round)
			r.Ready(round)
		}
		js := jsAt(r, t, 1)
		for name, prefix := range map[string]string{"MO": "o", "FMO": "f", "FQ": "q", "MI": "i", "FD": "d"} {
			servertest.UntilCopied(r.Ctx, t, js, name, uint64(published))
			for i := range published {
				if m, want := getMsg(r.Ctx, t, js, name, i+1), fmt.Sprintf("%s.%d", prefix, i); m.Subject != want {
					t.Fatalf("message %d of %s has subject %s, want %s", i+1, name, m.Subject, want)
				}
			}
			if n := messages(r, js, name); n != uint64(published) {
				t.Errorf("%s has %d messages, want %d", name, n, published)
			}
		}
		for _, origin := range []string{"Q", "I", "D"} {
			r.Until(origin+" is empty", func() bool { return messages(r, js, origin) == 0 })
		}
		compareCopies(r.Ctx, t, js, published)
	})
}
