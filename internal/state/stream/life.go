package stream

import (
	"fmt"
	"time"

	"weir/internal/base"
)

// A stream keeps its name and its time of creation when it loses messages: a memory stream in a
// restart, or a file stream whose servers are given up. It then gives their sequences to other
// messages. So it begins a new life, with a new identity, and its former life becomes an ancestor.

// life is the part of a stream's header that tells its lives apart. It is zero in the first life.
type life struct {
	Name   string `json:"name"`
	Survey uint64 `json:"survey,omitempty"`
}

// Life returns the random name of the stream's life, or "" in its first life.
func (s *Stream) Life() string { return s.life.Name }

// Survey returns the survey that BeginLife was last called with.
func (s *Stream) Survey() uint64 { return s.life.Survey }

// Identity distinguishes the stream from every other one that has or had its name, and from its own
// former lives.
func (s *Stream) Identity() string {
	return base.ShortName(fmt.Sprint(s.cfg.Name, "\x00", s.created, s.life.Name))
}

// TakenOverIdentity returns the identity that the stream had if it was taken over from nats-server:
// a hash of its time of creation. It returns "" after the first life.
func (s *Stream) TakenOverIdentity() string {
	if s.life.Name != "" {
		return ""
	}
	return base.ShortName(s.Created().Format(time.RFC3339Nano))
}

// BeginLife gives the stream a new identity. survey identifies the survey that chose the data with
// which the stream continues, and is 0 for a stream that begins empty.
func (s *Stream) BeginLife(name string, survey uint64) {
	if last := s.store.State().LastSeq; last > 0 {
		s.origins.keepAncestors(maxAncestors - 2)
		for _, identity := range []string{s.Identity(), s.TakenOverIdentity()} {
			if identity != "" {
				s.origins.reach(ancestorKey+identity, last)
			}
		}
	}
	s.life = life{name, survey}
	s.saveHeader()
}
