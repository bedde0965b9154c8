package consumer

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/protocol/api"
)

// Jobs holds the options of a consumer that hands out jobs to a pool of workers.
type Jobs struct {
	// RetryAfter is how long a message waits after its first failed delivery, after the second, and
	// so on. The last time is repeated.
	RetryAfter []time.Duration
	// AfterDisconnect is the longest ack wait after the end of a client's connection. It counts
	// only if WatchesClients is set.
	AfterDisconnect time.Duration
	WatchesClients  bool
	// WorkerInFlight and TenantInFlight limit the messages in flight of each connection and of each
	// tenant. 0 means no limit.
	WorkerInFlight, TenantInFlight int
	Rate, TenantRate               Rate
	FairBy, PriorityBy             KeyBy
	// Priorities lists the values of PriorityBy, the most urgent first.
	Priorities []string
	// Classes has every value that Priorities has had since the consumer was created. A key names
	// its priority by the position in this list, which therefore only grows.
	Classes []string

	any bool // at least one of these options is set
}

// Rate limits how often messages are delivered. The zero value is no limit.
type Rate struct {
	Interval time.Duration // between two deliveries
	// HasAnyPeriod means that its period is not s, m or h, which needs groupstate.SafeChangeLevel.
	HasAnyPeriod bool
}

const (
	// MaxRetries is how many messages may wait for their retries without counting for
	// max_ack_pending.
	MaxRetries = 1_000_000

	maxPriorities = 32
	maxRetryTimes = 100
	maxRetryTime  = 365 * 24 * time.Hour
	maxInFlight   = 1_000_000
	maxRate       = 10_000_000
)

const (
	retryAfterOption      = "weir.retry_after"
	afterDisconnectOption = "weir.ack_wait_after_disconnect"
	workerInFlightOption  = "weir.worker_in_flight"
	rateOption            = "weir.rate"
	fairByOption          = "weir.fair_by"
	tenantInFlightOption  = "weir.tenant_in_flight"
	tenantRateOption      = "weir.tenant_rate"
	priorityByOption      = "weir.priority_by"
	prioritiesOption      = "weir.priorities"
)

var jobOptions = []option{
	{retryAfterOption, func(o *Options, value string) (fault string) {
		o.RetryAfter, fault = parseRetryTimes(value)
		return fault
	}},
	{afterDisconnectOption, func(o *Options, value string) (fault string) {
		o.WatchesClients = true
		o.AfterDisconnect, fault = parseTime(value)
		return fault
	}},
	{workerInFlightOption, func(o *Options, value string) (fault string) {
		o.WorkerInFlight, fault = parseCount(value, maxInFlight)
		return fault
	}},
	{rateOption, func(o *Options, value string) (fault string) {
		o.Rate, fault = parseRate(value)
		return fault
	}},
	{fairByOption, func(o *Options, value string) (fault string) {
		o.FairBy, fault = ParseKeyBy(value)
		return fault
	}},
	{tenantInFlightOption, func(o *Options, value string) (fault string) {
		o.TenantInFlight, fault = parseCount(value, maxInFlight)
		return fault
	}},
	{tenantRateOption, func(o *Options, value string) (fault string) {
		o.TenantRate, fault = parseRate(value)
		return fault
	}},
	{priorityByOption, func(o *Options, value string) (fault string) {
		o.PriorityBy, fault = ParseKeyBy(value)
		return fault
	}},
	{prioritiesOption, func(o *Options, value string) (fault string) {
		o.Priorities, fault = parsePriorities(value)
		return fault
	}},
}

// HasJobOptions reports whether metadata has any of the options of Jobs.
func HasJobOptions(metadata map[string]string) bool {
	return slices.ContainsFunc(jobOptions, func(o option) bool {
		_, ok := metadata[o.key]
		return ok
	})
}

func parseTime(value string) (d time.Duration, fault string) {
	d, err := time.ParseDuration(strings.TrimSpace(value))
	if err != nil || d < 0 || d > maxRetryTime {
		return 0, "want a time such as 500ms, 30s, 10m or 24h, from 0s up to a year"
	}
	return d, ""
}

func parseRetryTimes(value string) (list []time.Duration, fault string) {
	for text := range strings.SplitSeq(value, ",") {
		d, fault := parseTime(text)
		if fault != "" || len(list) == maxRetryTimes {
			return nil, fmt.Sprintf("want up to %d times such as 1s,30s,10m, each from 0s up to a year", maxRetryTimes)
		}
		list = append(list, d)
	}
	return list, ""
}

