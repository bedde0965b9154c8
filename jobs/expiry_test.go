package jobs

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// misfitsEachSecond gives a worker a job of an unknown kind each second for three minutes. The
// server answers STREAM.INFO in the seconds that isUp selects. It returns the seconds of the jobs
// that have used an attempt, and the number of those requests.
func misfitsEachSecond(t *testing.T, s *fakeServer, isUp func(second int) bool) (counted []int, requests int) {
	began := time.Now()
	w := startWorker(t, s, WorkOptions{}, true, nil, func(m *nats.Msg) (string, bool) {
		isInfo := strings.Contains(m.Subject, ".STREAM.INFO.")
		return `{"config":{}}`, !isInfo || isUp(int(time.Since(began).Seconds()))
	})
	for second := range 180 {
		w.deliver(second, "video", "")
		time.Sleep(time.Second)
	}
	time.Sleep(time.Minute)
	for second := range 180 {
		answers := w.answers(second)
		if len(answers) != 1 {
			t.Fatalf("job %d has the answers %q", second, answers)
		}
		if toldBy(t, []byte(answers[0])).Count {
			counted = append(counted, second)
		}
	}
	for _, m := range s.messages() {
		if strings.Contains(m.Subject, ".STREAM.INFO.") {
			requests++
		}
	}
	return counted, requests
}

func TestUnansweredStreamInfoCostsNoAttempts(t *testing.T) {
	for name, isUp := range map[string]func(int) bool{
		"at the start":    func(second int) bool { return second >= 45 },
		"after an answer": func(second int) bool { return second < 10 },
	} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *fakeServer) {
				counted, _ := misfitsEachSecond(t, s, isUp)
				equal(t, "the jobs that have used an attempt", counted, nil)
			})
		})
	}
}

func TestLastingSilenceCountsAsAMissingPermission(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		counted, requests := misfitsEachSecond(t, s, func(second int) bool { return second >= 120 })
		if len(counted) < 30 || counted[0] < 60 || counted[len(counted)-1] > 130 || requests > 20 {
			t.Errorf("after %d requests, these jobs have used an attempt: %v", requests, counted)
		}
	})
}
