package stream

import (
	"testing"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/state/msg"
	"weir/internal/state/stream/storetest"
)

// made returns a new stream and its store.
func made(t *testing.T, cfg api.StreamConfig) (*Stream, *storetest.Store) {
	t.Helper()
	cfg, refused := Check(cfg, Limits{}, false)
	if refused != nil {
		t.Fatal(refused)
	}
	store := storetest.New()
	s, _, err := Open(&ApplyStore{Store: store})
	if err != nil {
		t.Fatal(err)
	}
	s.Init(cfg, 0)
	return s, store
}

// TestBlockWithoutEnd publishes header blocks that lack their last bytes, which clients may send.
func TestBlockWithoutEnd(t *testing.T) {
	for _, end := range []string{"", "\r", "\n", "\r\n", "\r\n\r\n"} {
		s, _ := made(t, api.StreamConfig{Name: "S", Subjects: []string{"s.>"}, AllowMsgSchedules: true, SubjectDeleteMarkerTTL: time.Minute})
		h := &history{t: t, s: s, now: second}
		for literal, header := range map[string]string{
			"s.a": "Nats-Schedule-Target: s.b\r\nNats-Schedule: @every 10s",
			"s.c": "Nats-TTL: 2",
		} {
			p := s.Publish(h.now, &Pub{Subject: literal, Header: []byte("NATS/1.0\r\n" + header + end)}, &msg.Message{})
			h.wantTaken(p.Err)
		}
		fired := 0
		s.Fire(h.now+20*second, nil, func(*msg.Message, uint64) { fired++ })
		if fired != 1 {
			t.Errorf("end %q: the schedule made %d messages", end, fired)
		}
		var m msg.Message
		last := s.lastOf("s.c")
		s.store.Load(last, &m)
		if ttl := string(headerValue(m.Header, headerTTL)); ttl != "60" {
			t.Errorf("end %q: the message lives for %q seconds", end, ttl)
		}
	}
}

// TestCounterOfASubjectThatIsNoText copies a counter whose subject is not UTF-8 twice. The second
// copy must add only the new increments.
func TestCounterOfASubjectThatIsNoText(t *testing.T) {
	s, _ := made(t, api.StreamConfig{Name: "S", AllowMsgCounter: true, Sources: []*api.StreamSource{{Name: "O"}}})
	var total string
	for seq, value := range []string{"5", "7"} {
		header := block([]string{headerIncr, "1", headerStreamSource, "O 1 > > o.\xff"})
		c := Copied{Pub: Pub{Subject: "o.\xff", Header: header, Data: []byte(`{"val":"` + value + `"}`)}, Seq: uint64(seq) + 1}
		p := s.Copy(OriginKey(s.cfg.Sources[0]), 0, &c, &msg.Message{})
		if p.Err != nil {
			t.Fatal(p.Err)
		}
		total = p.Counter
	}
	if total != "7" {
		t.Errorf("the origin counts 7, the copy %s", total)
	}
}

// TestStoredScheduleThatIsNone checks that a stored schedule that cannot be parsed ends when it
// fires. Earlier versions stored such schedules if the header block had no end.
func TestStoredScheduleThatIsNone(t *testing.T) {
	h := newHistory(t, api.StreamConfig{Name: "S", Subjects: []string{"s.>"}, AllowMsgSchedules: true})
	h.publish("s.a")
	h.do(func() { h.s.schedules.plan(1, h.now) })
	h.do(func() { h.s.Fire(h.now, nil, func(*msg.Message, uint64) {}) })
	if st := h.store.State(); h.err != nil || h.s.schedules.active || st.LastSeq != 1 {
		t.Errorf("still scheduled: %t, last sequence %d: %v", h.s.schedules.active, st.LastSeq, h.err)
	}
}
