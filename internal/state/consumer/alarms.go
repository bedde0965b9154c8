package consumer

import (
	"fmt"
	"maps"
	"time"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
)

// These metadata keys say what is a problem. They change no delivery, so they are no part of
// Options. In the metadata of a stream they hold for the stream and its consumers.
const (
	MaxWaitOption = "weir.max_wait"
	MaySkipOption = "weir.may_skip"
)

// Alarms say what an operator expects of a consumer.
type Alarms struct {
	// MaxWait is how long a message may stay unprocessed, or 0 if the operator has not said.
	MaxWait time.Duration
	// MaySkip means that lost messages are no problem.
	MaySkip bool
}

// IsAlarm reports whether a metadata key is one of Alarms.
func IsAlarm(key string) bool { return key == MaxWaitOption || key == MaySkipOption }

// HasAlarms reports whether metadata has a key of Alarms.
func HasAlarms(metadata map[string]string) bool {
	_, waits := metadata[MaxWaitOption]
	_, skips := metadata[MaySkipOption]
	return waits || skips
}

// With returns a with the valid values that are in force for a stream or consumer. fault describes
// an invalid one in its metadata.
func (a Alarms) With(d Declared) (_ Alarms, fault string) {
	if d.Alarms == nil {
		return a.read(d.Metadata) // as the releases before format 8 read it
	}
	a, fault = a.read(Plain(d.Metadata))
	a, _ = a.read(d.Alarms.Beside(d.Metadata)) // only valid values are stored
	return a, fault
}

// read is With for Plain metadata.
func (a Alarms) read(metadata map[string]string) (_ Alarms, fault string) {
	if value, ok := metadata[MaxWaitOption]; ok {
		if d, err := time.ParseDuration(value); err == nil && d >= time.Second {
			a.MaxWait = d
		} else {
			fault = fmt.Sprintf("%s: %q: want a time of at least 1s, such as 5m or 26h", MaxWaitOption, value)
		}
	}
	switch value, ok := metadata[MaySkipOption]; {
	case value == "true" || value == "false":
		a.MaySkip = value == "true"
	case ok:
		fault = fmt.Sprintf("%s: %q: want true or false", MaySkipOption, value)
	}
	return a, fault
}

// withoutAlarms checks the keys of Alarms, and returns the configuration without them.
func withoutAlarms(c *api.ConsumerConfig) (*api.ConsumerConfig, *apierr.Error) {
	if !HasAlarms(c.Metadata) {
		return c, nil
	}
	if _, fault := (Alarms{}).read(c.Metadata); fault != "" {
		return nil, apierr.JSConsumerInvalidPolicyErrF(fault)
	}
	rest := *c
	rest.Metadata = maps.Clone(c.Metadata)
	delete(rest.Metadata, MaxWaitOption)
	delete(rest.Metadata, MaySkipOption)
	return &rest, nil
}
