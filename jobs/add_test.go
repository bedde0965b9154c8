package jobs

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
)

const number Kind[int] = "number"

func confirm(*nats.Msg) (string, bool)    { return `{"seq":7}`, true }
func staySilent(*nats.Msg) (string, bool) { return "", false }

// beginAdd returns the channel that gets the error of an Add.
func beginAdd(t *testing.T, nc *nats.Conn) <-chan error {
	ended := make(chan error, 1)
	go func() {
		_, err := number.Add(t.Context(), New(nc, Config{}), 1, AddOptions{})
		ended <- err
	}()
	return ended
}

// whileOffline runs a test with a client that has lost its server, and with one that never had it.
func whileOffline(t *testing.T, test func(*testing.T, *fakeServer, *nats.Conn)) {
	for name, startsDown := range map[string]bool{"reconnecting": false, "RetryOnFailedConnect": true} {
		t.Run(name, func(t *testing.T) {
			withServer(t, func(t *testing.T, s *fakeServer) {
				s.setDown(startsDown)
				nc := s.connect(confirm, nats.RetryOnFailedConnect(startsDown))
				s.setDown(true)
				test(t, s, nc)
			})
		})
	}
}

func TestAddWaitsForItsConnection(t *testing.T) {
	whileOffline(t, func(t *testing.T, s *fakeServer, nc *nats.Conn) {
		ended := beginAdd(t, nc)
		time.Sleep(20 * time.Second)
		buffered, err := nc.Buffered()
		check(t, err)
		equal(t, "the bytes in the client's buffer", buffered, 0)
		s.setDown(false)
		check(t, <-ended)
		equal(t, "the requests", len(s.messages()), 1)
	})
}

// The client would send them when the stream has forgotten the id of an earlier try.
func TestFailedAddLeavesNoRequestsBehind(t *testing.T) {
	whileOffline(t, func(t *testing.T, s *fakeServer, nc *nats.Conn) {
		fails(t, "the add", <-beginAdd(t, nc), "not connected")
		s.setDown(false)
		time.Sleep(time.Minute)
		equal(t, "the client is connected", nc.IsConnected(), true)
		equal(t, "the requests", len(s.messages()), 0)
	})
}

// ForceReconnect ends open requests with ErrDisconnected, although the server may have stored them.
func TestAddIsRepeatedAfterForceReconnect(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		began := time.Now()
		nc := s.connect(func(*nats.Msg) (string, bool) { return `{"seq":7,"duplicate":true}`, time.Now().After(began) })
		ended := beginAdd(t, nc)
		equal(t, "the open requests", len(s.messages()), 1)
		check(t, nc.ForceReconnect())
		check(t, <-ended)
		sent := s.messages()
		if len(sent) != 2 || sent[0].Header.Get(headerMsgID) == "" {
			t.Fatalf("want two requests with an id, got %v", sent)
		}
		equal(t, "the headers of the repeat", sent[1].Header, sent[0].Header)
	})
}

func wantOnePatience(t *testing.T, began time.Time) {
	t.Helper()
	took := time.Since(began)
	if took < patience || took > patience+2*laterWait {
		t.Errorf("it took %v, want about %v", took, patience)
	}
}

// sentJobs counts the different jobs that the server has got.
func sentJobs(s *fakeServer) int {
	ids := map[string]bool{}
	for _, m := range s.messages() {
		ids[m.Header.Get(headerMsgID)] = true
	}
	return len(ids)
}

func TestWaitingAddsFailTogetherWithoutAnswers(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		nc, began := s.connect(staySilent), time.Now()
		var adds sync.WaitGroup
		for i := range 3000 {
			adds.Go(func() {
				_, err := number.Add(t.Context(), New(nc, Config{}), i, AddOptions{})
				equal(t, "the outcome is unknown", errors.Is(err, ErrUnknownOutcome), true)
			})
		}
		adds.Wait()
		wantOnePatience(t, began)
		equal(t, "the jobs that were sent", sentJobs(s), maxOpen)
	})
}

func numbers(count int) []Item[int] {
	items := make([]Item[int], count)
	for i := range items {
		items[i].Data = i
	}
	return items
}

