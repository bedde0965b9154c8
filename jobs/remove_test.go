package jobs

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

// keyHolder is a queue in which one job has the key k, and the id that its sequence gives.
type keyHolder struct {
	seq    int
	header string // more lines
}

// answer serves the requests with which the package finds the job.
func (h *keyHolder) answer(m *nats.Msg) (string, bool) {
	var query struct {
		Next string `json:"next_by_subj"`
		Seq  int
	}
	_ = json.Unmarshal(m.Data, &query) // other requests have no query
	switch {
	case strings.HasSuffix(m.Subject, ".MSG.GET.JOBS") && query.Next != "" && query.Seq <= h.seq:
		header := fmt.Appendf(nil, "NATS/1.0\r\n%s: id%d\r\n%s\r\n", headerMsgID, h.seq, h.header)
		text, _ := json.Marshal(fields{"message": fields{"subject": "jobs.default.number.k", "seq": h.seq, "hdrs": header}})
		return string(text), true
	case strings.Contains(m.Subject, ".MSG.GET."):
		return refusalOf(codeNoMessage), true
	case strings.HasSuffix(m.Subject, ".STREAM.NAMES"):
		return `{"streams":["TRACKED"]}`, true
	}
	return `{"config":{},"undelivered":true}`, true
}

func refusalOf(code int) string { return fmt.Sprintf(`{"error":{"err_code":%d}}`, code) }

var byKey = number.Ref(AddOptions{Key: "k"})

func TestCancelKeepsARecordFromTheLastMoment(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		queue := &keyHolder{seq: 1, header: headerTrack + ": true\r\n"}
		nc := s.connect(func(m *nats.Msg) (string, bool) {
			if strings.HasSuffix(m.Subject, ".end") && m.Header.Get(headerExpectedSeq) == "0" {
				return refusalOf(codeSubjectTaken), true // the worker's record has come first
			}
			return queue.answer(m)
		})
		cancelled, err := New(nc, Config{}).Cancel(t.Context(), byKey)
		check(t, err)
		equal(t, "the job is cancelled", cancelled, false)
	})
}

func TestRemoveSparesTheNextJobWithTheKey(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		queue := &keyHolder{seq: 1}
		nc := s.connect(func(m *nats.Msg) (string, bool) {
			if strings.Contains(m.Subject, ".MSG.DELETE.") && queue.seq == 1 {
				queue.seq++ // the job has ended, and another has taken its key
				return refusalOf(codeNotCancelled), true
			}
			return queue.answer(m)
		})
		removed, err := New(nc, Config{}).Remove(t.Context(), byKey)
		check(t, err)
		equal(t, "a job is removed", removed, false)
	})
}

func TestWaitIgnoresTheNextJobWithTheKey(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		queue, began := &keyHolder{header: headerTrack + ": true\r\n"}, time.Now()
		nc := s.connect(func(m *nats.Msg) (string, bool) {
			queue.seq = 1 + min(int(time.Since(began)/time.Second), 1)
			return queue.answer(m)
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		fails(t, "the wait", New(nc, Config{}).Wait(ctx, byKey, nil), ErrNoJob.Error())
	})
}
