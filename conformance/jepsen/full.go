//go:build linux

package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

// full publishes messages from 30 B to 1 MB to streams that are at their limits, so that each new
// message removes older ones or is refused. Servers then reuse the room of removed messages, while
// replicas that were offline have to catch up with messages that no longer exist.
type full struct {
	streams []*fullStream
}

// fullKind is the limit that a stream has reached.
type fullKind string

const (
	discardOld fullKind = "FULL_OLD"   // max_bytes removes the oldest messages
	perSubject fullKind = "FULL_KEYS"  // each key keeps its last messages, and some keys rarely change
	discardNew fullKind = "FULL_QUEUE" // a work queue refuses messages until a worker makes room
)

const (
	smallestMessage = 30
	largestMessage  = 1_000_000
	fullBytes       = 8 << 20
	fullKeys        = 12
	keptPerKey      = 2
)

// fullStream is one stream of the workload, with the history of its clients.
type fullStream struct {
	gauge
	Kind fullKind

	mu     sync.Mutex
	Sent   []sizedPublish
	Seen   []entry         // the deliveries of the consumer during the faults
	Acked  map[string]bool // the labels of messages for which the worker sent an ack
	Stored []entry         // the stream's messages after the faults
}

// sizedPublish is one attempt to publish. It is not repeated.
type sizedPublish struct {
	Label   string
	Size    int
	Subject string
	Outcome outcome
	Seq     uint64
}

// payloadPrefix begins the messages of this workload, and no others.
const payloadPrefix = "full:"

// payload is a label, a newline, and random bytes that follow from the label.
func payload(label string, size int) []byte {
	data := make([]byte, size)
	n := copy(data, label+"\n")
	_, _ = rand.NewChaCha8(sha256.Sum256([]byte(label))).Read(data[n:]) // Read cannot fail
	return data
}

// labelOf names the n'th message of a publisher. The label has the size, so that a reader notices a
// message that was cut short.
func labelOf(publisher, n, size int) string {
	return fmt.Sprintf("%s%d:%d-%d", payloadPrefix, size, publisher, n)
}

// contentOf returns the text that histories keep of a message. For a message of this workload that
// is its label, provided that every byte is right.
func contentOf(data []byte) string {
	if len(data) <= 200 && !bytes.HasPrefix(data, []byte(payloadPrefix)) {
		return string(data)
	}
	label, _, _ := bytes.Cut(data, []byte("\n"))
	if !bytes.HasPrefix(label, fmt.Appendf(nil, "%s%d:", payloadPrefix, len(data))) || !bytes.Equal(data, payload(string(label), len(data))) {
		return fmt.Sprintf("damaged: %d bytes, from %.30q on", len(data), data)
	}
	return string(label)
}

// drawSize makes each order of magnitude equally likely. One message in ten has an extreme size.
func drawSize(rng *rand.Rand) int {
	switch rng.IntN(20) {
	case 0:
		return smallestMessage
	case 1:
		return largestMessage
	}
	return int(smallestMessage * math.Pow(float64(largestMessage)/smallestMessage, rng.Float64()))
}

func (f *full) setup(js jetstream.JetStream, replicas func() int) error {
	for _, kind := range []fullKind{discardOld, perSubject, discardNew} {
		s := &fullStream{Kind: kind, Acked: map[string]bool{}}
		f.streams = append(f.streams, s)
		if err := s.create(js, replicas()); err != nil {
			return err
		}
		if err := s.fill(js); err != nil {
			return err
		}
	}
	return nil
}

func (s *fullStream) create(js jetstream.JetStream, replicas int) error {
	cfg := jetstream.StreamConfig{Name: string(s.Kind), Subjects: []string{string(s.Kind) + ".*"}, Replicas: replicas}
	reader := jetstream.ConsumerConfig{Durable: "reader", AckPolicy: jetstream.AckNonePolicy}
	switch s.Kind {
	case discardOld:
		cfg.MaxBytes = fullBytes
	case perSubject:
		cfg.MaxMsgsPerSubject = keptPerKey
	case discardNew:
		cfg.MaxBytes, cfg.Discard, cfg.Retention = fullBytes, jetstream.DiscardNew, jetstream.WorkQueuePolicy
		reader.AckPolicy, reader.AckWait = jetstream.AckExplicitPolicy, 3*time.Second
	}
	stream, err := js.CreateStream(context.Background(), cfg)
	if err == nil {
		_, err = stream.CreateConsumer(context.Background(), reader)
	}
	return err
}

