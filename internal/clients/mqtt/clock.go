package mqtt

import "time"

// Times that are stored, or compared with those of other servers, come from the cluster's clock.
// With its own clock, a server that is ahead would delete sessions and messages before their time.
// Config.Clock serves timeouts.

// now returns the time by which sessions and messages expire, and wills become due.
func (s *Service) now() time.Time {
	if clocks := s.cfg.Clocks(); clocks != nil {
		return clocks.Now()
	}
	return s.cfg.Clock.Now()
}

// stamp returns the time that a stream would give to a message. It is later than now while the
// cluster cannot tell which clock is right.
func (s *Service) stamp() time.Time {
	if clocks := s.cfg.Clocks(); clocks != nil {
		return clocks.Stamp(s.cfg.Clock.Now())
	}
	return s.cfg.Clock.Now()
}

// stampOf converts an earlier time of this server's clock to the time of messages.
func (s *Service) stampOf(own time.Time) time.Time {
	ago := s.cfg.Clock.Now().Sub(own)
	return s.stamp().Add(-ago)
}
