package faults

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"weir/conformance/internal/nemesis"
	"weir/conformance/internal/workload"
	"weir/conformance/procs"
)

// waits measures how much of a long wait for an ack cannot be blamed on the faults, because a
// majority of the stream's voters and the publisher's own server were running.
type waits struct {
	t        *testing.T
	nodes    []string
	presence *nemesis.Presence

	mu      sync.Mutex
	longest time.Duration
}

// looksFrom is the shortest wait that judge examines.
const looksFrom = 500 * time.Millisecond

// judge examines the attempts that a publisher of one of trialStreams needed for a message. It
// requests the stream's voters afterwards, which is safe because they cannot change while nothing
// can be committed.
func (w *waits) judge(ctx context.Context, nc *nats.Conn, who int, tries []workload.Try) {
	if tries[len(tries)-1].To.Sub(tries[0].From) < looksFrom {
		return
	}
	stream := trialStreams[who].Name
	ctx, cancel := context.WithTimeout(ctx, 2*nemesis.LongestPause)
	defer cancel()
	var voters []string
	err := procs.Until(ctx, "it is known who votes in "+stream, func() (err error) {
		voters, err = votersOf(ctx, nc, stream)
		return err
	})
	if err != nil {
		w.t.Log(err)
		return
	}
	var most, since time.Duration
	for i, try := range tries {
		if !w.fair(voters, try) {
			since = 0
			continue
		}
		since += try.To.Sub(try.From)
		if i > 0 {
			since += try.From.Sub(tries[i-1].To)
		}
		most = max(most, since)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.longest = max(w.longest, most)
	if most > looksFrom {
		w.t.Logf("%s %s took nothing for %v with most of %v up", time.Now().Format("15:04:05.000"), stream, most, voters)
	}
}

// fair tells whether an attempt could have succeeded. A client without a server may be waiting
// for one that is stopped.
func (w *waits) fair(voters []string, t workload.Try) bool {
	via := []string{t.Server}
	if t.Server == "" {
		via = w.nodes
	}
	return w.presence.There(voters, t.Span) > len(voters)/2 && w.presence.There(via, t.Span) == len(via)
}

// votersOf are the servers whose replicas of a stream vote.
func votersOf(ctx context.Context, nc *nats.Conn, stream string) (names []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	m, err := nc.RequestWithContext(ctx, "$JS.API.STREAM.INFO."+stream, nil)
	if err != nil {
		return nil, err
	}
	var info struct {
		Cluster struct {
			Leader   string
			Replicas []struct {
				Name    string
				Pending bool // it does not vote yet
			}
		}
	}
	if err := json.Unmarshal(m.Data, &info); err != nil {
		return nil, err
	}
	if info.Cluster.Leader == "" {
		return nil, fmt.Errorf("no leader: %s", m.Data)
	}
	names = append(names, info.Cluster.Leader)
	for _, r := range info.Cluster.Replicas {
		if !r.Pending {
			names = append(names, r.Name)
		}
	}
	return names, nil
}
