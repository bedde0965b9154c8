package main

import (
	"errors"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

func (s *shop) lastSeq(stream string) uint64 {
	st, err := s.js.Stream(s.t.Context(), stream)
	s.check(err)
	return st.CachedInfo().State.LastSeq
}

func TestStatusNamesRepeatsAfterAClockWasAhead(t *testing.T) {
	for name, when := range map[string][]jetstream.PublishOpt{
		"every": {jetstream.WithScheduleEvery(2 * time.Second)},
		"cron":  {jetstream.WithScheduleCron("*/2 * * * * *")},
		"zone":  {jetstream.WithScheduleCron("*/2 * * * * *"), jetstream.WithScheduleTimeZone("Asia/Tokyo")},
	} {
		virtualtest.Case(t, name, func(t *testing.T) {
			s := startSingleShop(t)
			_, err := s.js.CreateStream(t.Context(), streamConfig{Name: "Q", Subjects: []string{"Q.>"}, AllowMsgSchedules: true})
			s.check(err)
			plan := func(subject string, when ...jetstream.PublishOpt) {
				_, err := s.js.Publish(t.Context(), subject, nil, append(when, jetstream.WithScheduleTarget("Q.job"))...)
				s.check(err)
			}
			plan("Q.often", when...)
			plan("Q.daily", jetstream.WithScheduleEvery(24*time.Hour))
			plan("Q.yearly", jetstream.WithScheduleCron("@yearly"))
			plan("Q.once", jetstream.WithScheduleAt(time.Now().Add(24*time.Hour)))
			s.wantNoProblem("Q")

			s.setClocks(2 * time.Hour)
			time.Sleep(15 * time.Second)
			s.setClocks(0)
			time.Sleep(30 * time.Second)
			s.wantProblem("Q", `^warning Stream Q waits for a time in the future.* 1 schedule skips its runs: the one on Q.often is planned for`)

			plan("Q.often", when...)
			before := s.lastSeq("Q")
			time.Sleep(30 * time.Second)
			s.wantNoProblem("Q")
			if runs := s.lastSeq("Q") - before; runs < 19 {
				t.Errorf("%d runs in 40 s", runs)
			}
		})
	}
}

func TestStatusNamesMaxAgeAfterAClockWasAhead(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startSingleShop(t)
		locks, err := s.js.CreateKeyValue(t.Context(), jetstream.KeyValueConfig{Bucket: "LOCKS", TTL: 5 * time.Second})
		s.check(err)
		take := func(key string) {
			_, err := locks.Put(t.Context(), key, nil)
			s.check(err)
		}
		take("before")
		s.setClocks(2 * time.Hour)
		time.Sleep(15 * time.Second)
		take("meanwhile")
		s.setClocks(0)
		take("after")
		time.Sleep(30 * time.Second)
		s.wantProblem("KV_LOCKS", `max_age deletes nothing, because message 2 is from`)

		s.check(locks.Purge(t.Context(), "meanwhile"))
		s.wantNoProblem("KV_LOCKS")
		if _, err := locks.Get(t.Context(), "after"); !errors.Is(err, jetstream.ErrKeyNotFound) {
			t.Errorf("the lock has not expired: %v", err)
		}
	})
}
