package consumer

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
)

// OptionPrefix is the prefix of the consumer metadata keys that are Weir's options. All other keys
// belong to the user.
const OptionPrefix = "weir."

// Options holds the settings that a consumer's metadata adds to its configuration.
type Options struct {
	// OrderBy is set when the messages of a key are delivered in order.
	OrderBy KeyBy
	// OrderInFlight is how many messages of a key may wait for their acks. It is at least 1.
	OrderInFlight int
	// DeadLetter is the subject under which the messages that the consumer gives up are stored. If
	// it is empty, they are not stored.
	DeadLetter string
	// DeadLetterExpired means that a pending message that a limit removes from the stream is also
	// stored as a dead letter.
	DeadLetterExpired bool

	Jobs
}

// StatusPrefix is the prefix of metadata keys that appear only in a consumer's info. Stock clients
// print metadata, but not Weir's additional fields.
const StatusPrefix = OptionPrefix + "status."

// DeadLetterOption is the metadata key of Options.DeadLetter.
const DeadLetterOption = "weir.dead_letter"

// OrderByOption is the metadata key that makes a consumer deliver in order by key.
const OrderByOption = "weir.order_by"

// maxOrderInFlight is the highest allowed value of Options.OrderInFlight.
const maxOrderInFlight = 1000

// option is a metadata key with OptionPrefix. read parses a value and returns what is wrong with
// it, or "".
type option struct {
	key  string
	read func(o *Options, value string) (fault string)
}

var options = []option{
	{OrderByOption, func(o *Options, value string) (fault string) {
		o.OrderBy, fault = ParseKeyBy(value)
		return fault
	}},
	{"weir.order_in_flight", func(o *Options, value string) (fault string) {
		o.OrderInFlight, fault = parseCount(value, maxOrderInFlight)
		return fault
	}},
	{DeadLetterOption, func(o *Options, value string) (fault string) {
		if !subject.Valid(value) || subject.HasWildcard(value) {
			return "want a subject without wildcards"
		}
		o.DeadLetter = value
		return ""
	}},
	{"weir.dead_letter_expired", func(o *Options, value string) (fault string) {
		if value != "true" && value != "false" {
			return "want true or false"
		}
		o.DeadLetterExpired = value == "true"
		return ""
	}},
}

func parseCount(value string, most int) (n int, fault string) {
	n, err := strconv.Atoi(value)
	if err != nil || n < 1 || n > most {
		return 0, fmt.Sprintf("want a number from 1 to %d", most)
	}
	return n, ""
}

// OptionKeys returns all metadata keys that have an effect on a consumer.
func OptionKeys() []string {
	keys := []string{MaxWaitOption, MaySkipOption, api.TrackKey}
	for _, o := range slices.Concat(options, jobOptions) {
		keys = append(keys, o.key)
	}
	return keys
}

// HasOptions reports whether metadata has any key with OptionPrefix.
func HasOptions(metadata map[string]string) bool {
	for key := range metadata {
		if strings.HasPrefix(key, OptionPrefix) {
			return true
		}
	}
	return false
}

// HasDeliveryOptions reports whether metadata has an option that is no alarm.
func HasDeliveryOptions(metadata map[string]string) bool {
	for key := range metadata {
		if strings.HasPrefix(key, OptionPrefix) && !IsAlarm(key) {
			return true
		}
	}
	return false
}

// ParseOptions parses the options of a configuration that has passed Check. It returns nil if there
// are none.
func ParseOptions(c *api.ConsumerConfig) (*Options, *apierr.Error) {
	plain := *c
	plain.Metadata = Plain(c.Metadata)
	return ParsePlainOptions(&plain)
}

// ParsePlainOptions is ParseOptions for the log entries of releases 0.5.0 and 0.6.0, which refuse
// metadata that is not Plain.
func ParsePlainOptions(c *api.ConsumerConfig) (*Options, *apierr.Error) {
	c, refused := withoutAlarms(c)
	if refused != nil {
		return nil, refused
	}
	return ParseOptionsWithoutAlarms(c)
}

// ParseOptionsWithoutAlarms is ParseOptions for the log entries of release 0.4.0, to which the keys
// of Alarms are unknown.
func ParseOptionsWithoutAlarms(c *api.ConsumerConfig) (*Options, *apierr.Error) {
	return parseOptions(c, slices.Concat(options, jobOptions))
}

