package ocsp

import (
	"cmp"
	"context"
	"crypto/x509"
	"encoding/asn1"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"golang.org/x/crypto/ocsp"

	"weir/internal/base"
	"weir/internal/config"
)

const (
	// requestTimeout is how long one request may take.
	requestTimeout = 5 * time.Second
	// The pauses between two requests for the status of a certificate.
	shortestPause = time.Second
	overduePause  = 2 * time.Minute
	longestPause  = 24 * time.Hour
)

// Endpoint presents certificates.
type Endpoint interface {
	// SetStaple sets the status that is sent together with a certificate.
	SetStaple(leaf *x509.Certificate, staple []byte)
}

// StaplerConfig configures a Stapler.
type StaplerConfig struct {
	OCSP config.OCSP
	// Dir is the directory in FS where responses are kept for the next start. If it is empty, they
	// are not kept.
	FS  vfs.FS
	Dir string

	Network base.Network // nil: the system's
	Clock   base.Clock
	Log     base.Logger
	// Revoked is called, once, when a certificate that the server may not run without is revoked.
	Revoked func(error)
}

// Stapler attaches OCSP responses to this server's certificates. Add registers a certificate and
// gets its first status. Start presents each status and renews it before it expires. A changed
// configuration needs a new Stapler.
type Stapler struct {
	cfg        StaplerConfig
	responders responders
	certs      []*ownCert

	ctx    context.Context
	cancel context.CancelFunc
	group  sync.WaitGroup
	once   sync.Once
}

// ownCert is a certificate of this server.
type ownCert struct {
	kind         string // names its connections in logs, such as "Client"
	file         string
	leaf, issuer *x509.Certificate
	addresses    []string // the URLs of responders
	endpoint     Endpoint
	status       *response
}

// NewStapler makes a stapler without certificates.
func NewStapler(cfg StaplerConfig) *Stapler {
	s := &Stapler{cfg: cfg, responders: newResponders(cmp.Or(cfg.Network, base.SystemNetwork))}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// Add gets the status of the first certificate of a tls block, unless the OCSP mode needs none.
// kind names the connections, such as "Client" or "Router". If Add returns an error, the server
// must not start.
func (s *Stapler) Add(kind string, block *config.TLS, endpoint Endpoint) (stapled bool, err error) {
	if block == nil || len(block.Certificates) == 0 {
		return false, nil
	}
	cert := &block.Certificates[0]
	must := mustStaple(cert.Leaf)
	switch mode := s.cfg.OCSP.Mode; {
	case mode == config.OCSPNever && must:
		s.cfg.Log.Warnf("Certificate at '%s' has MustStaple but OCSP is disabled", cert.CertFile)
		return false, nil
	case mode == config.OCSPNever || !must && mode != config.OCSPAlways:
		return false, nil
	}
	c := &ownCert{kind: kind, file: cert.CertFile, leaf: cert.Leaf, endpoint: endpoint, addresses: s.cfg.OCSP.URLs}
	if len(c.addresses) == 0 {
		c.addresses = slices.DeleteFunc(slices.Clone(cert.Leaf.OCSPServer), func(a string) bool { return !isResponder(a) })
	}
	c.issuer, err = findIssuer(cert, block.CAs)
	if err == nil {
		c.status = s.load(c)
		if c.status == nil {
			c.status, err = s.ask(c)
		}
	}
	if err != nil {
		return false, fmt.Errorf("bad OCSP status update for certificate at '%s': %w", c.file, err)
	}
	if c.status.status != ocsp.Good && s.cfg.OCSP.Mode != config.OCSPAuto {
		return false, fmt.Errorf("found existing OCSP status for certificate at '%s': %s", c.file, statusText(c.status.status))
	}
	s.certs = append(s.certs, c)
	s.cfg.Log.Noticef("OCSP Stapling enabled for %s connections", kind)
	return true, nil
}

// mustStaple reports whether a certificate is only valid together with its status: it has the TLS
// feature of RFC 7633.
func mustStaple(cert *x509.Certificate) bool {
	const statusRequest = 5
	tlsFeature := asn1.ObjectIdentifier{1, 3, 6, 1, 5, 5, 7, 1, 24}
	for _, e := range cert.Extensions {
		var features []int
		if !e.Id.Equal(tlsFeature) {
			continue
		}
		if _, err := asn1.Unmarshal(e.Value, &features); err == nil && slices.Contains(features, statusRequest) {
			return true
		}
	}
	return false
}

// findIssuer looks in the chain of a certificate and then among the authorities.
func findIssuer(cert *config.Certificate, cas []*x509.Certificate) (*x509.Certificate, error) {
	var chain []*x509.Certificate
	for _, der := range cert.Certificate.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil {
			chain = append(chain, c)
		}
	}
	if issuer := issuerOf(cert.Leaf, append(chain, cas...)); issuer != nil {
		return issuer, nil
	}
	return nil, errors.New("no issuers found")
}

