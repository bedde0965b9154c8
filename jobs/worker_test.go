package jobs

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
)

// testWorker is a worker for numbers, whose jobs the test delivers.
type testWorker struct {
	s    *fakeServer
	stop func() error // returns the error of Work
}

// startWorker answers the request for the consumer, leaves pulls open, and passes all else to
// answer.
func startWorker(t *testing.T, s *fakeServer, o WorkOptions, putsOff bool,
	handle func(context.Context, *Job[int]) error, answer func(*nats.Msg) (string, bool),
) *testWorker {
	nc := s.connect(func(m *nats.Msg) (string, bool) {
		switch {
		case strings.Contains(m.Subject, ".OPEN."):
			return fmt.Sprintf(`{"queue":{"puts_off":%t,"tells_cancels":true}}`, putsOff), true
		case strings.Contains(m.Subject, ".MSG.NEXT."), m.Reply == "":
			return "", false
		}
		return answer(m)
	})
	if o.OnError == nil {
		o.OnError = func(error, *Job[[]byte]) {}
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- New(nc, Config{}).Work(ctx, o, number.Handle(handle)) }()
	w := &testWorker{s: s, stop: sync.OnceValue(func() error {
		stop()
		select {
		case err := <-ended:
			return err
		case <-time.After(10 * time.Minute):
			return errors.New("the worker does not stop")
		}
	})}
	t.Cleanup(func() { _ = w.stop() }) // a test that cares about the error has asked for it
	return w
}

func ackPrefix(seq int) string { return fmt.Sprintf("$JS.ACK.JOBS.workers.1.%d.%[1]d.", seq) }

// deliver sends a job. header has whole lines.
func (w *testWorker) deliver(seq int, kind, header string) {
	for _, m := range w.s.messages() {
		if strings.Contains(m.Subject, ".MSG.NEXT.") {
			w.s.deliverWith(m.Reply, "jobs.default."+kind, fmt.Sprint(ackPrefix(seq), time.Now().UnixNano(), ".0"), header, "1")
			return
		}
	}
	w.s.t.Fatal("the worker has not pulled")
}

// answers returns what the worker has said about a job, other than "in progress".
func (w *testWorker) answers(seq int) (answers []string) {
	for _, m := range w.s.messages() {
		if strings.HasPrefix(m.Subject, ackPrefix(seq)) && string(m.Data) != "+WPI" {
			answers = append(answers, string(m.Data))
		}
	}
	return answers
}

// untilReleased returns a handler that waits for the channel, and then sets a result if told to.
func untilReleased(release <-chan struct{}, hasResult bool) func(context.Context, *Job[int]) error {
	return func(_ context.Context, job *Job[int]) error {
		<-release
		if hasResult {
			job.SetResult("results.number", 2)
		}
		return nil
	}
}

// On a server that counts each nak, the job would lose an attempt.
func TestSurplusIsHandedBackOnlyWithoutAnAttempt(t *testing.T) {
	for putsOff, want := range map[bool]string{true: "-NAK", false: "+ACK"} {
		withServer(t, func(t *testing.T, s *fakeServer) {
			release := make(chan struct{})
			w := startWorker(t, s, WorkOptions{}, putsOff, untilReleased(release, false), confirm)
			w.deliver(1, "number", "")
			w.deliver(2, "number", "")
			time.Sleep(3 * time.Second)
			close(release)
			check(t, w.stop())
			verb, _, _ := strings.Cut(strings.Join(w.answers(2), ","), " ")
			equal(t, "the answer to the second job", verb, want)
		})
	}
}

// Nothing would run that job or hand it back, so the stop would wait for ever.
func TestWorkerThatHasGivenUpTakesNoJob(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		var w *testWorker
		deliverLate := func(_ error, job *Job[[]byte]) {
			if job != nil { // the worker has given up on its answer
				w.deliver(2, "number", "")
				synctest.Wait()
			}
		}
		o := WorkOptions{StopTimeout: time.Second, OnError: deliverLate}
		w = startWorker(t, s, o, true, untilReleased(t.Context().Done(), false), staySilent)
		w.deliver(1, "number", "")
		synctest.Wait()
		s.isDeaf.Store(true)
		fails(t, "the stop", w.stop(), "no server answers, so the last jobs may run again")
	})
}