// ParseOptionsWithoutJobs is ParseOptions as release 0.3.0 has it, to which the options for jobs
// are unknown. Its log entries must have the same effect on every replica.
func ParseOptionsWithoutJobs(c *api.ConsumerConfig) (*Options, *apierr.Error) {
	return parseOptions(c, options)
}

func parseOptions(c *api.ConsumerConfig, known []option) (*Options, *apierr.Error) {
	if !HasOptions(c.Metadata) {
		return nil, nil
	}
	o := &Options{OrderInFlight: 1}
	for _, option := range known {
		value, ok := c.Metadata[option.key]
		if !ok {
			continue
		}
		if fault := option.read(o, value); fault != "" {
			return nil, apierr.JSConsumerInvalidPolicyErrF(fmt.Sprintf("%s: %q: %s", option.key, value, fault))
		}
	}
	if unknown := unknownOptions(c.Metadata, known); len(unknown) > 0 {
		return nil, apierr.JSConsumerInvalidPolicyErrF("unknown option in metadata: " + strings.Join(unknown, ", "))
	}
	if fault := o.checkJobs(c); fault != "" {
		return nil, apierr.JSConsumerInvalidPolicyErrF(fault)
	}
	o.any, o.Classes = HasJobOptions(c.Metadata), o.Priorities
	return o, o.check(c)
}

func unknownOptions(metadata map[string]string, known []option) (unknown []string) {
	for key := range metadata {
		isOption := slices.ContainsFunc(known, func(o option) bool { return o.key == key })
		if strings.HasPrefix(key, OptionPrefix) && !isOption {
			unknown = append(unknown, key)
		}
	}
	slices.Sort(unknown)
	return unknown
}

// check refuses options that do not fit the rest of the configuration.
func (o *Options) check(c *api.ConsumerConfig) *apierr.Error {
	switch {
	case o.DeadLetterExpired && o.DeadLetter == "":
		return apierr.JSConsumerInvalidPolicyErrF("weir.dead_letter_expired needs weir.dead_letter")
	case o.DeadLetter != "" && c.AckPolicy != api.AckExplicit:
		return apierr.JSConsumerInvalidPolicyErrF("weir.dead_letter needs ack_policy explicit")
	case o.DeadLetter != "" && c.MaxAckPending < 0: // the limit bounds the copies that Leave makes
		return apierr.JSConsumerInvalidPolicyErrF("weir.dead_letter needs a limit in max_ack_pending")
	case !o.InOrder() && c.Metadata["weir.order_in_flight"] != "":
		return apierr.JSConsumerInvalidPolicyErrF("weir.order_in_flight needs weir.order_by")
	case !o.InOrder():
	case c.AckPolicy != api.AckExplicit:
		return apierr.JSConsumerInvalidPolicyErrF("weir.order_by needs ack_policy explicit")
	case o.OrderInFlight > 1 && c.DeliverGroup != "":
		return apierr.JSConsumerInvalidPolicyErrF("weir.order_in_flight cannot be combined with deliver_group, which spreads the messages of a key over its members")
	case c.DeliverPolicy == api.DeliverLastPerSubject:
		return apierr.JSConsumerInvalidPolicyErrF("weir.order_by cannot be combined with deliver_policy last_per_subject")
	}
	return nil
}

// InOrder reports whether messages are delivered in order by key. o may be nil.
func (o *Options) InOrder() bool { return o != nil && o.OrderBy.set() }

// HasKeys reports whether the consumer passes over messages and comes back to them, key by key. o
// may be nil.
func (o *Options) HasKeys() bool { return o.InOrder() || o.TakesTurns() }

// FollowOptions checks whether a consumer's options may change from old to asked, either of which
// may be nil. If so, it gives asked the classes of old, followed by the new ones.
func FollowOptions(old, asked *Options) *apierr.Error {
	old, asked = cmp.Or(old, new(Options)), cmp.Or(asked, new(Options))
	for _, fixed := range []struct {
		key        string
		old, asked *KeyBy
	}{
		{OrderByOption, &old.OrderBy, &asked.OrderBy},
		{fairByOption, &old.FairBy, &asked.FairBy},
		{priorityByOption, &old.PriorityBy, &asked.PriorityBy},
	} {
		if fixed.old.String() != fixed.asked.String() {
			return apierr.JSConsumerCreateErrF(fixed.key + " cannot be updated: delete the consumer and create it again")
		}
	}
	if !asked.ResumeClasses(old.Classes) {
		return apierr.JSConsumerCreateErrF(fmt.Sprintf("%s: the consumer has had %d different priorities: delete it and create it again", prioritiesOption, maxClasses))
	}
	return nil
}
