package replica

import "weir/internal/raft/rafthost"

// Tenure describes the start of this replica's latest leadership. The replica then had all that
// earlier leaders had stored. So if one of their backups has a later sequence, the stream has lost
// messages, whatever it has stored and deleted since.
type Tenure struct {
	Term uint64
	// Began is a time in Unix nanoseconds. It tells leaderships apart, which their terms do not
	// after a disk was set back.
	Began   int64
	LastSeq uint64
}

// Tenure is zero if the replica has never led.
func (s *Stream) Tenure() Tenure {
	if t := s.tenure.Load(); t != nil {
		return *t
	}
	return Tenure{}
}

func (s *Stream) noteTenure(l *rafthost.LeaderInfo) {
	if l.Ready && l.Term != s.Tenure().Term {
		s.tenure.Store(&Tenure{Term: l.Term, Began: s.env.Clock.Now().UnixNano(), LastSeq: s.store.Reader().State().LastSeq})
	}
}
