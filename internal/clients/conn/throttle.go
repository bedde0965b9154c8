package conn

import (
	"errors"
	"sync"
	"time"

	"weir/internal/base"
)

// errTooMany ends the handshake of a client that exceeds the limit of handshakes per second.
var errTooMany = errors.New("too many TLS handshakes")

// handshakeRate counts the TLS handshakes of each second. Refused handshakes are logged together.
type handshakeRate struct {
	clock  base.Clock
	logger base.Logger

	mu             sync.Mutex
	begun          time.Time // the start of the current second
	taken, refused int       // handshakes allowed since begun; refusals not yet logged
	report         base.Timer
}

// allow reports whether there may be another handshake in this second; limit 0 is no limit.
func (r *handshakeRate) allow(limit int) bool {
	if limit == 0 {
		return true
	}
	now := r.clock.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if now.Sub(r.begun) >= time.Second {
		r.begun, r.taken = now, 0
	}
	if r.taken < limit {
		r.taken++
		return true
	}
	r.refused++
	if r.refused == 1 {
		r.report = r.clock.AfterFunc(time.Second, r.log)
	}
	return false
}

func (r *handshakeRate) log() {
	r.mu.Lock()
	refused := r.refused
	r.refused = 0
	r.mu.Unlock()
	r.logger.Warnf("Rejected %d connections due to TLS rate limiting", refused)
}

func (r *handshakeRate) stop() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.report != nil {
		r.report.Stop()
	}
}
