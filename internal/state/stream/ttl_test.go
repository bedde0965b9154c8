package stream

import (
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/msg"
	"weir/internal/state/stream/storetest"
)

// countingStore counts the messages that are looked at, and the bytes that are read.
type countingStore struct {
	*storetest.Store
	looks, read int
}

func (s *countingStore) NextInfo(from uint64) (msg.Info, bool, error) {
	s.looks++
	return s.Store.NextInfo(from)
}

func (s *countingStore) Load(seq uint64, m *msg.Message, buf []byte) (bool, error) {
	ok, err := s.Store.Load(seq, m, buf)
	s.read += len(m.Data)
	return ok, err
}

// passSteps applies all expiries that are due. It returns the number of entries that this took, and
// the most messages inspected and bytes read by one entry.
func (h *history) passSteps(store *countingStore) (steps, looks, read int) {
	for due := h.s.NextExpiry(); due != 0 && due <= h.now; due = h.s.NextExpiry() {
		steps++
		store.looks, store.read = 0, 0
		h.expire()
		looks, read = max(looks, store.looks), max(read, store.read)
		if h.err != nil {
			h.t.Fatal(h.err)
		}
	}
	return steps, looks, read
}

// TestLifetimesOfReplacedMessages replaces messages before they expire: the keys of their expiry
// must not grow without bound.
func TestLifetimesOfReplacedMessages(t *testing.T) {
	for _, ttl := range []string{"24h", "never"} {
		h := newHistory(t, api.StreamConfig{Name: "S", Subjects: []string{"s"}, AllowMsgTTL: true, MaxMsgsPer: 1})
		store := &countingStore{Store: h.store.(*storetest.Store)}
		for range 3 * leftOverMost {
			h.publish("s", headerTTL, ttl)
			h.passSteps(store)
		}
		if n := h.count(keyExpiry) + h.count(keyForever); n > leftOverMost+2 {
			t.Errorf("%s: one message has %d times to live", ttl, n)
		}
		before := h.s.Hash()
		h.reopen()
		if h.s.Hash() != before {
			t.Error("the stream is loaded in another state")
		}
	}
}

// TestMessagesThatNeverExpireAreLookedAtOnce checks that messages behind very many messages that
// never expire still expire in short steps, and that those messages are scanned only once.
func TestMessagesThatNeverExpireAreLookedAtOnce(t *testing.T) {
	h := newHistory(t, api.StreamConfig{Name: "S", Subjects: []string{"s"}, AllowMsgTTL: true, MaxAge: time.Minute})
	store := &countingStore{Store: h.store.(*storetest.Store)}
	h.store = store
	for range 300 {
		h.publish("s", headerTTL, "never")
	}
	h.publish("s")
	h.reopen()
	h.s.StepMost = 10
	h.now += int64(time.Hour)
	if _, looks, _ := h.passSteps(store); looks > 10 {
		t.Errorf("one entry looked at %d messages", looks)
	}
	if n := store.State().Msgs; n != 300 {
		t.Errorf("%d messages are left, not 300", n)
	}
	h.publish("s")
	h.reopen()
	h.now += int64(time.Hour)
	h.s.StepMost = 10
	if steps, _, _ := h.passSteps(store); steps > 2 || store.State().Msgs != 300 {
		t.Errorf("%d messages are left after %d steps", store.State().Msgs, steps)
	}
}

// TestExpiryReadsLittleAtATime checks that one entry reads a limited number of bytes when large
// schedules fire and when large messages expire.
func TestExpiryReadsLittleAtATime(t *testing.T) {
	h := newHistory(t, api.StreamConfig{Name: "S", Subjects: []string{"s.>"}, SubjectDeleteMarkerTTL: time.Hour, MaxAge: time.Minute, AllowMsgSchedules: true})
	store := &countingStore{Store: h.store.(*storetest.Store)}
	h.store = store
	h.reopen()
	h.s.StepMost = stepMost
	large := make([]byte, 1<<20)
	for i := range 40 {
		literal := "s." + string(rune('A'+i))
		header := []string{headerTTL, "1h"}
		switch i % 4 {
		case 0:
			header = nil
		case 1:
			header = []string{headerSchedule, "@at 2000-01-01T00:00:00Z", headerScheduleTarget, "s.t"}
		}
		h.do(func() {
			p := h.s.Publish(h.now, &Pub{Subject: literal, Header: block(header), Data: large}, &msg.Message{})
			h.wantTaken(p.Err)
		})
	}
	for h.s.schedules.active {
		store.read = 0
		h.do(func() { h.s.Fire(h.now, nil, func(*msg.Message, uint64) {}) })
		if h.err != nil || store.read > readMost+len(large) {
			t.Fatalf("%d bytes of schedules were read at once; %v", store.read, h.err)
		}
	}
	h.now += int64(2 * time.Hour)
	// One entry may use the limit twice: once for max_age and once for TTLs.
	if _, _, read := h.passSteps(store); read > 2*(readMost+len(large)) {
		t.Errorf("%d bytes were read at once", read)
	}
}

// A first message that never expires must not keep the expiry due.
func TestNothingIsDueBehindAMessageThatNeverExpires(t *testing.T) {
	h := newHistory(t, api.StreamConfig{Name: "S", Subjects: []string{"s"}, AllowMsgTTL: true, MaxAge: time.Minute})
	h.publish("s", headerTTL, "never")
	h.now += int64(30 * time.Second)
	h.publish("s")
	h.now += int64(40 * time.Second)
	h.expire()
	if left := time.Duration(h.s.NextExpiry() - h.now); left.Round(time.Second) != 20*time.Second {
		t.Errorf("the next message expires in %v", left)
	}
}