var ratePeriod = regexp.MustCompile(`^([1-9]\d{0,5})?([smhd])$`)

func parseRate(value string) (r Rate, fault string) {
	count, text, _ := strings.Cut(value, "/")
	n, fault := parseCount(count, maxRate)
	var period time.Duration
	parts := ratePeriod.FindStringSubmatch(text)
	if parts != nil {
		times, _ := strconv.Atoi(cmp.Or(parts[1], "1")) // it has only digits
		unit := map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour}[parts[2]]
		period = min(time.Duration(times), maxRetryTime/unit+1) * unit
	}
	if fault != "" || period == 0 || period > maxRetryTime {
		return r, fmt.Sprintf("want a number from 1 to %d and a period of up to a year, such as 200/s, 600/m, 1/15s or 5000/d", maxRate)
	}
	return Rate{Interval: (period + time.Duration(n) - 1) / time.Duration(n), HasAnyPeriod: parts[1] != "" || parts[2] == "d"}, ""
}

func parsePriorities(value string) (list []string, fault string) {
	for name := range strings.SplitSeq(value, ",") {
		switch name = strings.TrimSpace(name); {
		case name == "":
			return nil, "want a list of values such as high,normal,low"
		case slices.Contains(list, name):
			return nil, fmt.Sprintf("%q is listed twice", name)
		case len(list) == maxPriorities:
			return nil, fmt.Sprintf("want at most %d priorities", maxPriorities)
		}
		list = append(list, name)
	}
	return list, ""
}

// checkJobs returns why the options for jobs do not fit each other or the rest of the
// configuration, or "".
func (o *Options) checkJobs(c *api.ConsumerConfig) (fault string) {
	has := func(key string) bool {
		_, ok := c.Metadata[key]
		return ok
	}
	for _, pair := range [][2]string{
		{tenantInFlightOption, fairByOption}, {tenantRateOption, fairByOption},
		{priorityByOption, prioritiesOption}, {prioritiesOption, priorityByOption},
	} {
		if has(pair[0]) && !has(pair[1]) {
			return pair[0] + " needs " + pair[1]
		}
	}
	for _, option := range jobOptions {
		if has(option.key) && option.key != rateOption && c.AckPolicy != api.AckExplicit {
			return option.key + " needs ack_policy explicit"
		}
	}
	turns := fairByOption
	if !has(turns) {
		turns = priorityByOption
	}
	switch push := c.DeliverSubject != ""; {
	case o.Retries() && len(c.BackOff) > 0:
		return retryAfterOption + " cannot be combined with backoff"
	case o.WatchesClients && push && c.DeliverGroup == "":
		return afterDisconnectOption + " needs a pull consumer or a deliver_group"
	case o.WorkerInFlight > 0 && push:
		return workerInFlightOption + " needs a pull consumer"
	case !o.TakesTurns():
	case o.InOrder():
		return turns + " cannot be combined with " + OrderByOption
	case c.DeliverPolicy == api.DeliverLastPerSubject:
		return turns + " cannot be combined with deliver_policy last_per_subject"
	case c.ReplayPolicy == api.ReplayOriginal:
		return turns + " cannot be combined with replay_policy original"
	}
	return ""
}

// HasJobs reports whether any of the options of Jobs is set. o may be nil.
func (o *Options) HasJobs() bool { return o != nil && o.any }

// Retries reports whether failed messages wait for their retries. o may be nil.
func (o *Options) Retries() bool { return o != nil && len(o.RetryAfter) > 0 }

// TakesTurns reports whether tenants or priorities decide which message is next. o may be nil.
func (o *Options) TakesTurns() bool { return o != nil && (o.FairBy.set() || o.PriorityBy.set()) }

// Rank returns the position of a wide key's priority in Priorities, or the length of that list if
// the priority is not in it.
func (o *Options) Rank(k Key) int {
	if class := k.class(); class > 0 && class <= len(o.Classes) {
		if i := slices.Index(o.Priorities, o.Classes[class-1]); i >= 0 {
			return i
		}
	}
	return len(o.Priorities)
}

// ResumeClasses sets Classes to the classes that the consumer had before, followed by the
// priorities that are new. It returns false if these are too many.
func (o *Options) ResumeClasses(before []string) bool {
	o.Classes = slices.Clone(before)
	for _, name := range o.Priorities {
		if !slices.Contains(before, name) {
			o.Classes = append(o.Classes, name)
		}
	}
	return len(o.Classes) <= maxClasses
}
