package conn

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"weir/internal/base"
)

// Rejections counts the clients that the server has lately refused or cut off for one reason.
type Rejections struct {
	// Reason is ReasonMaxConnections, ReasonMaxAccountConns, ReasonAuthFailure, ReasonNoCallout, or
	// ReasonSlowPending for all slow clients.
	Reason      Reason
	Account     string // empty before the login
	Count       int
	First, Last time.Time
	// IP and Name are those of the last client.
	IP, Name string
}

type rejectionKey struct {
	reason  Reason
	account string
}

// rejectionsKept is the quiet time after which a count ends. It is longer than clients wait between
// two attempts.
const rejectionsKept = 2 * time.Minute

func (s *Server) noteRejectionLocked(c *ConnInfo, now time.Time) {
	key := rejectionKey{c.Reason, c.Account}
	switch {
	case c.Reason.slow():
		key.reason = ReasonSlowPending
	case c.Reason == ReasonMaxConnections, c.Reason.LoginRefused():
		key.account = ""
	case c.Reason != ReasonMaxAccountConns:
		return
	}
	r := s.rejections[key]
	if now.Sub(r.Last) > rejectionsKept {
		r = Rejections{Reason: key.reason, Account: key.account, First: now}
	}
	r.Count, r.Last, r.IP, r.Name = r.Count+1, now, c.IP, c.Name
	base.Put(&s.rejections, key, r)
}

// Rejections returns the counts that have not ended, sorted by account.
func (s *Server) Rejections() []Rejections {
	now := s.clock.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.rejections, func(_ rejectionKey, r Rejections) bool { return now.Sub(r.Last).Abs() > rejectionsKept })
	return slices.SortedFunc(maps.Values(s.rejections), func(a, b Rejections) int { return cmp.Compare(a.Account, b.Account) })
}
