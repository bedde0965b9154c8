// Package deadletters stores the messages that consumers give up in other streams, and sends them
// back from there. The protocol of package ackpublish ensures that each message is in exactly one
// place.
package deadletters

import (
	"context"
	"fmt"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/ackpublish"
	"weir/internal/protocol/subject"
	"weir/internal/state/groupstate"
	"weir/internal/state/msg"
	"weir/internal/state/stream"
)

const (
	// maxUnderWay bounds the letters of a consumer that are being stored at once. maxListed bounds
	// the letters that one round looks up.
	maxUnderWay = 64
	maxListed   = 4096
	// A round ends after maxFailed letters could not be stored. A round with any failure is
	// followed by a pause. The pause doubles from minRetry to maxRetry, until a letter is stored.
	maxFailed = 16
	minRetry  = 250 * time.Millisecond
	maxRetry  = 5 * time.Second
	// settleTime is how long this replica waits after a round, so that the stored letters are
	// settled before it looks for more.
	settleTime = 20 * time.Millisecond
)

// Env gives Letters access to a stream's replica and to its node.
type Env struct {
	Stream string
	Group  base.GroupID
	*base.Tasks
	Publisher
	Replica
}

// Publisher stores a message in another stream. It is the ackpublish.Node.
type Publisher interface {
	Store(context.Context, base.GroupID, *ackpublish.Publish) (stream.Published, error)
	StoreAll(context.Context, base.GroupID, []*ackpublish.Publish) ([]*stream.Published, error)
}

// Replica is the replica whose consumers give messages up, or which holds dead letters.
type Replica interface {
	View(read func(*groupstate.Machine))
	// Reader reads the messages of this replica.
	Reader() Reader
	// Copy reads a message that has left the stream and that a consumer has kept for its letter.
	Copy(consumer, seq uint64) (msg.Message, bool, error)
	// Runs reports whether a consumer runs here.
	Runs(consumer uint64) bool
	// Taking finds the stream that stores the messages published to a subject. Named finds a stream
	// by name, and reports whether it still stores the subject. The group is 0 if there is no such
	// stream.
	Taking(subject string) (group base.GroupID, name string)
	Named(name, subject string) (group base.GroupID, has bool)
	// Failed is called once for each new reason why letters of a consumer cannot be stored.
	Failed(consumer uint64, why string)
}

// Reader is the read side of a stream's store.
type Reader interface {
	Load(seq uint64, m *msg.Message, buf []byte) (bool, error)
	Next(from uint64, f subject.Filter, m *msg.Message, buf []byte) (bool, error)
	State() msg.State
}

// Letters stores the dead letters of the consumers that run on one replica of a stream, and sends
// the stream's own dead letters back.
type Letters struct {
	env Env

	jobs base.Coalescers[uint64] // by consumer

	mu     sync.Mutex
	failed map[uint64]error // why letters cannot be stored, by consumer
	// returning is the running job that sends letters of this stream back, or nil.
	returning *returning
}

// New returns the Letters of a replica.
func New(env Env) *Letters { return &Letters{env: env} }

// StoreWaiting starts to store the waiting letters of a consumer. Call it when the consumer has new
// ones, and when the replica starts to run the consumer.
func (l *Letters) StoreWaiting(consumer uint64) {
	l.jobs.Run(l.env.Spawn, consumer, func() { l.run(consumer) })
}

// Failure is why the letters of a consumer cannot be stored at the moment; nil if they can.
func (l *Letters) Failure(consumer uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.failed[consumer]
}

// run stores letters until none of the consumer's is waiting. Letters that fail do not hold up the
// others.
func (l *Letters) run(consumer uint64) {
	defer l.noteFailure(consumer, nil)
	from, retry := uint64(0), minRetry
	for l.env.Context.Err() == nil {
		list := l.waiting(consumer, from, maxListed)
		if len(list) == 0 && from == 0 {
			return
		}
		r := l.storeAll(consumer, list)
		if from == 0 && r.err == nil {
			l.noteFailure(consumer, nil)
		}
		from = 0
		if r.tried < len(list) || len(list) == maxListed {
			from = list[r.tried-1] + 1
		}
		if r.stored > 0 {
			retry = minRetry
		}
		if r.err == nil {
			base.Sleep(l.env.Clock, settleTime, l.env.Context.Done())
			continue
		}
		l.noteFailure(consumer, r.err)
		base.Sleep(l.env.Clock, retry, l.env.Context.Done())
		retry = min(2*retry, maxRetry)
	}
}

// noteFailure records why a consumer's letters cannot be stored, and reports the reason if it is
// new. nil clears the record.
func (l *Letters) noteFailure(consumer uint64, why error) {
	l.mu.Lock()
	isNew := fmt.Sprint(l.failed[consumer]) != fmt.Sprint(why)
	base.Put(&l.failed, consumer, why)
	if why == nil {
		delete(l.failed, consumer)
	}
	l.mu.Unlock()
	if isNew && why != nil && l.env.Context.Err() == nil {
		l.env.Failed(consumer, why.Error())
	}
}

// round is the result of storing a list of letters.
type round struct {
	tried, stored, failed int
	err                   error // the error of one letter that failed
}

// storeAll stores letters concurrently, until too many have failed.
func (l *Letters) storeAll(consumer uint64, list []uint64) (r round) {
	var mu sync.Mutex
	next := func() (seq uint64, ok bool) {
		mu.Lock()
		defer mu.Unlock()
		if r.tried == len(list) || r.failed >= maxFailed {
			return 0, false
		}
		r.tried++
		return list[r.tried-1], true
	}
	var wg sync.WaitGroup
	for range min(len(list), maxUnderWay) {
		wg.Go(func() {
			for seq, ok := next(); ok; seq, ok = next() {
				err := l.store(consumer, seq)
				mu.Lock()
				if err != nil {
					r.failed, r.err = r.failed+1, err
				} else {
					r.stored++
				}
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	return r
}
