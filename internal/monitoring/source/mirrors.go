package source

import (
	"weir/internal/jetstream/mirrors"
	"weir/internal/jetstream/replica"
	"weir/internal/monitoring/problems"
	"weir/internal/protocol/api"
)

// addMirror completes the consumer of a mirror or source.
func addMirror(c *problems.Consumer, st *replica.Stream, cfg *api.ConsumerConfig) {
	m := st.MirrorBehind(cfg)
	c.Mirror = &problems.Mirror{Stream: m.Stream, Domain: m.Domain, IsSource: m.IsSource, IsLocal: m.Local != nil}
	if !cfg.Direct {
		return
	}
	c.Mirror.Series = mirrors.SeriesOf(c.Name, cfg).String()
	c.Mirror.IsExcused = func() bool { return !st.Leads() || mirrorMaySkip(st, st.MirrorBehind(cfg)) }
	c.MaySkip = mirrorMaySkip(st, m)
	if c.Lost == nil {
		return
	}
	if cfg.DeliverPolicy == api.DeliverByStartSequence { // the consumer is new, but not its mirror
		c.Lost.AtStart = false
	}
	if onlyReplacesValues(st) {
		c.Lost.Limit = 0
	}
}

// mirrorMaySkip reports whether the origin, or the mirror or source, declares losses harmless.
func mirrorMaySkip(origin *replica.Stream, m replica.MirrorReader) bool {
	alarms, _ := streamAlarms(origin.Assignment().Config)
	if !alarms.MaySkip && m.Local != nil {
		alarms, _ = streamAlarms(m.Local)
	}
	return alarms.MaySkip
}

// onlyReplacesValues reports whether the limit per subject is the only limit of size that deletes
// messages of a stream. Consumers have one count for all these limits. A stream that has reached
// max_msgs or max_bytes stays near that limit, which large messages may fill only by half.
func onlyReplacesValues(st *replica.Stream) bool {
	cfg, state := st.Assignment().Config, st.Store().Reader().State()
	isNear := func(used uint64, limit int64) bool { return limit > 0 && used >= uint64(limit)/2 }
	return cfg.MaxMsgsPer > 0 && !isNear(state.Msgs, cfg.MaxMsgs) && !isNear(state.Bytes, cfg.MaxBytes)
}
