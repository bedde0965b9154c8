package main

import (
	"fmt"
	"regexp"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
)

// plan adds a job that is due in a minute, and one that is repeated every 40 seconds.
func (s scene) plan() {
	s.t.Helper()
	for name, when := range map[string]jetstream.PublishOpt{
		"once": jetstream.WithScheduleAt(time.Now().Add(time.Minute)), "often": jetstream.WithScheduleEvery(40 * time.Second),
	} {
		_, err := s.js.Publish(s.t.Context(), s.name+"."+name, nil, when, jetstream.WithScheduleTarget(s.name+".0"))
		s.check(err)
	}
}

// archive creates a mirror of the scene's stream.
func (s scene) archive(filter string) {
	s.t.Helper()
	_, err := s.js.CreateStream(s.t.Context(), streamConfig{Name: s.name + "_COPY", Mirror: &jetstream.StreamSource{Name: s.name, FilterSubject: filter}})
	s.check(err)
}

// stored returns how many messages a stream has.
func (s *shop) stored(name string) uint64 {
	s.t.Helper()
	st, err := s.js.Stream(s.t.Context(), name)
	s.check(err)
	return st.CachedInfo().State.Msgs
}

// filter creates or updates the scene's consumer, which reads some subjects of the stream.
func (s scene) filter(tokens ...string) jetstream.Consumer {
	s.t.Helper()
	cfg := consumerConfig{Durable: "c"}
	for _, token := range tokens {
		cfg.FilterSubjects = append(cfg.FilterSubjects, s.name+"."+token)
	}
	c, err := s.js.CreateOrUpdateConsumer(s.t.Context(), s.name, cfg)
	s.check(err)
	return c
}

func TestRetentionKeepsSchedules(t *testing.T) {
	const queue, interest, limits = jetstream.WorkQueuePolicy, jetstream.InterestPolicy, jetstream.LimitsPolicy
	rows := []struct {
		name      string
		retention jetstream.RetentionPolicy
		play      func(scene)
		jobs      uint64 // that the schedules add within 100 seconds
	}{
		{"MIRROR", queue, func(s scene) { s.archive("") }, 3},
		{"SOURCE", queue, func(s scene) { s.source("COPY", "") }, 3},
		{"LATER_CONSUMER", interest, func(s scene) {
			_, err := s.js.CreateConsumer(s.t.Context(), s.name, consumerConfig{Durable: "later", DeliverPolicy: jetstream.DeliverNewPolicy})
			s.check(err)
			s.archive("")
		}, 3},
		{"STARTS_AHEAD", interest, func(s scene) {
			_, err := s.js.CreateConsumer(s.t.Context(), s.name, consumerConfig{Durable: "ahead", DeliverPolicy: jetstream.DeliverByStartSequencePolicy, OptStartSeq: 100})
			s.check(err)
			s.plan()
			s.archive("")
		}, 3},
		{"PASSED", interest, func(s scene) {
			s.send(1)
			s.take(s.filter("0"), 1, func(m jetstream.Msg) error { return m.DoubleAck(s.t.Context()) })
			s.filter("*")
			s.archive("")
		}, 3},
		{"INTEREST", interest, func(scene) {}, 3},
		{"INTEREST_MIRROR", interest, func(s scene) { s.archive("") }, 3},
		{"WATCHER", interest, func(s scene) {
			c, err := s.js.CreateConsumer(s.t.Context(), s.name, consumerConfig{AckPolicy: jetstream.AckNonePolicy})
			s.check(err)
			s.take(c, 2, nil)
		}, 3},
		{"LAST_CONSUMER", interest, func(s scene) { s.check(s.js.DeleteConsumer(s.t.Context(), s.name, "c")) }, 3},
		{"NARROWED", interest, func(s scene) { s.filter("*") }, 3},
		{"FROM_LIMITS", limits, func(s scene) {
			_, err := s.js.UpdateStream(s.t.Context(), streamConfig{Name: s.name, Subjects: []string{s.name + ".*"}, Replicas: 3, AllowMsgSchedules: true, Retention: interest})
			s.check(err)
		}, 3},
		{"WORKER", queue, func(s scene) { s.filter("*") }, 3},
		{"ACKED_UNDER_LIMITS", limits, func(s scene) {
			s.take(s.filter("*"), 2, func(m jetstream.Msg) error { return m.DoubleAck(s.t.Context()) })
			_, err := s.js.UpdateStream(s.t.Context(), streamConfig{Name: s.name, Subjects: []string{s.name + ".*"}, Replicas: 3, AllowMsgSchedules: true, Retention: interest})
			s.check(err)
		}, 3},
	}
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		var scenes []scene
		for _, row := range rows {
			x := s.scene(row.name, streamConfig{Retention: row.retention, AllowMsgSchedules: true})
			x.filter("0")
			x.plan()
			row.play(x)
			scenes = append(scenes, x)
		}
		time.Sleep(10 * time.Second)
		for _, x := range scenes {
			x.filter("0")
		}
		time.Sleep(90 * time.Second)
		for i, row := range rows {
			if n := scenes[i].filter("0").CachedInfo().NumPending; n != row.jobs {
				t.Errorf("%s: %d jobs wait for the worker, want %d", row.name, n, row.jobs)
			}
		}
	})
}

// A schedule stays when both a worker and a mirror have passed it.
func TestScheduleStaysBesideWorkerAndMirror(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{Retention: jetstream.WorkQueuePolicy, AllowMsgSchedules: true})
		jobs.filter("*")
		jobs.archive("")
		time.Sleep(5 * time.Second)
		jobs.plan()
		time.Sleep(10 * time.Second)
		if n := s.stored("JOBS"); n != 2 {
			t.Errorf("the queue has %d messages", n)
		}
	})
}

func TestNextRunAndZone(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		jobs := s.scene("JOBS", streamConfig{AllowMsgSchedules: true})
		jobs.filter("0")
		for i, when := range [][]jetstream.PublishOpt{
			{jetstream.WithScheduleCron("0 0 3 * * *"), jetstream.WithScheduleTimeZone("Europe/Berlin")},
			{jetstream.WithScheduleCron("@daily")},
			{jetstream.WithScheduleEvery(10 * time.Second)},
		} {
			_, err := s.js.Publish(t.Context(), fmt.Sprint("JOBS.later", i), nil, append(when, jetstream.WithScheduleTarget("JOBS.0"))...)
			s.check(err)
		}
		third := time.Now().Round(time.Second).Add(30 * time.Second)
		time.Sleep(25 * time.Second)
		night := regexp.QuoteMeta(timeWord(time.Date(2030, 1, 2, 2, 0, 0, 0, time.UTC)))
		s.play([]commandStep{
			{"jobs list JOBS c --state delayed", "", 0, night + ` JOBS.later0 Europe/Berlin 0 0 3 .* JOBS.later1 UTC @daily 3 `},
			{"jobs show JOBS c 1", "", 0, "Next run " + night + ` Repeats 0 0 3 \* \* \* Zone Europe/Berlin`},
			{"jobs show JOBS c 2 --json", "", 0, `"schedule":"@daily","time_zone":"UTC","next_run":"2030-01-02T00:00:00Z"`},
			{"jobs show JOBS c 3", "", 0, "Next run " + regexp.QuoteMeta(timeWord(third)) + " Repeats @every 10s$"},
		})
	})
}
