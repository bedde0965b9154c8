package consumer

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
)

// CheckUpdate checks whether the configuration old may change to cfg, which is the result of Check
// for the requested configuration asked. It returns the configuration to store, which keeps the old
// pause.
func CheckUpdate(old, asked *api.ConsumerConfig, cfg api.ConsumerConfig) (api.ConsumerConfig, *apierr.Error) {
	refused := func(what string) (api.ConsumerConfig, *apierr.Error) {
		return cfg, apierr.JSConsumerCreateErrF(what)
	}
	switch {
	case cfg.DeliverPolicy != old.DeliverPolicy:
		return refused("deliver policy can not be updated")
	case cfg.OptStartSeq != old.OptStartSeq:
		return refused("start sequence can not be updated")
	case !sameTime(cfg.OptStartTime, old.OptStartTime):
		return refused("start time can not be updated")
	case cfg.MemoryStorage != old.MemoryStorage:
		return refused("storage type can not be updated")
	case cfg.AckPolicy != old.AckPolicy:
		return refused("ack policy can not be updated")
	case cfg.ReplayPolicy != old.ReplayPolicy:
		return refused("replay policy can not be updated")
	case cfg.Heartbeat != old.Heartbeat:
		return refused("heart beats can not be updated")
	case cfg.FlowControl != old.FlowControl:
		return refused("flow control can not be updated")
	case old.DeliverSubject != "" && cfg.DeliverSubject == "":
		return refused("can not update push consumer to pull based")
	case old.DeliverSubject == "" && cfg.DeliverSubject != "":
		return refused("can not update pull consumer to push based")
	case cfg.MaxWaiting != old.MaxWaiting:
		return refused("max waiting can not be updated")
	case cfg.Direct != old.Direct:
		return refused("direct can not be updated")
	}
	cfg.PauseUntil = old.PauseUntil
	if old.Durable == "" {
		base.Default(&cfg.InactiveThreshold, old.InactiveThreshold)
	}
	if cfg.Durable == "" && asked.InactiveThreshold <= 0 && (old.Durable != "" || old.InactiveThreshold == 0) {
		cfg.InactiveThreshold = 0 // the default is only for consumers created as ephemeral
	}
	cfg.Metadata = storedMetadata(cfg.Metadata, requiredLevel(&cfg))
	return cfg, nil
}

func sameTime(a, b *time.Time) bool {
	if a == nil || b == nil {
		return a == b
	}
	return a.Equal(*b)
}

// Same reports whether two configurations that passed Check are equal, ignoring the metadata that
// the server sets.
func Same(a, b *api.ConsumerConfig) bool {
	x, y := *a, *b
	x.Metadata, y.Metadata = api.ClientMetadata(x.Metadata), api.ClientMetadata(y.Metadata)
	if !sameTime(x.OptStartTime, y.OptStartTime) || !sameTime(x.PauseUntil, y.PauseUntil) {
		return false
	}
	x.OptStartTime, y.OptStartTime, x.PauseUntil, y.PauseUntil = nil, nil, nil, nil
	return reflect.DeepEqual(x, y)
}

// NeedsNewEpoch reports whether an update to cfg and o, which may be nil, ends the epoch of the
// consumer's runner. It does if the runner's record of the messages that it has passed over or
// given up may no longer be valid.
func (c *Consumer) NeedsNewEpoch(cfg *api.ConsumerConfig, o *Options) bool {
	was, now := cmp.Or(c.Options, new(Options)), cmp.Or(o, new(Options))
	if !was.HasJobs() || !now.HasJobs() { // log entries of 0.3.0 must lead to the same epochs
		return was.DeadLetter != "" || now.DeadLetter != "" || was.InOrder()
	}
	newClass := slices.ContainsFunc(now.Priorities, func(name string) bool { return !slices.Contains(was.Classes, name) })
	refiltered := !slices.Equal(c.Filter.Subjects(), subject.NewFilter(cfg.Filters()...).Subjects())
	return was.DeadLetter != now.DeadLetter || was.DeadLetterExpired != now.DeadLetterExpired ||
		was.HasKeys() && (newClass || refiltered || was.OrderInFlight != now.OrderInFlight)
}
