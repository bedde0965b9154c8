package server_test

import (
	"errors"
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
)

// succeedUnfinished takes over the recorded store "unfinished", which has state that depends on
// time passing while a server is down. Its deadlines have either passed or are 100 years away.
func succeedUnfinished(t *testing.T) *successor {
	s := succeed(t, "unfinished")
	s.start("")
	s.until("JetStream has taken over all streams of nats-server. ")
	return s
}

func (s *successor) consumer(stream, name string) jetstream.Consumer {
	s.t.Helper()
	c, err := s.js.Consumer(s.t.Context(), stream, name)
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}

// TestTakeoverCountsDeliveries uses three messages. One has reached max_deliver and is not
// delivered again, and another has one delivery left.
func TestTakeoverCountsDeliveries(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeedUnfinished(t)
		c := s.consumer("WORKS", "worker")
		got := map[uint64]uint64{}
		for range 2 {
			m, err := c.Next(jetstream.FetchMaxWait(basetest.Patience))
			if err != nil {
				t.Fatal(err)
			}
			meta, err := m.Metadata()
			if err = errors.Join(err, m.DoubleAck(t.Context())); err != nil {
				t.Fatal(err)
			}
			got[meta.Sequence.Stream] = meta.NumDelivered
		}
		if want := map[uint64]uint64{2: 3, 3: 1}; !maps.Equal(got, want) {
			t.Errorf("deliveries by message: %v of %v", got, want)
		}
		more, err := c.FetchNoWait(1)
		if err != nil {
			t.Fatal(err)
		}
		for m := range more.Messages() {
			t.Errorf("%q comes again", m.Data())
		}
	})
}

// TestTakeoverKeepsAges checks that messages keep their timestamps, so that they expire on time.
func TestTakeoverKeepsAges(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeedUnfinished(t)
		// AGES keeps only the message that never expires.
		for name, want := range map[string]int{"AGES": 1, "LIVES": 3} {
			basetest.Until(t, name+" has the others", func() bool {
				st, err := s.js.Stream(t.Context(), name)
				return err == nil && st.CachedInfo().State.Msgs <= uint64(want)
			})
			st, err := s.js.Stream(t.Context(), name)
			if err != nil {
				t.Fatal(err)
			}
			if state := st.CachedInfo().State; state.Msgs != uint64(want) || state.LastSeq != 4 {
				t.Errorf("%s: %+v", name, state)
			}
		}
	})
}

// TestTakeoverKeepsMessageIDs checks that message ids within the duplicate window are remembered.
func TestTakeoverKeepsMessageIDs(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeedUnfinished(t)
		for name, remembers := range map[string]bool{"REMEMBERS": true, "FORGETS": false} {
			ack, err := s.js.Publish(t.Context(), name, nil, jetstream.WithMsgID("first"))
			if err != nil || ack.Duplicate != remembers {
				t.Errorf("%s: %+v %v", name, ack, err)
			}
		}
	})
}

// TestTakeoverKeepsConsumers checks that paused consumers, push consumers without a subscriber and
// unused consumers are taken over.
func TestTakeoverKeepsConsumers(t *testing.T) {
	basetest.Long(t)
	virtualtest.Run(t, func(t *testing.T) {
		s := succeedUnfinished(t)
		s.consumer("EVENTS", "stays") // its inactive threshold restarts with the server
		nc := s.js.Conn()
		sub, err := nc.QueueSubscribeSync("push.here", "q")
		if err != nil {
			t.Fatal(err)
		}
		for i := range 5 {
			if m, err := sub.NextMsg(basetest.Patience); err != nil || string(m.Data) != fmt.Sprint("events ", i) {
				t.Fatalf("pushed %v: %v", m, err)
			}
		}
		paused := s.consumer("EVENTS", "paused")
		if info := paused.CachedInfo(); !info.Paused || info.PauseRemaining < 50*365*24*time.Hour {
			t.Errorf("%+v", info)
		}
		if _, err := paused.Next(jetstream.FetchMaxWait(100 * time.Millisecond)); !errors.Is(err, nats.ErrTimeout) {
			t.Errorf("a paused consumer delivers: %v", err)
		}
		events, err := s.js.Stream(t.Context(), "EVENTS")
		if err == nil {
			_, err = events.ResumeConsumer(t.Context(), "paused")
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := paused.Next(jetstream.FetchMaxWait(basetest.Patience)); err != nil {
			t.Errorf("a resumed consumer: %v", err)
		}
		basetest.Until(t, "an unused consumer is gone", func() bool {
			_, err := s.js.Consumer(t.Context(), "EVENTS", "goes")
			return errors.Is(err, jetstream.ErrConsumerNotFound)
		})
	})
}

// TestTakeoverOfStoreEncryptedLater uses a store in which some files were written before encryption
// was enabled.
func TestTakeoverOfStoreEncryptedLater(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := succeed(t, "encrypted-later")
		s.start(`, key: "secret"`)
		s.until("JetStream has taken over all streams of nats-server")
		st, err := s.js.Stream(t.Context(), "BLOCKS") // its blocks are not encrypted
		if err != nil {
			t.Fatal(err)
		}
		if got := s.names(); got != takenOver || st.CachedInfo().State.Msgs == 0 || s.log.HasLevel("ERR") {
			t.Errorf("streams %s\n%s", got, s.log.All())
		}
	})
}