func TestAddManyFailsAfterOnePatienceWithoutAnswers(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		q, began := New(s.connect(staySilent), Config{}), time.Now()
		outcomes, err := number.AddMany(t.Context(), q, numbers(3000))
		fails(t, "AddMany", err, "3000 of 3000 jobs have failed")
		wantOnePatience(t, began)
		equal(t, "the jobs that were sent", sentJobs(s), maxOpen)
		for i, outcome := range outcomes {
			equal(t, fmt.Sprint("the outcome is unknown for job ", i), errors.Is(outcome.Err, ErrUnknownOutcome), i < maxOpen)
		}
	})
}

func TestAddManyKeepsTheOrderAndHasAnOutcomeForEachJob(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		q := New(s.connect(func(m *nats.Msg) (string, bool) {
			if string(m.Data) == "500" {
				return `{"error":{"err_code":10054,"description":"too large"}}`, true
			}
			return `{"seq":` + string(m.Data) + `}`, true
		}), Config{})
		outcomes, err := number.AddMany(t.Context(), q, numbers(1000))
		fails(t, "AddMany", err, "1 of 1000 jobs have failed, the first with: too large")
		sent := s.messages()
		equal(t, "the requests", len(sent), 1000)
		for i, m := range sent {
			equal(t, "the job in this place", string(m.Data), strconv.Itoa(i))
			equal(t, fmt.Sprint("job ", i, " is stored"), outcomes[i].Err == nil && outcomes[i].Seq == uint64(i), i != 500)
		}
	})
}

func TestAddManyWithAHookThatLimitsAdds(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		nc := s.connect(func(*nats.Msg) (string, bool) { return `{"seq":1}`, true })
		places := make(chan struct{}, 2)
		q := New(nc, Config{}).WithAddHook(func(ctx context.Context, job *Adding, next func(context.Context) (Added, error)) (Added, error) {
			if string(job.Data) == "0" {
				sleep(ctx, time.Second) // so later jobs could take the places
			}
			places <- struct{}{}
			defer func() { <-places }()
			return next(ctx)
		})
		began := time.Now()
		_, err := number.AddMany(t.Context(), q, []Item[int]{{Data: 0}, {Data: 1}, {Data: 2}, {Data: 3}})
		check(t, err)
		equal(t, "the virtual time", time.Since(began), time.Second)
		equal(t, "the order", orderOfJobs(s), "0123")
	})
}

// The lookups of keys run side by side, and the first one is answered last.
func TestAddManyKeepsTheOrderBehindASlowLookup(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		isFirst := true
		nc := s.connect(func(m *nats.Msg) (string, bool) {
			if !strings.HasPrefix(m.Subject, "$JS.API.") {
				return `{"seq":1}`, true
			}
			answers := !isFirst
			isFirst = false
			return `{"error":{"code":404,"err_code":10037}}`, answers
		})
		items := []Item[int]{{Data: 0, Options: AddOptions{Key: "k"}}, {Data: 1}, {Data: 2}, {Data: 3}}
		_, err := number.AddMany(t.Context(), New(nc, Config{}), items)
		check(t, err)
		equal(t, "the order", orderOfJobs(s), "0123")
	})
}

func orderOfJobs(s *fakeServer) (order string) {
	for _, m := range s.messages() {
		if !strings.HasPrefix(m.Subject, "$JS.API.") {
			order += string(m.Data)
		}
	}
	return order
}

// The stream also knows the id if the answer to this call's first try was lost.
func TestOwnRepeatIsNoDuplicate(t *testing.T) {
	for _, isFirstLost := range []bool{true, false} {
		withServer(t, func(t *testing.T, s *fakeServer) {
			began := time.Now()
			nc := s.connect(func(*nats.Msg) (string, bool) {
				return `{"seq":7,"duplicate":true}`, !isFirstLost || time.Now().After(began)
			})
			added, err := number.Add(t.Context(), New(nc, Config{}), 1, AddOptions{JobID: "a"})
			check(t, err)
			equal(t, "it is a duplicate", added.Duplicate, !isFirstLost)
		})
	}
}

func TestRepeatRefusesServersThatWouldNotSkip(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		q := New(s.connect(func(*nats.Msg) (string, bool) { return `{"config":{},"jobs":{}}`, true }), Config{})
		err := number.Repeat(t.Context(), q, "n", 1, RepeatOptions{Every: time.Second, SkipUnfinished: true})
		fails(t, "the repeat", err, "cannot skip unfinished runs")
	})
}
