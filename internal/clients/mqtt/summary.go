package mqtt

import (
	"fmt"
	"sync"
	"time"

	"weir/internal/base"
)

// summary keeps a fault that hits a whole fleet from filling the log. Of the lines with one format
// about one account, it lets the first few of each period through, and reports the number of the
// others at the end of the period. Those others become debug lines.
type summary struct {
	clock base.Clock
	log   base.Logger

	mu    sync.Mutex
	kinds map[lineKind]*lines
	timer base.Timer // ends the period; nil while kinds is empty
	ended bool
}

type lineKind struct{ account, format string }

type lines struct {
	count int
	last  string
}

const (
	summaryPeriod  = 10 * time.Second
	linesPerPeriod = 5
)

// admits counts a line, and reports whether to log it.
func (s *summary) admits(account, format string, args []any) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ended {
		return false
	}
	kind := lineKind{account, format}
	if s.kinds[kind] == nil {
		base.Put(&s.kinds, kind, new(lines))
	}
	if s.timer == nil {
		s.timer = s.clock.AfterFunc(summaryPeriod, s.flush)
	}
	l := s.kinds[kind]
	l.count, l.last = l.count+1, fmt.Sprintf(format, args...)
	return l.count <= linesPerPeriod
}

// end ends the last period. Requests that a stop does not wait for time out after it, which says
// nothing about JetStream.
func (s *summary) end() {
	s.mu.Lock()
	s.ended = true
	s.mu.Unlock()
	s.flush()
}

// flush ends the period.
func (s *summary) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for kind, l := range s.kinds {
		if l.count > linesPerPeriod {
			s.log.Warnf("MQTT clients of account %q: %d more lines like this one were left out: %s", kind.account, l.count-linesPerPeriod, l.last)
		}
	}
	if s.timer != nil {
		s.timer.Stop()
	}
	s.kinds, s.timer = nil, nil
}

// summedUp is a logger whose lines, except those for debugging, go through a summary.
type summedUp struct {
	base.Logger
	summary *summary
	account string
}

func (l summedUp) Noticef(format string, args ...any) { l.pass(l.Logger.Noticef, format, args) }
func (l summedUp) Warnf(format string, args ...any)   { l.pass(l.Logger.Warnf, format, args) }
func (l summedUp) Errorf(format string, args ...any)  { l.pass(l.Logger.Errorf, format, args) }

func (l summedUp) pass(to func(string, ...any), format string, args []any) {
	if !l.summary.admits(l.account, format, args) {
		to = l.Debugf
	}
	to(format, args...)
}

// fleetLog returns the logger for lines that all clients of an account may cause at once.
func (c *client) fleetLog() base.Logger {
	return summedUp{c.Logger(), &c.service.summary, c.Account().Name()}
}

// fleetLog is like client.fleetLog, for lines that have no connection.
func (s *store) fleetLog() base.Logger {
	return summedUp{s.service.cfg.Logger, &s.service.summary, s.account.Name()}
}
