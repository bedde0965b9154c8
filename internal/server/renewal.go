package server

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/config"
)

const (
	// renewalEvery is the time between two looks at the files of certificates.
	renewalEvery = 10 * time.Second
	// renewalPatience is how long files may be unusable before that is a problem.
	renewalPatience = time.Minute
)

// renewal takes renewed certificates from their files, with watch_certificates. It compares their
// contents, so it does not matter how a tool replaces them. It takes a certificate when two looks
// in a row have found it, because a chain that is being written can look complete.
type renewal struct {
	failure atomic.Pointer[string] // why files have been unusable for renewalPatience

	mu           base.LongMutex // taken after live.reloading
	timer        base.Timer
	ended        bool
	found        []config.Certificate // the new certificates of the last look
	failingSince time.Time
}

// watchCertificates begins or ends the looks at the files, after the start or a reload.
func (s *Server) watchCertificates() {
	w := &s.renewal
	w.mu.Lock()
	defer w.mu.Unlock()
	w.found, w.failingSince = nil, time.Time{}
	w.failure.Store(nil)
	switch {
	case w.ended || !s.conf().WatchCertificates:
	case w.timer == nil:
		w.timer = s.clock.AfterFunc(renewalEvery, s.lookAtCertificates)
	default:
		w.timer.Reset(renewalEvery)
	}
}

func (s *Server) lookAtCertificates() {
	w := &s.renewal
	s.live.reloading.Lock()
	defer s.live.reloading.Unlock()
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.ended || !s.conf().WatchCertificates {
		return
	}
	defer w.timer.Reset(renewalEvery)
	if !s.IsRunning() {
		return
	}
	now := s.clock.Now()
	switch err := s.renewCertificates(now); {
	case err == nil:
		w.failingSince = time.Time{}
		w.failure.Store(nil)
	case w.failingSince.IsZero():
		w.failingSince = now
	case now.Sub(w.failingSince) >= renewalPatience && err.Error() != w.failed():
		w.failure.Store(new(err.Error()))
		s.log.Errorf("Failed to load a renewed TLS certificate, so the old one stays in use: %v", err)
	}
}

// renewCertificates applies the certificates that are ready. An unusable pair of files does not
// hold up the others.
func (s *Server) renewCertificates(now time.Time) (failed error) {
	w := &s.renewal
	before := w.found
	w.found = nil
	var renewed []string
	cfg := s.conf().WithCertificates(func(block *config.TLS, c *config.Certificate) *config.Certificate {
		next, err := c.Renewal(now, block)
		failed = cmp.Or(failed, err)
		if next == nil {
			return nil
		}
		w.found = append(w.found, *next)
		if !slices.ContainsFunc(before, func(seen config.Certificate) bool { return seen.Equal(next) }) {
			return nil
		}
		renewed = append(renewed, next.CertFile)
		return next
	})
	if len(renewed) == 0 {
		return failed
	}
	next, err := s.newRevocation(cfg)
	if err != nil {
		return err
	}
	s.live.config.Store(cfg)
	s.updateCluster()
	if s.origin != nil {
		s.origin.update(cfg.Resolver.TLS)
	}
	s.updatePorts(cfg, next)
	slices.Sort(renewed)
	for _, file := range slices.Compact(renewed) {
		s.log.Noticef("Loaded the renewed TLS certificate in %s", file)
	}
	s.warnOfCertificates(false)
	return failed
}

// failed returns why renewed certificates cannot be used, or "".
func (w *renewal) failed() string {
	if text := w.failure.Load(); text != nil {
		return *text
	}
	return ""
}

// stop waits for a look that is under way, and prevents further ones.
func (w *renewal) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
	if w.timer != nil {
		w.timer.Stop()
	}
}