// fill brings the stream to its limit before the first fault.
func (s *fullStream) fill(js jetstream.JetStream) error {
	rng := random(0)
	for n, taken := 0, 0; taken <= fullBytes || n < fullKeys*keptPerKey; n++ {
		p := s.publish(js, 0, n, drawSize(rng), n%fullKeys)
		if p.Outcome == refused && s.Kind == discardNew && taken+p.Size > fullBytes/2 {
			break
		}
		if p.Outcome == acked {
			taken += p.Size
		} else if n > 1000 {
			return fmt.Errorf("%s cannot be filled: %+v", s.Kind, p)
		}
	}
	return nil
}

func (s *fullStream) publish(js jetstream.JetStream, publisher, n, size, key int) sizedPublish {
	p := sizedPublish{Label: labelOf(publisher, n, size), Size: size, Subject: fmt.Sprint(s.Kind, ".", key)}
	ctx, cancel := context.WithTimeout(context.Background(), 4*time.Second)
	defer cancel()
	ack, err := js.Publish(ctx, p.Subject, payload(p.Label, size), jetstream.WithRetryAttempts(0))
	p.Outcome = outcomeOf(err)
	if p.Outcome == acked {
		p.Seq = ack.Sequence
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Sent = append(s.Sent, p)
	return p
}

func (f *full) clients(r *run) {
	for i, s := range f.streams {
		for publisher := 1; publisher <= 2; publisher++ {
			_, js := r.js(i + publisher)
			rng := random(10*i + publisher)
			r.wg.Go(func() {
				for n := 0; !r.over(); n++ {
					key := min(int(rng.ExpFloat64()*1.5), fullKeys-1)
					if s.publish(js, publisher, n, drawSize(rng), key).Outcome == acked {
						s.ok(r)
					}
					time.Sleep(40 * time.Millisecond)
				}
			})
		}
		_, js := r.js(*nodes)
		r.wg.Go(func() { pull(r, js, string(s.Kind), "reader", r.over, s.receive) })
	}
}

// receive notes a delivery. The worker of the queue is slower than the publishers, so that the
// queue stays full.
func (s *fullStream) receive(m jetstream.Msg, _ delivery) {
	meta, err := m.Metadata()
	must(err)
	e := entry{meta.Sequence.Stream, m.Subject(), contentOf(m.Data())}
	s.mu.Lock()
	s.Seen = append(s.Seen, e)
	s.Acked[e.Data] = s.Kind == discardNew
	s.mu.Unlock()
	if s.Kind == discardNew {
		time.Sleep(100 * time.Millisecond)
		_ = m.Ack() // if the ack is lost, the message comes again
	}
}

func (f *full) history() any { return f.streams }

func (f *full) check(r *run, js jetstream.JetStream) string {
	var results []string
	for _, s := range f.streams {
		name := string(s.Kind)
		var err error
		s.Stored, err = getAll(js, name)
		if err != nil {
			r.bad("final read failed", "%s: %v", name, err)
			continue
		}
		s.judge(r)
		count, size := map[outcome]int{}, 0
		for _, p := range s.Sent {
			count[p.Outcome]++
			if p.Outcome == acked {
				size += p.Size
			}
		}
		result := fmt.Sprintf("%s: %d acked with %d MB, %d refused, %d unknown, %d read, %d stored", name, count[acked], size/1e6, count[refused], count[unknown], len(s.Seen), len(s.Stored))
		if s.Kind != discardNew { // a work queue has no second consumer
			result += fmt.Sprintf(", the same on %d replicas", sameOnReplicas(r, js, name, s.Stored))
		}
		results = append(results, result+"; "+s.longest(r, name))
	}
	return strings.Join(results, "\n            ")
}
