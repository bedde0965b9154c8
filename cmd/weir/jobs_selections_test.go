package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

func TestCountOfAKind(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		const queue = billingStream + ".workers"
		workers := s.killJobs(2)
		for _, kind := range []string{"charge", "refund", "charge", "refund", "refund"} {
			s.addJob(queue, kind, "")
			s.addJob(queue, kind, `{"delay":3600000}`)
			s.askJobs("USE.REPEAT."+queue+".globex."+kind, fmt.Sprintf(`{"id":%q,"name":%q,"every":3600000,"data":0}`, rand.Text(), kind))
		}
		scene{s, billingStream}.take(workers, 1, nil)
		for request, want := range map[string]api.QueueCounts{
			`{"kind":"charge"}`:                   {Waiting: 1, Running: 1, Delayed: 2, Dead: 2, Repeats: 1},
			`{"kind":"refund"}`:                   {Waiting: 3, Delayed: 3, Repeats: 1},
			`{"kind":"refund","tenant":"acme"}`:   {Waiting: 3, Delayed: 3},
			`{"kind":"charge","tenant":"globex"}`: {Repeats: 1},
			`{"without_abandoned":true}`:          {Waiting: 4, Running: 1, Delayed: 5, Dead: 2, Repeats: 2, TotalDead: 2},
			`{"kind":"other"}`:                    {},
		} {
			if got := *s.askJobs("READ.COUNT."+queue, request).Counts; got != want {
				t.Errorf("%s: %+v, want %+v", request, got, want)
			}
		}
	})
}

func TestCountOfSelectedMessages(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		s := startClusterShop(t)
		orders := s.scene("S", streamConfig{})
		orders.send(6)
		time.Sleep(time.Hour)
		orders.send(3)
		for match, want := range map[string]string{
			`{}`:                                    "9",
			`{"subjects":["S.1"]}`:                  "4",
			`{"subjects":["S.typo"]}`:               "0",
			`{"subjects":["S.0"],"before_seq":6}`:   "3",
			`{"from_seq":3,"before_seq":8}`:         "5",
			`{"from_seq":8,"before_seq":3}`:         "0",
			`{"before_seq":99}`:                     "9",
			`{"older_than":1800000000000}`:          "6",
			`{"older_than":9000000000000000000}`:    "0",
			`{"beyond_per_subject":4}`:              "1",
			`{"subjects":["S..1"]}`:                 "bad request",
			`{"beyond_per_subject":4,"from_seq":2}`: "bad request",
		} {
			m, err := s.js.Conn().Request("$JS.API.STREAM.INFO.S", []byte(`{"match":`+match+`}`), time.Minute)
			s.check(err)
			var answer struct {
				Matches json.Number
				Error   jetstream.APIError
			}
			s.check(json.Unmarshal(m.Data, &answer))
			if got := answer.Matches.String() + answer.Error.Description; got != want {
				t.Errorf("%s: %s, want %s", match, got, want)
			}
		}
	})
}
