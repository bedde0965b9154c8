package main

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// publishSync publishes one message after another with each client.
func (w *work) publishSync() (figure, error) { return w.repeat(beginPublishes) }

func beginPublishes(w *work, js jetstream.JetStream, _ int) (operation, error) {
	return func(int) error {
		_, err := js.Publish(w.ctx, streamSubject, w.payload)
		return err
	}, nil
}

// publishAsync publishes with a window of unanswered messages per client. The time ends when the
// last answer has arrived.
func (w *work) publishAsync() (figure, error) {
	return w.perSecond(func(_ int, nc *nats.Conn, until time.Time) (int, error) {
		return w.sendAsync(nc, func(int) bool { return time.Now().Before(until) })
	})
}

// clockEvery is how many small messages are published between two reads of the clock.
const clockEvery = 64

// windowBytes bounds the window of large messages.
const windowBytes = 16 << 20

// sendAsync publishes the row's messages for as long as more says so, asked every clockEvery
// messages, and waits for all answers.
func (w *work) sendAsync(nc *nats.Conn, more func(sent int) bool) (int, error) {
	return w.send(nc, batch{only(streamSubject), w.payload, len(w.payload), min(window, windowBytes/len(w.payload))},
		func(sent int) bool { return sent%clockEvery != 0 || more(sent) })
}

// batch describes messages that a client publishes without waiting for each ack.
type batch struct {
	subject func() string // of the next message
	payload []byte        // each message takes the next size bytes of it, cyclically
	size    int
	window  int // most unanswered messages
}

func only(subject string) func() string { return func() string { return subject } }

func (b *batch) data(n int) []byte {
	at := n % (len(b.payload) / b.size) * b.size
	return b.payload[at : at+b.size]
}

// send publishes messages for as long as more says so, and waits for all answers.
func (w *work) send(nc *nats.Conn, b batch, more func(sent int) bool) (int, error) {
	var failed atomic.Pointer[error]
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(b.window),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { failed.Store(&err) }))
	if err != nil {
		return 0, err
	}
	n := 0
	for ; w.ctx.Err() == nil && more(n); n++ {
		if _, err := js.PublishAsync(b.subject(), b.data(n), jetstream.WithStallWait(spareTime)); err != nil {
			return 0, fmt.Errorf("publish message %d: %w", n+1, err)
		}
	}
	select {
	case <-js.PublishAsyncComplete():
	case <-w.ctx.Done():
		return 0, fmt.Errorf("wait for the answers to %d messages: %w", n, w.ctx.Err())
	}
	if err := failed.Load(); err != nil {
		return 0, fmt.Errorf("publish: %w", *err)
	}
	return n, nil
}

// publishAll stores n messages, a few megabytes at a time at most.
func publishAll(js jetstream.JetStream, n, size int, subject func(int) string) error {
	payload := newPayload(size)
	var acks []jetstream.PubAckFuture
	for i := range n {
		ack, err := js.PublishAsync(subject(i), payload, jetstream.WithRetryAttempts(200)) // outlasts an election
		if err != nil {
			return err
		}
		acks = append(acks, ack)
		for ; len(acks) > min(2000, 4e6/size) || (i == n-1 && len(acks) > 0); acks = acks[1:] {
			select {
			case <-acks[0].Ok():
			case err := <-acks[0].Err():
				return err
			case <-time.After(time.Minute):
				return errors.New("a message has no ack")
			}
		}
	}
	return nil
}
