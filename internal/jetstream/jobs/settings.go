package jobs

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
)

// configs are those of the streams and the consumer of a declared queue. They are the only place
// where its settings are stored.
type configs struct {
	queue, dead, tracked api.StreamConfig
	consumer             api.ConsumerConfig
}

// settings has each setting by its name in the request. Its function writes the value, or the
// default for a zero value. Replicas are not here, because their default is the server's.
var settings = map[string]func(*api.QueueSettings, *configs){
	"attempts":    func(s *api.QueueSettings, c *configs) { c.consumer.MaxDeliver = cmp.Or(s.Attempts, 5) },
	"max_running": func(s *api.QueueSettings, c *configs) { c.consumer.MaxAckPending = cmp.Or(s.MaxRunning, 1000) },
	"rate":        func(s *api.QueueSettings, c *configs) { c.setOption("weir.rate", s.Rate) },
	"tenant_rate": func(s *api.QueueSettings, c *configs) { c.setOption("weir.tenant_rate", s.TenantRate) },
	"track":       func(s *api.QueueSettings, c *configs) { c.setOption(api.TrackKey, textUnlessZero(s.Track)) },
	"tenant_max_running": func(s *api.QueueSettings, c *configs) {
		c.setOption("weir.tenant_in_flight", textUnlessZero(s.TenantMaxRunning))
	},
	"retry_after": func(s *api.QueueSettings, c *configs) {
		c.setOption("weir.retry_after", cmp.Or(spellWaits(s.RetryAfter), "1s,30s,600s"))
	},
	"priorities": func(s *api.QueueSettings, c *configs) {
		c.setOption("weir.priorities", cmp.Or(strings.Join(s.Priorities, ","), "high,normal,low"))
	},
	"max_jobs": func(s *api.QueueSettings, c *configs) {
		c.queue.MaxMsgs = cmp.Or(s.MaxJobs, 1_000_000)
		c.dead.MaxMsgs = c.queue.MaxMsgs
	},
	"max_bytes": func(s *api.QueueSettings, c *configs) {
		c.queue.MaxBytes = cmp.Or(s.MaxBytes, -1)
		c.dead.MaxBytes = c.queue.MaxBytes
		c.tracked.MaxBytes = c.queue.MaxBytes
	},
	"keep_tracked": func(s *api.QueueSettings, c *configs) {
		c.tracked.MaxAge = cmp.Or(time.Duration(s.KeepTracked)*time.Millisecond, 24*time.Hour)
		c.tracked.Duplicates = min(c.tracked.MaxAge, time.Minute)
	},
	"keep_dead": func(s *api.QueueSettings, c *configs) {
		c.dead.MaxAge = time.Duration(s.KeepDead) * time.Millisecond
		if c.dead.MaxAge > 0 {
			c.dead.Duplicates = min(c.dead.MaxAge, time.Minute)
		}
	},
	"duplicate_window": func(s *api.QueueSettings, c *configs) {
		c.queue.Duplicates = cmp.Or(time.Duration(s.DuplicateWindow)*time.Millisecond, 2*time.Minute)
	},
}

func defaultConfigs() *configs {
	c := new(configs)
	for _, write := range settings {
		write(new(api.QueueSettings), c)
	}
	return c
}

// given returns the fields of a declaration that have a value.
func given(s *api.QueueSettings) (fields map[string]json.RawMessage) {
	err := json.Unmarshal(base.JSON(s), &fields)
	base.Assert(err == nil, "the settings of a queue are no object: %v", err)
	return fields
}

// change writes the settings that a declaration gives or resets, and leaves the others alone.
func (c *configs) change(s *api.QueueSettings) {
	values := given(s)
	for name, write := range settings {
		if values[name] != nil || slices.Contains(s.Reset, name) {
			write(s, c)
		}
	}
}

func checkSettings(s *api.QueueSettings) error {
	const longest = 100 * 365 * 24 * time.Hour
	numbers := append([]int64{
		int64(s.Attempts), int64(s.MaxRunning), int64(s.TenantMaxRunning), int64(s.Replicas), s.MaxJobs, s.MaxBytes, s.KeepTracked, s.KeepDead, s.DuplicateWindow,
	}, s.RetryAfter...)
	isBelow := func(ms int64, least time.Duration) bool { return ms != 0 && ms < least.Milliseconds() }
	isOdd := func(name string) bool { return name == "" || token(name) != name }
	lacksNormal := len(s.Priorities) > 0 && !slices.Contains(s.Priorities, normalPriority)
	switch {
	case slices.Min(numbers) < 0:
		return invalid("no setting can be negative")
	case isBelow(s.KeepTracked, time.Second) || isBelow(s.KeepDead, time.Second):
		return invalid("tracked and dead jobs are kept for at least a second")
	case isBelow(s.DuplicateWindow, time.Minute):
		return invalid("the duplicate window is at least a minute, so that it outlasts the repeats of a request")
	case max(s.KeepTracked, s.KeepDead, s.DuplicateWindow) > longest.Milliseconds():
		return invalid("no time can be longer than 100 years")
	case lacksNormal || slices.ContainsFunc(s.Priorities, isOdd):
		return invalid(`priorities have only letters, digits, - and _, and include "normal"`)
	}
	values := given(s)
	for _, name := range s.Reset {
		if settings[name] == nil {
			return invalid("%.40q cannot be reset, only %s", name, strings.Join(slices.Sorted(maps.Keys(settings)), ", "))
		}
		if values[name] != nil {
			return invalid("the setting %s has a value, and is also reset", name)
		}
	}
	return nil
}

// setOption gives the consumer's metadata a value. An empty one removes its key, which an update
// has to say.
func (c *configs) setOption(key, value string) {
	_, has := c.consumer.Metadata[key]
	if value != "" || has {
		base.Put(&c.consumer.Metadata, key, value)
	}
}

func textUnlessZero[T int | bool](value T) string {
	var zero T
	if value == zero {
		return ""
	}
	return string(base.JSON(value))
}

// spellWaits spells waits as queues have always stored them, so that a declaration changes none.
func spellWaits(waits []int64) string {
	var texts []string
	for _, ms := range waits {
		text := strconv.FormatInt(max(ms, 1), 10) + "ms"
		if ms > 0 && ms%1000 == 0 {
			text = strconv.FormatInt(ms/1000, 10) + "s"
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, ",")
}
