package endtoend

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/base/basetest"
	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
	"weir/internal/server/servertest"
)

// TestSchedulesSurvive checks that schedules keep running after a leader change and after all nodes
// were offline. A schedule that was missed meanwhile fires once.
func TestSchedulesSurvive(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		c := servertest.StartCluster(t, 3)
		ctx, cancel := context.WithTimeout(context.Background(), servertest.TestTime)
		defer cancel()
		nc, js := c.Connect(0)
		cfg := jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>", "t.>"}, Replicas: 3, AllowMsgSchedules: true}
		if _, err := js.CreateStream(ctx, cfg); err != nil {
			t.Fatal(err)
		}
		schedule := func(subj string, opts ...jetstream.PublishOpt) {
			t.Helper()
			opts = append(opts, jetstream.WithScheduleTarget("t"+strings.TrimPrefix(subj, "s")))
			if _, err := js.Publish(ctx, subj, []byte(subj), opts...); err != nil {
				t.Fatalf("publish to %s: %v", subj, err)
			}
		}
		schedule("s.every", jetstream.WithScheduleEvery(time.Second))
		schedule("s.zone", jetstream.WithScheduleCron("* * * * * *"), jetstream.WithScheduleTimeZone("Asia/Tokyo"))
		_, err := js.Publish(ctx, "s.bad", nil, jetstream.WithScheduleCron("@daily"), jetstream.WithScheduleTimeZone("No/Where"),
			jetstream.WithScheduleTarget("t.bad"))
		if err == nil || !strings.Contains(err.Error(), "10223") && !strings.Contains(err.Error(), "time zone") {
			t.Errorf("a time zone that does not exist: %v", err)
		}

		untilScheduled(ctx, t, js, "t.every", 1)
		untilScheduled(ctx, t, js, "t.zone", 1)
		due := time.Now().Add(2 * time.Second) // all nodes are offline by then
		schedule("s.at", jetstream.WithScheduleAt(due))
		if _, err := nc.Request("$JS.API.STREAM.LEADER.STEPDOWN.S", nil, basetest.Patience); err != nil {
			t.Fatal(err)
		}
		untilScheduled(ctx, t, js, "t.every", 2)
		for i := range 3 {
			c.Stop(i)
		}
		<-time.After(time.Until(due))
		for i := range 3 {
			c.Start(i)
		}
		for i := range 3 {
			c.Ready(i)
		}
		_, js = c.Connect(1)
		at := untilScheduled(ctx, t, js, "t.at", 1)
		every := untilScheduled(ctx, t, js, "t.every", 2)
		untilScheduled(ctx, t, js, "t.every", every+2)
		untilScheduled(ctx, t, js, "t.zone", 2)
		if n := untilScheduled(ctx, t, js, "t.at", 1); at != 1 || n != 1 {
			t.Errorf("the message for one time came %d times, then %d", at, n)
		}
	})
}

// untilScheduled waits for at least n messages on a subject of stream S and returns how many there
// are.
func untilScheduled(ctx context.Context, t *testing.T, js jetstream.JetStream, subj string, n uint64) uint64 {
	t.Helper()
	var have uint64
	basetest.Until(t, fmt.Sprintf("%d messages on %s", n, subj), func() bool {
		s, err := js.Stream(ctx, "S")
		if err != nil {
			return false
		}
		info, err := s.Info(ctx, jetstream.WithSubjectFilter(subj))
		if err == nil {
			have = info.State.Subjects[subj]
		}
		return have >= n
	})
	return have
}

// TestScheduleEndsAnother checks that the server logs a warning when the message of one schedule
// replaces, and so ends, another schedule.
func TestScheduleEndsAnother(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := servertest.StartReloaded(t, fmt.Sprintf("jetstream { store_dir: %q }", t.TempDir()))
		nc, err := virtualtest.Connect(t, s.ClientURL())
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		js, err := jetstream.New(nc, jetstream.WithDefaultTimeout(basetest.Patience))
		if err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}, AllowMsgSchedules: true}); err != nil {
			t.Fatal(err)
		}
		for _, m := range []struct {
			subject, target string
			when            jetstream.PublishOpt
		}{
			{"s.hourly", "s.out", jetstream.WithScheduleEvery(time.Hour)},
			{"s.once", "s.hourly", jetstream.WithScheduleAt(time.Now())},
		} {
			if _, err := js.Publish(t.Context(), m.subject, nil, m.when, jetstream.WithScheduleTarget(m.target)); err != nil {
				t.Fatal(err)
			}
		}
		basetest.Until(t, "a warning", func() bool {
			return s.Log.Has("WRN JetStream stream $G > S: the schedule on s.hourly has ended, because the schedule on s.once delivered a message there")
		})
	})
}

// In Cairo, summer time begins at midnight, so that day has no 00:30.
func TestCronOnTheDayWithoutMidnight(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		cairo, err := time.LoadLocation("Africa/Cairo")
		if err != nil {
			t.Fatal(err)
		}
		change := time.Now().In(cairo)
		for ok := false; !ok; ok = change.IsDST() {
			_, change = change.ZoneBounds()
		}
		r := servertest.StartAPICluster(t, 1)
		r.Stream("S", 1, func(c *api.StreamConfig) { c.AllowMsgSchedules = true })
		for clock, want := range map[string]time.Time{"0 0 9": change.Add(8 * time.Hour), "0 30 0": change} {
			pattern := jetstream.WithScheduleCron(clock + change.Format(" 2 1 *"))
			ack, err := r.JS.Publish(r.Ctx, "S.later", nil, pattern, jetstream.WithScheduleTimeZone(cairo.String()), jetstream.WithScheduleTarget("S.job"))
			if err != nil {
				t.Fatal(err)
			}
			var got struct {
				Message struct {
					NextRun time.Time `json:"next_run"`
				}
			}
			r.Until("the next run is planned", func() bool {
				r.Must(r.App, "STREAM.MSG.GET.S", fmt.Sprintf(`{"seq": %d}`, ack.Sequence)).Into(t, &got)
				return !got.Message.NextRun.IsZero()
			})
			if !got.Message.NextRun.Equal(want) {
				t.Errorf("%s runs at %v, want %v", clock, got.Message.NextRun.In(cairo), want)
			}
		}
	})
}

// A restore plans each schedule anew, so it must know the weekdays of format 10.
func TestWeekendScheduleSurvivesARestore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startScheduledJobs(t, api.WorkQueueRetention)
		for tenant, zone := range map[string]string{"a": "", "b": "Europe/Berlin"} {
			header := nats.Header{"Nats-Schedule": {"30 * * * * 1-5,sat-sun"}, "Nats-Schedule-Target": {"JOBS." + tenant}}
			if zone != "" {
				header.Set("Nats-Schedule-Time-Zone", zone)
			}
			_, err := q.JS.PublishMsg(q.Ctx, &nats.Msg{Subject: "JOBS." + tenant + ".weekends", Header: header})
			q.must(err)
		}
		restoredBackup.happen(q)
		q.stores(2)
		time.Sleep(time.Minute)
		q.stores(4)
	})
}
