package monitor

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	"weir/internal/base"
	"weir/internal/links/sockets"
)

// Listener serves the monitoring documents over HTTP.
type Listener struct {
	monitor *Monitor
	network base.Network
	log     base.Logger

	mu       sync.Mutex
	listener net.Listener
	http     *http.Server
	serving  sync.WaitGroup
}

// NewListener returns a Listener that does not listen yet.
func NewListener(m *Monitor, network base.Network, log base.Logger) *Listener {
	return &Listener{monitor: m, network: network, log: log}
}

// Bounds of one monitoring request.
const (
	monitorReadTimeout  = 10 * time.Second
	monitorWriteTimeout = 30 * time.Second
	monitorHeaderBytes  = 64 << 10
	monitorStopTime     = time.Second
)

// monitorIdleTime is how long a connection may wait for its next request. Go would take the read
// timeout, and close connections just as a scraper or a load balancer uses them again. Most of
// these keep an idle connection for up to 90 s.
const monitorIdleTime = 2 * time.Minute

// Start listens on an address and serves until Stop, over HTTPS if secure is not nil.
func (l *Listener) Start(address string, secure *tls.Config) error {
	listener, err := l.network.Listen(address)
	if err != nil {
		return fmt.Errorf("listen for monitoring: %w", err)
	}
	server := &http.Server{
		Handler: l.monitor.Handler(), IdleTimeout: monitorIdleTime,
		ReadTimeout: monitorReadTimeout, WriteTimeout: monitorWriteTimeout, MaxHeaderBytes: monitorHeaderBytes,
		ErrorLog: log.New(errorWriter{l.log, listener.Addr(), l.monitor.clock, new(sockets.Rarely)}, "", 0),
	}
	scheme, accepting := "http", listener
	if secure != nil {
		scheme, accepting = "https", tls.NewListener(listener, secure)
	}
	l.mu.Lock()
	l.listener, l.http = listener, server
	l.mu.Unlock()
	l.serving.Go(func() {
		if err := server.Serve(accepting); err != nil && !errors.Is(err, http.ErrServerClosed) {
			l.log.Errorf("Monitoring ends: %v", err)
		}
	})
	host, _, _ := net.SplitHostPort(address)
	l.log.Noticef("Starting %s monitor on %s", scheme, sockets.Named(host, listener.Addr()))
	return nil
}

// errorWriter logs the errors of HTTP clients. A client that refuses the certificate is logged as a
// warning, because it may be the system that monitors this server.
type errorWriter struct {
	base.Logger
	from    net.Addr
	clock   base.Clock
	refused *sockets.Rarely
}

var errCertificateRefused = errors.New("certificate refused")

func (w errorWriter) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("certificate")) && w.refused.Due(w.from, errCertificateRefused, w.clock.Now()) {
		w.Warnf("Monitoring: %s. /healthz?details=1 names certificates that expired", bytes.TrimSpace(line))
	} else {
		w.Debugf("Monitoring: %s", bytes.TrimSpace(line))
	}
	return len(line), nil
}

// Addr returns the listen address, or nil before Start.
func (l *Listener) Addr() net.Addr {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.listener == nil {
		return nil
	}
	return l.listener.Addr()
}

// Stop ends the listener, lets requests under way finish for a moment, and
// returns when nothing runs any more.
func (l *Listener) Stop() {
	l.mu.Lock()
	server := l.http
	l.mu.Unlock()
	if server == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), monitorStopTime)
	defer cancel()
	if server.Shutdown(ctx) != nil {
		_ = server.Close() // cut off the remaining requests
	}
	l.serving.Wait()
}
