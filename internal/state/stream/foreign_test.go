package stream

import (
	"math"
	"strings"
	"testing"

	"weir/internal/protocol/api"
	"weir/internal/state/msg"
)

// TestWhatNoStoreTakes passes invalid subjects and sequences through backups, mirrors and
// schedules. They are skipped, and the stream keeps working.
func TestWhatNoStoreTakes(t *testing.T) {
	long := "o." + strings.Repeat("x", 30_000)
	twice := &api.SubjectTransform{Source: "o.*", Destination: "s.{{wildcard(1)}}.{{wildcard(1)}}.{{wildcard(1)}}"}
	load := func(s *Stream, seq uint64, literal string) error {
		s.Load(0, &msg.Message{Seq: seq, Subject: literal}, LoadRules{})
		return nil
	}
	mirror := func(s *Stream, seq uint64, literal string) error {
		s.Copy(OriginKey(s.cfg.Mirror), 0, &Copied{Pub: Pub{Subject: literal}, Seq: seq}, &msg.Message{})
		return nil
	}
	skip := func(s *Stream, seq uint64, _ string) error { s.SkipTo(OriginKey(s.cfg.Mirror), seq); return nil }
	end := func(s *Stream, seq uint64, _ string) error { s.EndLoad(seq, 0, nil, nil); return nil }
	schedule := func(s *Stream, _ uint64, literal string) error {
		header := block([]string{headerSchedule, "@every 1s", headerScheduleTarget, literal})
		s.Load(0, &msg.Message{Seq: 1, Subject: "o.schedule", Header: header}, LoadRules{})
		s.Fire(2*second, nil, func(*msg.Message, uint64) {})
		return nil
	}
	for _, c := range []struct {
		name    string
		offer   func(s *Stream, seq uint64, literal string) error
		seq     uint64
		literal string
		mirrors bool
	}{
		{"backup, last sequence", load, math.MaxUint64, "o.a", false},
		{"backup, subject", load, 1, "o.\x00", false},
		{"end of backup", end, math.MaxUint64 - 1, "", false},
		{"mirror, last sequence", mirror, math.MaxUint64, "o.a", true},
		{"mirror, transformed subject", mirror, 1, long, true},
		{"mirror, nothing up to the last sequence", skip, math.MaxUint64, "", true},
		{"schedule, transformed target", schedule, 0, long, false},
		{"schedule of a backup, target", schedule, 0, "o.\x00", false},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := api.StreamConfig{Name: "S", Subjects: []string{"o.>"}, SubjectTransform: twice, AllowMsgSchedules: true}
			if c.mirrors {
				cfg = api.StreamConfig{Name: "S", Mirror: &api.StreamSource{Name: "O"}, SubjectTransform: twice}
			}
			s, store := made(t, cfg)
			if err := c.offer(s, c.seq, c.literal); err != nil {
				t.Fatal(err)
			}
			last := store.State().LastSeq
			for range 2 {
				s.keep(0, &directives{}, &msg.Message{Seq: store.State().LastSeq + 1, Subject: "o.next"})
			}
			if st := store.State(); st.LastSeq != last+2 {
				t.Errorf("two messages behind %d end at %d", last, st.LastSeq)
			}
		})
	}
}

// TestScheduleInNoTimeZone loads a schedule of a backup with an impossible time zone: the stream is
// the same when it is opened again.
func TestScheduleInNoTimeZone(t *testing.T) {
	s, store := made(t, api.StreamConfig{Name: "S", Subjects: []string{"s.>"}, AllowMsgSchedules: true})
	header := block([]string{headerSchedule, "@hourly", headerScheduleTarget, "s.t", ScheduleZoneHeader, "Europe\x00Berlin"})
	s.Load(0, &msg.Message{Seq: 1, Subject: "s.a", Header: header}, LoadRules{})
	again, _, err := Open(&ApplyStore{Store: store})
	if err != nil {
		t.Fatal(err)
	}
	if a, b := s.Hash(), again.Hash(); a != b {
		t.Errorf("state %x is loaded as %x", a, b)
	}
}
