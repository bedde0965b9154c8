package server

import (
	"cmp"
	"crypto/x509"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"weir/internal/base"
	"weir/internal/config"
	"weir/internal/config/tlsconf"
)

const (
	// renewalEvery is the time between two looks at the files of certificates.
	renewalEvery = 10 * time.Second
	// renewalPatience is how long files may be unusable before that is a problem.
	renewalPatience = time.Minute
)

// renewal takes renewed certificates and new authorities from their files. It compares their
// contents, so it does not matter how a tool replaces them. It takes a block when two looks in a
// row have found the same, because a chain that is being written can look complete.
type renewal struct {
	failure atomic.Pointer[string] // why files have been unusable for renewalPatience

	mu           base.LongMutex // taken after live.reloading
	timer        base.Timer
	ended        bool
	found        []*config.TLS // the changed blocks of the last look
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
	case w.ended || !s.conf().WatchCertificates || len(tlsconf.Certificates(s.conf())) == 0:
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

// renewCertificates applies the blocks that are ready. An unusable file does not hold up the
// others.
func (s *Server) renewCertificates(now time.Time) (failed error) {
	w := &s.renewal
	before := w.found
	w.found = nil
	var notices, warnings []string
	cfg := s.conf().WithTLS(func(old *config.TLS, sides config.Sides) *config.TLS {
		next, err := old.Renewal(now, sides)
		failed = cmp.Or(failed, err)
		if next.Equal(old) {
			return old
		}
		w.found = append(w.found, next)
		if !slices.ContainsFunc(before, next.Equal) {
			return old
		}
		loaded, dropped := describeRenewal(old, next)
		notices, warnings = append(notices, loaded...), append(warnings, dropped...)
		return next
	})
	if len(notices) == 0 {
		return failed
	}
	next, err := s.newRevocation(cfg)
	if err != nil {
		return err
	}
	s.live.config.Store(cfg)
	s.accounts.UpdateTLS(cfg)
	s.updateCluster()
	if s.origin != nil {
		s.origin.update(cfg.Resolver.TLS)
	}
	s.updatePorts(cfg, next)
	for _, text := range distinct(notices) {
		s.log.Noticef("%s", text)
	}
	for _, text := range distinct(warnings) {
		s.log.Warnf("%s", text)
	}
	s.warnOfCertificates(false)
	return failed
}

// describeRenewal returns the log lines for the files that a block has loaded, and for the names
// that its certificates have dropped.
func describeRenewal(old, next *config.TLS) (loaded, dropped []string) {
	same := func(a, b []*x509.Certificate) bool { return slices.EqualFunc(a, b, (*x509.Certificate).Equal) }
	if !same(old.CAs, next.CAs) || !same(old.ListedCAs(), next.ListedCAs()) {
		loaded = append(loaded, "Loaded the certificate authorities in "+next.CAFile)
	}
	for i := range old.Certificates {
		was, is := &old.Certificates[i], &next.Certificates[i]
		if was.Equal(is) {
			continue
		}
		loaded = append(loaded, "Loaded the renewed TLS certificate in "+is.CertFile)
		if names := was.DroppedNames(is); len(names) > 0 {
			dropped = append(dropped, fmt.Sprintf("TLS certificate in %s is no longer valid for %q. Connections to such a name fail", is.CertFile, names))
		}
	}
	return loaded, dropped
}

// distinct leaves out the repeated lines about files that several blocks share.
func distinct(lines []string) []string {
	slices.Sort(lines)
	return slices.Compact(lines)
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
