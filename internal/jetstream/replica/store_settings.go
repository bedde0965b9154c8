package replica

import (
	"math"
	"time"

	"weir/internal/protocol/api"
)

// configureStore tells the store what the configuration means for it. Memory streams are never
// compressed.
func (s *Stream) configureStore() {
	if !s.machine.Exists() {
		s.store.Compress(false)
		return
	}
	cfg := s.machine.Stream().Config()
	s.store.Compress(!s.memory && cfg.Compression == api.S2Compression)
	s.store.KeepsUpTo(keptUpTo(cfg))
}

// longAge is a max_age that deletes only what the store has sealed anyway: a busy stream fills the
// window sooner, and a quiet one is settled.
const longAge = time.Hour

// keptUpTo returns how many messages and bytes a stream gathers before it deletes some by itself.
func keptUpTo(cfg *api.StreamConfig) (msgs, bytes int64) {
	replaces := cfg.MaxMsgsPer > 0 || cfg.AllowRollup
	hasShortAge := cfg.MaxAge > 0 && cfg.MaxAge < longAge
	expiresSoon := hasShortAge || cfg.AllowMsgTTL
	if cfg.Retention != api.LimitsRetention || replaces || expiresSoon {
		return 0, 0
	}
	return orUnlimited(cfg.MaxMsgs), orUnlimited(cfg.MaxBytes)
}

func orUnlimited(limit int64) int64 {
	if limit <= 0 {
		return math.MaxInt64
	}
	return limit
}
