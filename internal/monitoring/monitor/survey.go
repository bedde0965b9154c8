package monitor

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"weir/internal/monitoring/problems"
)

// consumerSurvey judges all consumers of this server, and caches the result. With many consumers a
// survey takes long, and many callers ask for it.
type consumerSurvey struct {
	mu     sync.Mutex // held during a survey; callers that wait get its result
	judges problems.Consumers
	found  []problems.Consumer
	count  int // how many consumers the last survey has seen
	at     time.Time
	until  time.Time // when found becomes stale
	due    time.Time // when problems becomes stale
	// problems are those of the last survey, whether or not found has its consumers.
	problems atomic.Pointer[problems.Report]
}

const (
	// A survey is reused for at least surveyTime, and for surveyShare times as long as it took.
	// That bounds the share of time spent on surveys.
	surveyTime  = time.Second
	surveyShare = 20
	// surveyKept is the time after which an unused survey is freed.
	surveyKept = time.Minute
	// problemsKept is how old the problems of many consumers may get, if surveyShare allows that.
	problemsKept = 15 * time.Second
)

// look returns all consumers, and when they were surveyed.
func (s *consumerSurvey) look(m *Monitor) ([]problems.Consumer, time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	begin := m.clock.Now()
	if begin.Before(s.until) {
		return s.found, s.at
	}
	s.found, s.at = make([]problems.Consumer, 0, s.count+s.count/16), begin
	s.surveyLocked(m, func(ofStream []problems.Consumer) { s.found = append(s.found, ofStream...) })
	end := m.clock.Now()
	s.until = end.Add(max(surveyTime, surveyShare*end.Sub(begin)))
	m.clock.AfterFunc(max(surveyKept, s.until.Sub(begin)), func() { s.forget(begin) })
	return s.found, s.at
}

// visit surveys the consumers without keeping them.
func (s *consumerSurvey) visit(m *Monitor, visit func(ofStream []problems.Consumer)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.surveyLocked(m, visit)
}

// refresh renews the problems if they are stale. It does not wait for a survey that is under way.
func (s *consumerSurvey) refresh(m *Monitor) {
	if !s.mu.TryLock() {
		return
	}
	defer s.mu.Unlock()
	if !m.clock.Now().Before(s.due) {
		s.surveyLocked(m, func([]problems.Consumer) {})
	}
}

func (s *consumerSurvey) surveyLocked(m *Monitor, visit func(ofStream []problems.Consumer)) {
	begin := m.clock.Now()
	s.judges.Begin(begin)
	s.count = 0
	m.source().Consumers(func(ofStream []problems.Consumer) {
		for i := range ofStream {
			s.judges.Judge(&ofStream[i])
		}
		ofStream = slices.DeleteFunc(ofStream, func(c problems.Consumer) bool { return c.IsHidden() })
		s.count += len(ofStream)
		visit(ofStream)
	})
	s.problems.Store(new(s.judges.End()))
	end := m.clock.Now()
	// With many consumers, requests for problems rely on the surveys for the trends, every 10 s.
	took := end.Sub(begin)
	s.due = end.Add(max(surveyTime, surveyShare*took, min(consumerPause*took, problemsKept)))
}

func (s *consumerSurvey) forget(at time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.at.Equal(at) {
		s.found = nil
	}
}