// Start presents the certificates with their status, and keeps that up to date until Stop.
func (s *Stapler) Start() {
	for _, c := range s.certs {
		c.endpoint.SetStaple(c.leaf, c.status.raw)
		s.group.Go(func() { s.keepCurrent(c) })
	}
}

// Stop ends what Start began. Certificates stay as they are.
func (s *Stapler) Stop() {
	s.cancel()
	s.group.Wait()
	s.responders.close()
}

// keepCurrent requests the status of a certificate again before it expires.
func (s *Stapler) keepCurrent(c *ownCert) {
	pause := s.report(c)
	for {
		over, timer := base.Due(s.cfg.Clock, pause)
		select {
		case <-over:
		case <-s.ctx.Done():
			timer.Stop()
			return
		}
		next, err := s.ask(c)
		if s.ctx.Err() != nil {
			return
		}
		if err != nil {
			pause = pauseUntil(c.status.nextUpdate, s.cfg.Clock.Now())
			s.cfg.Log.Errorf("Bad OCSP status update for certificate '%s': %v, trying again in %v", c.file, err, pause)
			continue
		}
		c.status = next
		c.endpoint.SetStaple(c.leaf, next.raw)
		pause = s.report(c)
		if next.status == ocsp.Revoked && s.cfg.OCSP.Mode != config.OCSPAuto {
			s.once.Do(func() { s.cfg.Revoked(fmt.Errorf("certificate at '%s' is revoked", c.file)) })
			return
		}
	}
}

// report logs the status of a certificate and returns the time until the next request.
func (s *Stapler) report(c *ownCert) time.Duration {
	pause := pauseUntil(c.status.nextUpdate, s.cfg.Clock.Now())
	if c.status.status != ocsp.Good {
		s.cfg.Log.Errorf("Received OCSP status for %s certificate '%s': %s", c.kind, c.file, statusText(c.status.status))
		return pause
	}
	next := "unknown"
	if !c.status.nextUpdate.IsZero() {
		next = c.status.nextUpdate.UTC().Format(time.RFC3339)
	}
	s.cfg.Log.Noticef("Found OCSP status for %s certificate at '%s': good, next update %s, checking again in %v", c.kind, c.file, next, pause)
	return pause
}

// pauseUntil returns how long to wait before the status is requested again: half of the time for
// which the current status is still valid.
func pauseUntil(nextUpdate, now time.Time) time.Duration {
	switch left := nextUpdate.Sub(now); {
	case nextUpdate.IsZero():
		return longestPause
	case left <= 0:
		return overduePause
	default:
		return min(max(left/2, shortestPause), longestPause)
	}
}

// ask gets the status of a certificate from the first responder that has it, and keeps it for the
// next start.
func (s *Stapler) ask(c *ownCert) (*response, error) {
	if len(c.addresses) == 0 {
		return nil, errors.New("no available ocsp servers")
	}
	request, err := ocsp.CreateRequest(c.leaf, c.issuer, nil)
	if err != nil {
		return nil, err
	}
	var failures []error
	for _, address := range c.addresses {
		for _, send := range []func(context.Context, string, []byte) ([]byte, error){s.responders.post, s.responders.get} {
			r, err := s.askOnce(c, address, request, send)
			if err == nil {
				s.save(c, r)
				return r, nil
			}
			failures = append(failures, err)
		}
	}
	return nil, fmt.Errorf("exhausted ocsp servers: %w", errors.Join(failures...))
}

func (s *Stapler) askOnce(
	c *ownCert, address string, request []byte, send func(context.Context, string, []byte) ([]byte, error),
) (*response, error) {
	ctx, cancel := context.WithTimeout(s.ctx, requestTimeout)
	defer cancel()
	raw, err := send(ctx, address, request)
	if err != nil {
		return nil, err
	}
	r, err := parse(raw, c.leaf, c.issuer)
	if err == nil {
		err = r.checkTime(s.cfg.Clock.Now(), s.cfg.OCSP.ClockSkew)
	}
	return r, err
}
