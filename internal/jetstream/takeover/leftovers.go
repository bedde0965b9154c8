package takeover

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// wholeStream matches the losses of a mark that concern a whole stream.
var wholeStream = regexp.MustCompile(`^stream [^>]+ > \S+ (is lost|(of server .+ )?is left out)`)

// Leftovers are the streams of nats-server that a takeover has not brought over.
type Leftovers struct {
	marks []*mark
	err   error // why this server's mark cannot be read
}

// Leftovers asks all servers, because one that has joined since the takeover has no mark. It may be
// called on a nil service.
func (s *Service) Leftovers() *Leftovers {
	l := new(Leftovers)
	if s == nil {
		return l
	}
	own, err := s.mark()
	l.marks, l.err = []*mark{own}, err
	for _, m := range s.othersMarks() {
		l.marks = append(l.marks, m)
	}
	return l
}

// Of returns an error if a stream is lost, or may still come over with the rest of its account.
func (l *Leftovers) Of(account, stream string) error {
	for _, m := range l.marks {
		if m == nil {
			continue
		}
		if _, isLeft := m.Left[account]; isLeft {
			return fmt.Errorf("the streams of account %s come over when it has JetStream on all servers", account)
		}
		for _, text := range m.Lost {
			if strings.HasPrefix(text, "stream "+account+" > "+stream+" ") && wholeStream.MatchString(text) {
				return errors.New(text)
			}
		}
	}
	return l.err
}
