package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// answerTo gives a worker for numbers one job. It returns the worker's answer and its reports.
func answerTo(t *testing.T, s *fakeServer, kind, data string, age time.Duration, info string) (told, []error) {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ack := fmt.Sprintf("$JS.ACK.JOBS.workers.1.7.7.%d.0", time.Now().Add(-age).UnixNano())
	answers, delivered := make(chan []byte, 1), false
	nc := s.connect(func(m *nats.Msg) (string, bool) {
		switch {
		case strings.Contains(m.Subject, ".OPEN."):
			return info, true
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

func TestMisfitWaitsOnlyWhereItHoldsUpNoOther(t *testing.T) {
	for _, row := range table[struct {
		Name, Job, Report, End string
		Age, Delay             millis
		Queue                  json.RawMessage
	}](t, "misfitAnswers") {
		t.Run(row.Name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *fakeServer) {
				info, err := json.Marshal(fields{"queue": row.Queue})
				check(t, err)
				kind, data, _ := strings.Cut(row.Job, " ")
				got, reports := answerTo(t, s, kind, data, row.Age.duration(), string(info))
				if len(reports) != 1 || got.Reason == "" {
					t.Fatalf("want one report and a reason, got %v and %+v", reports, got)
				}
				fails(t, "the report", reports[0], row.Report)
				fails(t, "the reason in the report", reports[0], got.Reason)
				want := told{Verb: "-NAK", Reason: got.Reason, Delay: row.Delay.duration(), Count: true}
				switch End(row.End) {
				case EndGivenUp:
					want.Verb = "+TERM"
				case EndPutOff:
					want.Count = false
					if got.Delay >= want.Delay/2 { // it is spread over that half
						got.Delay = max(got.Delay, want.Delay)
					}
				}
				equal(t, "the answer", got, want)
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
			return `{"queue":{}}`, strings.Contains(m.Subject, ".OPEN.")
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

// The server checks a user's rights for records by the first ref in the body.
func TestRefComesBeforeTheOutput(t *testing.T) {
	body, err := encodeBody(fields{"id": "i", "output": fields{"ref": "INV-7"}, "ref": "acme.mail.~1"})
	check(t, err)
	equal(t, "the body", string(body), `{"ref":"acme.mail.~1","id":"i","output":{"ref":"INV-7"}}`)
}
