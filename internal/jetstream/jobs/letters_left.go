package jobs

import (
	"context"
	"time"

	"weir/internal/base"
	"weir/internal/jetstream/replica"
	"weir/internal/protocol/api"
)

// LettersLeft describes the dead letters of a consumer that are still stored.
type LettersLeft struct {
	Count  uint64
	Newest time.Time
	MaxAge time.Duration // of their stream
}

type consumerOf struct {
	stream *replica.Stream
	name   string
}

// look is the last question about a consumer's dead letters.
type look struct {
	begun time.Time
	// left is nil without an answer. givenUp is the caller's number when that answer was asked for.
	left    *LettersLeft
	givenUp uint64
}

const (
	lettersLookEvery = 5 * time.Second
	lettersLookLife  = time.Minute // an answer that is not renewed is forgotten
)

// LettersLeft returns what is left of a consumer's dead letters, or nil if that is not known. Their
// stream may be on other servers, so it never waits: it returns the last answer, and asks again in
// the background. givenUp is how many messages the consumer has given up. An answer that was asked
// for at another number may lack the newest letters, and does not count.
func (s *Service) LettersLeft(st *replica.Stream, consumer string, givenUp uint64) *LettersLeft {
	if s.hasOldFormat() { // the stream's leader may not know the errand; compat(0.10.0)
		return nil
	}
	key := consumerOf{st, consumer}
	s.mu.Lock()
	defer s.mu.Unlock()
	var last look
	if l := s.looks[key]; l != nil {
		last = *l
	}
	if now := s.Clock.Now(); now.Sub(last.begun) >= lettersLookEvery {
		next := &look{now, last.left, last.givenUp}
		base.Put(&s.looks, key, next)
		s.Spawn(func() { s.lookAtLetters(key, next, givenUp) })
	}
	if last.givenUp != givenUp {
		return nil
	}
	return last.left
}

func (s *Service) lookAtLetters(key consumerOf, l *look, givenUp uint64) {
	ctx, cancel := context.WithTimeout(s.Context, lettersLookEvery)
	defer cancel()
	q := &Queue{Service: s, names: declaredNames(key.stream.Name()), account: key.stream.Account(), request: new(Request), replica: key.stream}
	q.Consumer = key.name
	q.readConsumer()
	left := q.readLettersLeft(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	l.left = left
	l.givenUp = givenUp
	s.Clock.AfterFunc(lettersLookLife, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.looks[key] == l {
			delete(s.looks, key)
		}
	})
}

// readLettersLeft returns nil if the stream of the letters does not exist or does not answer. The
// status reports that as a problem of its own.
func (q *Queue) readLettersLeft(ctx context.Context) *LettersLeft {
	newest := &lister{Queue: q, state: api.JobDead}
	if q.letters().group == 0 || newest.choose(&api.JobRequest{State: api.JobDead, NewestFirst: true, Limit: 1}) != nil {
		return nil
	}
	count, err := q.countDead(ctx, choice{})
	if err == nil && count > 0 {
		err = newest.dead(ctx)
	}
	if err != nil {
		return nil
	}
	left := &LettersLeft{Count: count, MaxAge: q.configOf(q.letters()).MaxAge}
	if len(newest.page.Jobs) > 0 {
		left.Newest = newest.page.Jobs[0].Time
	}
	return left
}
