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

// dataOf returns the data of each job in a bundle.
func dataOf(m *nats.Msg) (data []string) {
	for i, line := range strings.Split(string(m.Data), "\n") {
		if i > 0 && i%2 == 0 {
			data = append(data, line)
		}
	}
	return data
}

// confirm gives each job of a bundle its data as its sequence, and refuses the job 500.
func confirm(m *nats.Msg) (string, bool) {
	var added []string
	for _, data := range dataOf(m) {
		outcome := `{"seq":` + strings.Trim(data, `"x`) + `}`
		if data == "500" {
			outcome = `{"error":{"err_code":10054,"description":"too large"}}`
		}
		added = append(added, outcome)
	}
	return `{"added":[` + strings.Join(added, ",") + `]}`, true
}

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
		nc := s.connect(func(*nats.Msg) (string, bool) { return `{"added":[{"seq":7}]}`, time.Now().After(began) })
		ended := beginAdd(t, nc)
		equal(t, "the open requests", len(s.messages()), 1)
		check(t, nc.ForceReconnect())
		check(t, <-ended)
		sent := s.messages()
		equal(t, "the requests", len(sent), 2)
		equal(t, "the repeat", sent[1].Data, sent[0].Data)
	})
}

func wantOnePatience(t *testing.T, began time.Time) {
	t.Helper()
	took := time.Since(began)
	if took < patience || took > patience+2*laterWait {
		t.Errorf("it took %v, want about %v", took, patience)
	}
}

// silentQueue returns a queue whose server has answered once, and never again.
func silentQueue(t *testing.T, s *fakeServer) *Queue {
	q := New(s.connect(func(m *nats.Msg) (string, bool) { return "{}", strings.Contains(m.Subject, ".COUNT.") }), Config{})
	_, err := q.Count(t.Context())
	check(t, err)
	return q
}

func TestWaitingAddsFailTogetherWithoutAnswers(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		q, began := silentQueue(t, s), time.Now()
		var adds sync.WaitGroup
		for i := range 3000 {
			adds.Go(func() {
				_, err := number.Add(t.Context(), q, i, AddOptions{Tenant: strconv.Itoa(i % 600)})
				equal(t, "the outcome is unknown", errors.Is(err, ErrUnknownOutcome), true)
			})
		}
		adds.Wait()
		wantOnePatience(t, began)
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
		q, began, items := silentQueue(t, s), time.Now(), numbers(3000)
		for i := range items {
			items[i].Options.Tenant = strconv.Itoa(i) // so each is a bundle
		}
		outcomes, err := number.AddMany(t.Context(), q, items)
		fails(t, "AddMany", err, "3000 of 3000 jobs have failed")
		wantOnePatience(t, began)
		for i, outcome := range outcomes {
			equal(t, fmt.Sprint("the outcome is unknown for job ", i), errors.Is(outcome.Err, ErrUnknownOutcome), i < maxOpen)
		}
	})
}

func TestAddManyKeepsTheOrderAndHasAnOutcomeForEachJob(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		items := numbers(2500)
		items[2200].Options.Tenant = "other"
		outcomes, err := number.AddMany(t.Context(), New(s.connect(confirm), Config{}), items)
		fails(t, "AddMany", err, "1 of 2500 jobs have failed, the first with: too large")
		var sizes []int
		var sent []string
		for _, m := range s.messages() {
			sizes = append(sizes, len(dataOf(m)))
			sent = append(sent, dataOf(m)...)
		}
		equal(t, "the bundles", sizes, []int{1000, 1000, 200, 1, 299})
		for i, data := range sent {
			equal(t, "the job in this place", data, strconv.Itoa(i))
			equal(t, fmt.Sprint("job ", i, " is stored"), outcomes[i].Err == nil && outcomes[i].Seq == uint64(i), i != 500)
		}
	})
}

func TestAddWaitsForNoOther(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		nc := s.connect(staySilent)
		for i := range 3 {
			beginAdd(t, nc)
			equal(t, "the open requests", len(s.messages()), i+1)
		}
	})
}

func TestAddsOfABundleKeepTheirOwnContexts(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		began := time.Now()
		l := &line{Queue: New(s.connect(func(m *nats.Msg) (string, bool) {
			text, _ := confirm(m)
			return text, time.Now().After(began)
		}), Config{})}
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		first, second := newEntry(short, "add", []byte("1"), AddOptions{}), newEntry(t.Context(), "add", []byte("2"), AddOptions{})
		l.put(first, second)
		_, err := l.await(first)
		equal(t, "the first has left", errors.Is(err, ErrUnknownOutcome) && errors.Is(err, context.DeadlineExceeded), true)
		equal(t, "its time", time.Since(began), time.Second)
		added, err := l.await(second)
		check(t, err)
		equal(t, "the sequence of the second", added.Seq, 2)
	})
}

func TestLargeBatchOnAThinLineIsSentOnce(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		var busyUntil time.Time
		nc := s.connect(func(m *nats.Msg) (string, bool) {
			const timePerByte = 2 * time.Microsecond // 4 Mbit/s
			busyUntil = time.Now().Add(max(time.Until(busyUntil), 0) + time.Duration(len(m.Data))*timePerByte)
			text, _ := confirm(m)
			time.AfterFunc(time.Until(busyUntil)+200*time.Millisecond, func() { s.deliver(m.Reply, m.Reply, "", text) })
			return "", false
		})
		items := make([]Item[string], 1200)
		for i := range items {
			items[i].Data = "1" + strings.Repeat("x", 20_000)
		}
		_, err := Kind[string]("text").AddMany(t.Context(), New(nc, Config{}), items)
		check(t, err)
		sent := 0
		for _, m := range s.messages() {
			sent += len(dataOf(m))
		}
		equal(t, "the jobs that were sent", sent, len(items))
	})
}

func TestServerThatNeverAnswersIsNamedSoon(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		began := time.Now()
		fails(t, "the add", <-beginAdd(t, s.connect(staySilent)), "needs Weir 0.11.0")
		equal(t, "it fails within ten seconds", time.Since(began) < 10*time.Second, true)
	})
}

func TestAddManyWithAHookThatLimitsAdds(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		nc := s.connect(confirm)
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

func orderOfJobs(s *fakeServer) (order string) {
	for _, m := range s.messages() {
		order += strings.Join(dataOf(m), "")
	}
	return order
}

func TestOrderedQueueKeepsTheOrderOfARepeatedBundle(t *testing.T) {
	withServer(t, func(t *testing.T, s *fakeServer) {
		var firsts []string
		nc := s.connect(func(m *nats.Msg) (string, bool) {
			if strings.Contains(m.Subject, ".OPEN.") {
				return `{"queue":{"ordered":true}}`, true
			}
			if firsts = append(firsts, dataOf(m)[0]); len(firsts) == 1 {
				return staySilent(m)
			}
			return confirm(m)
		})
		q, err := Open(t.Context(), nc, "ledger", OpenOptions{})
		check(t, err)
		items := make([]Item[int], maxBundle+1)
		items[maxBundle].Data = 1
		_, err = number.AddMany(t.Context(), q, items)
		check(t, err)
		equal(t, "the bundles", fmt.Sprint(firsts), "[0 0 1]")
	})
}
