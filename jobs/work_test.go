package jobs

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// answerTo gives a worker for numbers one job. It returns the worker's answer and its reports.
func answerTo(t *testing.T, s *fakeServer, kind, data string, age time.Duration, putsOff bool) (told, []error) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ack := fmt.Sprintf("$JS.ACK.JOBS.workers.1.7.7.%d.0", time.Now().Add(-age).UnixNano())
	answers, delivered := make(chan []byte, 1), false
	nc := s.connect(func(m *nats.Msg) (string, bool) {
		switch {
		case strings.Contains(m.Subject, ".INFO."):
			return fmt.Sprintf(`{"config":{"max_deliver":5},"jobs":{"uncounted_naks":%t}}`, putsOff), true
		case strings.Contains(m.Subject, ".MSG.NEXT.") && !delivered:
			delivered = true
			s.deliver(m.Reply, "jobs.default."+kind, ack, data)
		case m.Subject == ack && string(m.Data) != "+WPI":
			answers <- m.Data
			stop()
			return "", true
		}
		return "", false
	})
	var reports []error
	o := WorkOptions{OnError: func(err error, _ *Job[[]byte]) { reports = append(reports, err) }}
	check(t, New(nc, Config{}).Work(ctx, o, number.Handle(func(context.Context, *Job[int]) error { return nil })))
	return toldBy(t, <-answers), reports
}

func TestMisfitWaitsADayForANewerWorker(t *testing.T) {
	const young, old = 23 * time.Hour, 25 * time.Hour
	putOff, retry, givenUp := told{Verb: "-NAK", Delay: time.Minute}, told{Verb: "-NAK", Count: true}, told{Verb: "+TERM", Count: true}
	for name, row := range map[string]struct {
		kind, data string
		age        time.Duration
		putsOff    bool
		want       told
		report     string
	}{
		"a young job of an unknown kind":  {"video", "1", young, true, putOff, "is put off until it is a day old: this worker has no handler"},
		"an old job of an unknown kind":   {"video", "1", old, true, retry, "has failed: this worker has no handler"},
		"young data of another type":      {"number", `"1"`, young, true, putOff, "is put off until it is a day old: unreadable payload"},
		"old data of another type":        {"number", `"1"`, old, true, givenUp, "has failed: unreadable payload"},
		"invalid JSON":                    {"number", "{", 0, true, givenUp, "has failed: unreadable payload"},
		"an unknown kind, an old server":  {"video", "1", young, false, retry, "has failed: this worker has no handler"},
		"another type, and an old server": {"number", `"1"`, young, false, retry, "has failed: unreadable payload"},
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *fakeServer) {
				got, reports := answerTo(t, s, row.kind, row.data, row.age, row.putsOff)
				if len(reports) != 1 || got.Reason == "" {
					t.Fatalf("want one report and a reason, got %v and %+v", reports, got)
				}
				fails(t, "the report", reports[0], row.report)
				fails(t, "the reason in the report", reports[0], got.Reason)
				got.Reason = ""
				if got.Delay >= row.want.Delay/2 { // it is spread over that half
					got.Delay = max(got.Delay, row.want.Delay)
				}
				equal(t, "the answer", got, row.want)
			})
		})
	}
}

func TestAckOutlastsALongOutage(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		ctx, stop := context.WithCancel(t.Context())
		ack := fmt.Sprintf("$JS.ACK.JOBS.workers.1.7.7.%d.0", time.Now().UnixNano())
		delivered := false
		nc := s.connect(func(m *nats.Msg) (string, bool) {
			if strings.Contains(m.Subject, ".MSG.NEXT.") && !delivered {
				delivered = true
				s.deliver(m.Reply, "jobs.default.number", ack, "1")
			}
			return `{"config":{},"jobs":{}}`, strings.Contains(m.Subject, ".INFO.")
		})
		ended, release := make(chan error), make(chan struct{})
		handler := number.Handle(func(context.Context, *Job[int]) error {
			<-release
			return nil
		})
		go func() {
			ended <- New(nc, Config{}).Work(ctx, WorkOptions{OnError: func(error, *Job[[]byte]) {}}, handler)
		}()
		sleep(ctx, time.Second)
		s.setDown(true)
		close(release)
		sleep(ctx, 2*patience)
		s.setDown(false)
		sleep(ctx, patience)
		isAck := func(m *nats.Msg) bool { return m.Subject == ack && string(m.Data) == "+ACK" }
		equal(t, "the ack has arrived", slices.ContainsFunc(s.messages(), isAck), true)
		stop()
		check(t, <-ended)
	})
}
