// Package workload has publishers and a worker that keep a stream busy during a fault, and the
// checks that no acknowledged message was lost or repeated.
package workload

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"weir/conformance/internal/nemesis"
	"weir/conformance/internal/trial"
	"weir/conformance/procs"
)

// attemptTime is the default of Publishers.AttemptTime.
const attemptTime = 250 * time.Millisecond

// Publishers publish one message after another, each until it is acknowledged, and record each ack
// and how long it took.
type Publishers struct {
	running sync.WaitGroup
	stop    chan struct{}

	mu    sync.Mutex
	acked map[string]uint64 // sequence by message id
	since []int             // acks of each publisher in this phase, for publishes begun in it
	phase int
	// The longest wait for an ack, by phase; a wait counts in each phase that it spans.
	longest []time.Duration
	failed  error

	// AttemptTime is how long a publisher waits for one ack before it publishes the message again
	// with the same id.
	AttemptTime time.Duration
	// Judge, if set, is called with all attempts of each acknowledged message. who is the number of
	// the publisher.
	Judge func(ctx context.Context, nc *nats.Conn, who int, tries []Try)
}

// StartPublishers starts n publishers, each with a connection of its own.
func StartPublishers(ctx context.Context, t *testing.T, urls, subject string, n int) *Publishers {
	t.Helper()
	p := NewPublishers(n)
	for i := range n {
		_, js := trial.Connect(t, urls)
		p.Start(ctx, js, subject, i)
	}
	return p
}

// NewPublishers makes n publishers, each of which Start or StartPaced has to start.
func NewPublishers(n int) *Publishers {
	return &Publishers{
		stop: make(chan struct{}), acked: map[string]uint64{}, since: make([]int, n), longest: []time.Duration{0}, AttemptTime: attemptTime,
	}
}

// Start starts publisher number who, which publishes below a subject without a pause.
func (p *Publishers) Start(ctx context.Context, js jetstream.JetStream, subject string, who int) {
	p.StartPaced(ctx, js, who, 0, func(n int) (string, string) {
		return fmt.Sprintf("%s.%d", subject, who), fmt.Sprintf("p%d-%d", who, n)
	})
}

// StartPaced starts a publisher that pauses after each message. next returns the subject and the id
// of its n'th message.
func (p *Publishers) StartPaced(ctx context.Context, js jetstream.JetStream, who int, pause time.Duration, next func(n int) (subject, id string)) {
	p.running.Go(func() {
		for n := 0; ctx.Err() == nil && !p.stopped(); n++ {
			subject, id := next(n)
			p.one(ctx, js, subject, id, who)
			select {
			case <-p.stop:
			case <-time.After(pause):
			}
		}
	})
}

// Longest returns the longest wait for an ack in each phase so far.
func (p *Publishers) Longest() []time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.longest)
}

func (p *Publishers) stopped() bool {
	select {
	case <-p.stop:
		return true
	default:
		return false
	}
}

// one publishes a message until it is acknowledged.
func (p *Publishers) one(ctx context.Context, js jetstream.JetStream, subject, id string, who int) {
	begun, phase := time.Now(), p.Phase()
	var tries []Try
	for ctx.Err() == nil {
		t := Try{nemesis.Span{From: time.Now()}, js.Conn().ConnectedServerName()}
		ack, err := p.attempt(ctx, js, subject, id)
		t.To = time.Now()
		tries = append(tries, t)
		if err == nil {
			p.note(who, id, ack.Sequence, phase, time.Since(begun))
			if p.Judge != nil {
				p.Judge(ctx, js.Conn(), who, tries)
			}
			return
		}
		trial.Pause(ctx)
	}
}

func (p *Publishers) attempt(ctx context.Context, js jetstream.JetStream, subject, id string) (*jetstream.PubAck, error) {
	ctx, cancel := context.WithTimeout(ctx, p.AttemptTime)
	defer cancel()
	m := nats.NewMsg(subject)
	m.Data = []byte(id)
	return js.PublishMsg(ctx, m, jetstream.WithMsgID(id), jetstream.WithRetryAttempts(0))
}

// Phase is the number of the current phase, from 0.
func (p *Publishers) Phase() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.phase
}

func (p *Publishers) note(who int, id string, seq uint64, phase int, took time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, twice := p.acked[id]; twice {
		p.failed = fmt.Errorf("%s published twice by the test", id)
	}
	p.acked[id] = seq
	if phase == p.phase {
		p.since[who]++
	}
	for i := phase; i <= p.phase; i++ {
		p.longest[i] = max(p.longest[i], took)
	}
}

// NextPhase begins a new phase, in which acks and their waits are counted separately.
func (p *Publishers) NextPhase() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.phase++
	p.longest = append(p.longest, 0)
	clear(p.since)
}

// Progress waits until each publisher has received n acks for messages that it began to publish in
// this phase.
func (p *Publishers) Progress(ctx context.Context, t *testing.T, n int) {
	t.Helper()
	err := procs.Until(ctx, "every publisher continues", func() error {
		p.mu.Lock()
		defer p.mu.Unlock()
		for who, acks := range p.since {
			if acks < n {
				return fmt.Errorf("publisher %d has %d of %d acks", who, acks, n)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Finish stops each publisher after its current message is acknowledged, and returns the sequences
// by message id.
func (p *Publishers) Finish(t *testing.T) map[string]uint64 {
	t.Helper()
	close(p.stop)
	p.running.Wait()
	if p.failed != nil {
		t.Fatal(p.failed)
	}
	return p.acked
}

// Try is one attempt to publish, through the server of that name; empty for none.
type Try struct {
	nemesis.Span
	Server string
}
