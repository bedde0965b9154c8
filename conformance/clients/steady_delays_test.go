package clients

import (
	"context"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/trial"
)

// delays has the time from the publish of each message to its first arrival. A pause does not show
// that: a worker that has missed one message continues with the next. The payload of a message is
// the time of its publish, in microseconds, and identifies it.
type delays struct {
	since  time.Time // earlier messages do not count; zero before the outage
	of     map[actor]map[int64]time.Duration
	stored []int64 // the messages of JOBS that all readers must get
}

// noteMessage is note for a message with a payload.
func (p *progress) noteMessage(a actor, payload string) {
	p.note(a)
	p.mu.Lock()
	defer p.mu.Unlock()
	id, err := strconv.ParseInt(payload, 10, 64)
	if err != nil || p.since.IsZero() || id < p.since.UnixMicro() {
		return
	}
	if p.of[a] == nil {
		p.of[a] = map[int64]time.Duration{}
	}
	if _, has := p.of[a][id]; !has {
		p.of[a][id] = time.Since(time.UnixMicro(id))
	}
}

// missing counts the stored messages that an actor has not got. A watcher may skip values, because
// its bucket keeps only the last one.
func (d *delays) missing(a actor) (n int) {
	if a.role == "watcher" || a.role == "publisher" {
		return 0
	}
	for _, id := range d.stored {
		if _, has := d.of[a][id]; !has {
			n++
		}
	}
	return n
}

// redeliveryTime is enough for a message that comes after its ack wait, or after missed heartbeats.
const redeliveryTime = 50 * time.Second

// awaitAllMessages waits until all readers have the messages that JOBS has stored since the last
// reset, for redeliveryTime at most.
func (s *scene) awaitAllMessages() {
	p, jobs := s.progress, trial.Must(s.js.Stream(s.ctx, "JOBS"))
	var stored []int64
	all := trial.Must(trial.Must(jobs.OrderedConsumer(s.ctx, jetstream.OrderedConsumerConfig{})).Messages())
	defer all.Stop()
	for range jobs.CachedInfo().State.Msgs {
		m := trial.Must(all.Next(jetstream.NextContext(s.ctx)))
		if id := trial.Must(strconv.ParseInt(string(m.Data()), 10, 64)); id >= p.since.UnixMicro() {
			stored = append(stored, id)
		}
	}
	if len(stored) == 0 {
		s.t.Fatal("no message was stored")
	}
	isComplete := func() bool {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.stored = stored
		for a := range p.last {
			if a != poller && p.missing(a) > 0 {
				return false
			}
		}
		return true
	}
	ctx, cancel := context.WithTimeout(s.ctx, redeliveryTime)
	defer cancel()
	for !isComplete() && ctx.Err() == nil {
		trial.Pause(ctx)
	}
}

// judgeDelays is judge for the latest message of each role.
func (p *progress) judgeDelays(t *testing.T, client string, roles []string, margin time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	report := fmt.Sprintf("latest of %d messages:", len(p.stored))
	for _, role := range roles {
		a := actor{client, role}
		if role == "publisher" {
			continue
		}
		latest, late := time.Duration(0), 0
		for _, delay := range p.of[a] {
			latest = max(latest, delay)
			if delay > p.longest[poller]+margin {
				late++
			}
		}
		report += fmt.Sprintf(" %s %.2f s", role, latest.Seconds())
		switch n := p.missing(a); {
		case n > 0:
			t.Errorf("%s never gets %d messages", a, n)
		case latest == 0:
			t.Errorf("%s reports no message", a)
		case late > 0:
			t.Errorf("%s gets %d messages too late", a, late)
		}
	}
	t.Log(report)
}
