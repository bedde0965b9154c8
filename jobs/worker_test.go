package jobs

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// testWorker is a worker for numbers, whose jobs the test delivers.
type testWorker struct {
	s    *fakeServer
	nc   *nats.Conn
	stop func() error // returns the error of Work
}

// startWorker answers the request for the consumer, leaves pulls open, and passes all else to
// answer.
func startWorker(t *testing.T, s *fakeServer, o WorkOptions, putsOff bool,
	handle func(context.Context, *Job[int]) error, answer func(*nats.Msg) (string, bool),
) *testWorker {
	nc := s.connect(func(m *nats.Msg) (string, bool) {
		switch {
		case strings.Contains(m.Subject, ".CONSUMER.INFO."):
			return fmt.Sprintf(`{"config":{},"jobs":{"uncounted_naks":%t}}`, putsOff), true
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
	w := &testWorker{s: s, nc: nc, stop: sync.OnceValue(func() error {
		stop()
		return <-ended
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