// The result of a tracked job is in a request whose id the queue remembers only for two minutes.
func TestResultOutlastsALongOutageOnlyWithoutARecord(t *testing.T) {
	for header, arrives := range map[string]bool{"": true, headerTrack + ": true\r\n": false} {
		withServer(t, func(t *testing.T, s *fakeServer) {
			release := make(chan struct{})
			w := startWorker(t, s, WorkOptions{}, true, untilReleased(release, true), confirm)
			w.deliver(1, "number", header)
			time.Sleep(time.Second)
			s.setDown(true)
			close(release)
			time.Sleep(3 * patience)
			s.setDown(false)
			time.Sleep(patience)
			isResult := func(m *nats.Msg) bool { return m.Subject == "results.number" || strings.Contains(m.Subject, ".END.") }
			equal(t, "the result has arrived", slices.ContainsFunc(s.messages(), isResult), arrives)
		})
	}
}

func TestJobInDoubtBeginsOnlyIfTheQueueHasIt(t *testing.T) {
	for answer, want := range map[string][]uint64{`{"gone":[2]}`: {1, 3}, `{}`: {1, 3, 2}} {
		withServer(t, func(t *testing.T, s *fakeServer) {
			release, began := make(chan struct{}), make(chan uint64, 3)
			handle := func(_ context.Context, job *Job[int]) error {
				began <- job.Seq
				<-release
				return nil
			}
			w := startWorker(t, s, WorkOptions{Prefetch: 2, Cancellable: true}, true, handle, staySilent)
			for seq := 1; seq <= 3; seq++ {
				w.deliver(seq, "number", "")
			}
			synctest.Wait()
			advisory := New(nil, Config{}).cancelSubject()
			s.deliver(advisory, advisory, "", `{"stream_seq":2}`)
			sent := s.messages()
			asked := sent[slices.IndexFunc(sent, func(m *nats.Msg) bool { return strings.Contains(m.Subject, ".ALIVE.") })]
			equal(t, "the request", string(asked.Data), `{"seqs":[2]}`)
			close(release)
			synctest.Wait()
			s.deliver(asked.Reply, asked.Reply, "", answer)
			synctest.Wait()
			var got []uint64
			for len(began) > 0 {
				got = append(got, <-began)
			}
			equal(t, "the jobs that have begun", got, want)
		})
	}
}

func TestLostOutputIsReportedAndTheJobIsDone(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		reports := make(chan error, 2)
		o := WorkOptions{OnError: func(err error, _ *Job[[]byte]) { reports <- err }}
		w := startWorker(t, s, o, true, func(context.Context, *Job[int]) error { return nil },
			func(*nats.Msg) (string, bool) { return `{"changed":1,"lost":"no room"}`, true })
		w.deliver(1, "number", headerTrack+": true\r\n")
		fails(t, "the report", <-reports, "is done, but its output is lost: no room")
		equal(t, "further answers", len(w.answers(1)), 0)
	})
}

func TestTimeLimitHoldsForAHandlerThatIgnoresItsContext(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		release := make(chan struct{})
		defer close(release)
		w := startWorker(t, s, WorkOptions{Timeout: 10500 * time.Millisecond}, true, untilReleased(release, false), confirm)
		w.deliver(1, "number", "")
		time.Sleep(10499 * time.Millisecond)
		equal(t, "the answers before the limit", len(w.answers(1)), 0)
		time.Sleep(2 * time.Millisecond)
		equal(t, "the answers", w.answers(1), []string{`-NAK {"reason":"the time limit of 10.5s has passed"}`})
	})
}

func TestContextEndsWithAHandlerThatHasNotUsedIt(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		kept := make(chan context.Context, 1)
		keep := func(ctx context.Context, _ *Job[int]) error {
			kept <- ctx
			return nil
		}
		w := startWorker(t, s, WorkOptions{}, true, keep, confirm)
		w.deliver(1, "number", "")
		ctx := <-kept
		check(t, w.stop())
		equal(t, "its error", ctx.Err(), context.Canceled)
		equal(t, "the answers", w.answers(1), []string{"+ACK"})
	})
}

// A server that fails can take an advisory with it.
func TestCancelledJobDoesNotBeginWithoutItsAdvisory(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		release := make(chan struct{})
		secondIsGone := func(m *nats.Msg) (string, bool) {
			if strings.Contains(m.Subject, ".ALIVE.") {
				return `{"gone":[2]}`, true
			}
			return confirm(m)
		}
		w := startWorker(t, s, WorkOptions{Prefetch: 2}, true, untilReleased(release, false), secondIsGone)
		for seq := range 3 {
			w.deliver(1+seq, "number", "")
		}
		time.Sleep(1500 * time.Millisecond)
		close(release)
		time.Sleep(time.Second)
		equal(t, "the answers to the jobs", strings.Join(w.answers(2), ",")+"|"+strings.Join(w.answers(3), ","), "|+ACK")
	})
}
