package endtoend

import (
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go/jetstream"

	"weir/internal/host/virtual/virtualtest"
	"weir/internal/protocol/api"
)

// TestLargestJobBecomesALetter gives up a job that only just fits the limits of its stream. Streams
// with the same limits store its letter, copy it, restore it and take it back, with its headers.
func TestLargestJobBecomesALetter(t *testing.T) {
	for name, c := range map[string]struct {
		headers int
		limit   int32
	}{"headers": {65_535, -1}, "max_msg_size": {1000, 1000}} {
		virtualtest.Case(t, name, func(t *testing.T) {
			limited := func(cfg *api.StreamConfig) { cfg.MaxMsgSize = c.limit }
			q := startJobs(t, limited)
			q.Stream("DEAD", 3, limited)
			q.Stream("ARCHIVE", 3, limited, func(cfg *api.StreamConfig) { cfg.Sources = []*api.StreamSource{{Name: "DEAD"}} })
			q.create(jetstream.ConsumerConfig{MaxAckPending: 1}, "dead_letter=DEAD.box fair_by=subject:2")
			long := strings.Repeat("x", c.headers-len("NATS/1.0\r\nLong: \r\n\r\n"))
			q.add("a", "Long="+long)
			w := q.worker("w", 0)
			q.must(w.take("a1")[0].TermWithReason("no such customer"))
			q.stored("DEAD", 1)
			q.add("b")
			q.ack(w.take("b2")...)
			q.stored("ARCHIVE", 1)

			saved := backup(q.APICluster, q.App, "DEAD")
			q.Must(q.App, "STREAM.DELETE.DEAD", nil)
			if a := restore(q.APICluster, q.App, saved); a.Error != nil {
				t.Fatalf("restore: %s", a.Raw)
			}
			q.sendBack(true, 1)
			if got := getMsg(q.Ctx, t, q.JS, "JOBS", 3).Header.Get("Long"); got != long {
				t.Errorf("the header has come back with %d of %d bytes", len(got), len(long))
			}
		})
	}
}

// TestLetterOfOddHeaderBlock gives up jobs whose header blocks do not end in exactly one empty
// line.
func TestLetterOfOddHeaderBlock(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		q := startWithLetters(t, api.LimitsRetention, jetstream.ConsumerConfig{}, "")
		addr, _, _ := q.Servers[0].Addrs()
		nc, err := virtualtest.Dialer(t).Dial("tcp", addr.String())
		q.must(err)
		defer nc.Close()
		fmt.Fprintf(nc, "CONNECT {\"headers\":true,\"user\":%q,\"pass\":%q}\r\n", q.App.Opts.User, q.App.Opts.Password)
		for _, end := range []string{"", "\r\n", "\r\n\r\n\r\n"} {
			block := "NATS/1.0\r\nKey: value" + end
			fmt.Fprintf(nc, "HPUB JOBS.a %d %[1]d\r\n%s\r\n", len(block), block)
		}
		q.stored("JOBS", 3)
		for _, job := range q.worker("w", 0).take("a1 a2 a3") {
			q.must(job.Term())
		}
		q.stored("DEAD", 3)
		q.sendBack(false, 3)
		for seq := 4; seq <= 6; seq++ {
			if got := getMsg(q.Ctx, t, q.JS, "JOBS", seq).Header; len(got) != 1 || got.Get("Key") != "value" {
				t.Errorf("message %d has come back with %q", seq, got)
			}
		}
	})
}
