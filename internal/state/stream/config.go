package stream

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"weir/internal/base"
	"weir/internal/protocol/api"
	"weir/internal/protocol/apierr"
	"weir/internal/protocol/subject"
)

// These are the limits of all streams.
const (
	MaxNameLen        = 255
	MaxDescriptionLen = 4096
	MaxMetadataLen    = 128 << 10 // bytes of keys and values together
	MaxReplicas       = 5
	DefaultReplicas   = 3 // of a new stream in a cluster, if it can have that many
	// MaxSeq is the highest sequence from which a client may let a stream continue.
	MaxSeq = 1 << 62
	// maxGivenSeq is the highest sequence that a copied message or a backup may bring, so that
	// there is always a next sequence.
	maxGivenSeq = 1 << 63

	defaultDuplicateWindow = 2 * time.Minute
	minDuration            = 100 * time.Millisecond
	minMarkerTTL           = time.Second
)

const (
	jetStreamAPI     = "$JS.API"
	reservedByJS     = "$JS.>"
	advisoriesOfJS   = "$JS.EVENT.>" // a stream may store these subjects
	reservedCluster  = "$JSC.>"
	reservedBySystem = "$SYS.>"
)

// Limits holds the account's and the server's limits for a stream. Zero means no limit.
type Limits struct {
	// MaxBytesRequired means that a stream must set max_bytes.
	MaxBytesRequired bool
	// MaxStreamBytes is the highest allowed max_bytes.
	MaxStreamBytes int64
	// MaxDuplicates is the highest duplicate_window that the server allows.
	MaxDuplicates time.Duration
}

// Check fills in the defaults of a new stream's configuration and validates it. With pedantic, a
// value that would be adjusted is refused instead. Rules that depend on other streams or on
// placement are not checked here.
func Check(cfg api.StreamConfig, limits Limits, pedantic bool) (api.StreamConfig, *apierr.Error) {
	if cfg.Sealed {
		return cfg, apierr.JSStreamInvalidConfigF("stream configuration for create can not be sealed")
	}
	if cfg.MirrorDirect && cfg.Mirror == nil {
		return cfg, invalid("stream has no mirror but does have mirror direct")
	}
	if strings.ContainsAny(cfg.Name, `/\`) {
		return cfg, apierr.JSStreamNameContainsPathSeparatorsErr
	}
	return CheckAlone(cfg, limits, pedantic)
}

// CheckAlone is like Check, but also accepts the configuration of an existing stream, which may be
// sealed or may have been a mirror. If there are several errors, it returns the one that
// nats-server returns.
func CheckAlone(cfg api.StreamConfig, limits Limits, pedantic bool) (api.StreamConfig, *apierr.Error) {
	steps := []func(*api.StreamConfig) *apierr.Error{
		checkName,
		func(c *api.StreamConfig) *apierr.Error { return setDefaults(c, limits, pedantic) },
		func(c *api.StreamConfig) *apierr.Error { return checkTimes(c, limits) },
		checkCounter,
		checkDiscard,
		func(c *api.StreamConfig) *apierr.Error { return checkMarkers(c, pedantic) },
		func(c *api.StreamConfig) *apierr.Error { return checkSchedules(c, pedantic) },
		checkPersistMode,
		checkMirror,
		checkSources,
		checkSubjects,
		func(c *api.StreamConfig) *apierr.Error { return limits.check(c) },
		checkTransform,
		checkRePublish,
		checkPlacement,
		checkTenantOption,
		checkSharedIDsOption,
	}
	for _, step := range steps {
		if e := step(&cfg); e != nil {
			return cfg, e
		}
	}
	cfg.Metadata = storedMetadata(cfg.Metadata, requiredLevel(&cfg))
	return cfg, nil
}

func invalid(format string, args ...any) *apierr.Error {
	return apierr.JSStreamInvalidConfigF(fmt.Sprintf(format, args...))
}

func checkName(c *api.StreamConfig) *apierr.Error {
	switch {
	case c.Name == "" || strings.ContainsAny(c.Name, ".*>/\\ \t\r\n\f"):
		return invalid(`stream name is required and can not contain '.', '*', '>', '\', '/'`)
	case len(c.Name) > MaxNameLen:
		return invalid("stream name is too long, maximum allowed is %d", MaxNameLen)
	case len(c.Description) > MaxDescriptionLen:
		return invalid("stream description is too long, maximum allowed is %d", MaxDescriptionLen)
	}
	size := 0
	for k, v := range c.Metadata {
		size += len(k) + len(v)
	}
	if size > MaxMetadataLen {
		return invalid("stream metadata exceeds maximum size of %d bytes", MaxMetadataLen)
	}
	switch {
	case c.Replicas < 0:
		return apierr.JSReplicasCountCannotBeNegative
	case c.Replicas > MaxReplicas:
		return invalid("maximum replicas is %d", MaxReplicas)
	}
	return nil
}

// setDefaults fills in absent fields, and normalises numbers that mean the same.
func setDefaults(c *api.StreamConfig, limits Limits, pedantic bool) *apierr.Error {
	base.Default(&c.Retention, api.LimitsRetention)
	base.Default(&c.Discard, api.DiscardOld)
	base.Default(&c.Storage, api.FileStorage)
	base.Default(&c.Compression, api.NoCompression)
	base.Default(&c.Replicas, 1)
	if pedantic {
		if e := checkUnlimited(c); e != nil {
			return e
		}
	}
	unlimited(&c.MaxMsgs)
	unlimited(&c.MaxBytes)
	unlimited(&c.MaxMsgsPer)
	unlimited(&c.MaxMsgSize)
	unlimited(&c.MaxConsumers)
	if c.PersistMode == api.DefaultPersistMode {
		c.PersistMode = ""
	}
	if len(c.Subjects) == 0 && c.Mirror == nil && len(c.Sources) == 0 {
		c.Subjects = []string{c.Name}
	}
	if c.Placement != nil && c.Placement.Cluster == "" && len(c.Placement.Tags) == 0 && c.Placement.Preferred == "" {
		c.Placement = nil
	}
	if c.Duplicates == 0 && c.Mirror == nil && len(c.Sources) == 0 {
		c.Duplicates = defaultDuplicateWindow
		if limits.MaxDuplicates > 0 {
			c.Duplicates = min(c.Duplicates, limits.MaxDuplicates)
		}
		if c.MaxAge >= minDuration && c.MaxAge < c.Duplicates {
			if pedantic {
				return apierr.JSPedanticErrF("duplicate window cannot be bigger than max age")
			}
			c.Duplicates = c.MaxAge
		}
	}
	if len(c.Sources) == 0 {
		c.Sources = nil
	}
	if r := c.RePublish; r != nil && r.Source == "" {
		if pedantic {
			return apierr.JSPedanticErrF("republish source can not be empty")
		}
		withSource := *r
		withSource.Source = ">"
		c.RePublish = &withSource
	}
	return republishTransformed(c, pedantic)
}

// republishTransformed handles "republish everything" in a stream whose only subject is
// transformed. It narrows the republish to the transform's destination, which covers the subjects
// of all stored messages and does not lead back into the stream.
func republishTransformed(c *api.StreamConfig, pedantic bool) *apierr.Error {
	r, t := c.RePublish, c.SubjectTransform
	if r == nil || t == nil || r.Source != all || r.Destination != all || len(c.Subjects) != 1 || c.Subjects[0] != t.Source {
		return nil
	}
	if pedantic {
		return apierr.JSPedanticErrF("implicit republish based on subject transform")
	}
	results := *r
	results.Source, results.Destination = t.Destination, t.Destination
	c.RePublish = &results
	return nil
}

// unlimited normalises every value that means "no limit" to -1.
func unlimited[T int | int32 | int64](field *T) {
	if *field <= 0 {
		*field = -1
	}
}

// checkUnlimited refuses limits below -1, the canonical value for "no limit".
func checkUnlimited(c *api.StreamConfig) *apierr.Error {
	for _, f := range []struct {
		name  string
		value int64
	}{
		{"max_msgs", c.MaxMsgs}, {"max_bytes", c.MaxBytes}, {"max_msgs_per_subject", c.MaxMsgsPer},
		{"max_msg_size", int64(c.MaxMsgSize)}, {"max_consumers", int64(c.MaxConsumers)},
	} {
		if f.value < -1 {
			return apierr.JSPedanticErrF(f.name + " must be set to -1")
		}
	}
	return nil
}

func (l Limits) check(c *api.StreamConfig) *apierr.Error {
	switch {
	case l.MaxBytesRequired && c.MaxBytes <= 0:
		return apierr.JSStreamMaxBytesRequired
	case l.MaxStreamBytes > 0 && c.MaxBytes > l.MaxStreamBytes:
		return apierr.JSStreamMaxStreamBytesExceeded
	}
	return nil
}

func checkTimes(c *api.StreamConfig, limits Limits) *apierr.Error {
	switch {
	case c.FirstSeq > MaxSeq:
		return invalid("first sequence can not be above %d", uint64(MaxSeq))
	case c.MaxAge < 0:
		return invalid("max age can not be negative")
	case c.MaxAge != 0 && c.MaxAge < minDuration:
		return invalid("max age needs to be >= %v", minDuration)
	case limits.MaxDuplicates > 0 && c.Duplicates > limits.MaxDuplicates:
		return invalid("duplicates window can not be larger then server limit of %v", limits.MaxDuplicates)
	case c.Duplicates < 0:
		return invalid("duplicates window can not be negative")
	case c.MaxAge != 0 && c.Duplicates > c.MaxAge:
		return invalid("duplicates window can not be larger then max age")
	case c.Duplicates > 0 && c.Duplicates < minDuration:
		return invalid("duplicates window needs to be >= %v", minDuration)
	case c.DenyPurge && c.AllowRollup:
		return invalid("roll-ups require the purge permission")
	}
	return nil
}

func checkCounter(c *api.StreamConfig) *apierr.Error {
	switch {
	case !c.AllowMsgCounter:
	case c.Discard == api.DiscardNew:
		return invalid("counter stream cannot use discard new")
	case c.AllowMsgTTL:
		return errCounterTTL()
	case c.AllowMsgSchedules:
		return invalid("counter stream cannot use message schedules")
	case c.Retention != api.LimitsRetention:
		return invalid("counter stream can only use limits retention")
	}
	return nil
}

func errCounterTTL() *apierr.Error { return invalid("counter stream cannot use message TTLs") }

func checkDiscard(c *api.StreamConfig) *apierr.Error {
	switch {
	case c.DiscardNewPer && c.Discard != api.DiscardNew:
		return invalid("discard new per subject requires discard new policy to be set")
	case c.DiscardNewPer && c.MaxMsgsPer <= 0:
		return invalid("discard new per subject requires max msgs per subject > 0")
	}
	return nil
}

// checkMarkers validates the delete marker TTL, and enables the settings that markers need.
func checkMarkers(c *api.StreamConfig, pedantic bool) *apierr.Error {
	switch {
	case c.SubjectDeleteMarkerTTL == 0:
		return nil
	case c.SubjectDeleteMarkerTTL < 0:
		return invalid("subject delete marker TTL must not be negative")
	case c.SubjectDeleteMarkerTTL < minMarkerTTL:
		return invalid("subject delete marker TTL must be at least 1 second")
	case !pedantic && c.AllowMsgCounter: // markers need TTLs, which counters exclude
		return errCounterTTL()
	case !pedantic:
		c.AllowMsgTTL, c.AllowRollup, c.DenyPurge = true, true, false
	case !c.AllowMsgTTL:
		return invalid("subject delete marker cannot be set if message TTLs are disabled")
	case !c.AllowRollup:
		return invalid("subject delete marker cannot be set if roll-ups are disabled")
	}
	return nil
}

// checkSchedules checks that the stream may have schedules, and enables the settings that they
// need.
func checkSchedules(c *api.StreamConfig, pedantic bool) *apierr.Error {
	switch {
	case !c.AllowMsgSchedules:
	case c.Discard == api.DiscardNew && c.Retention != api.WorkQueueRetention:
		return invalid("message scheduling cannot use discard new")
	case !pedantic:
		c.AllowRollup, c.DenyPurge = true, false
	case !c.AllowRollup:
		return invalid("message scheduling cannot be set if roll-ups are disabled")
	}
	return nil
}

func checkPersistMode(c *api.StreamConfig) *apierr.Error {
	switch {
	case c.PersistMode != api.AsyncPersistMode:
	case c.Storage != api.FileStorage:
		return invalid("async persist mode is only supported on file storage")
	case c.Replicas > 1:
		return invalid("async persist mode is not supported on replicated streams")
	case c.AllowAtomic:
		return invalid("async persist mode is not supported with atomic batch publish")
	}
	return nil
}

func checkPlacement(c *api.StreamConfig) *apierr.Error {
	if c.Placement != nil && c.Placement.Preferred != "" {
		return invalid("preferred server not permitted in placement")
	}
	return nil
}

func checkTransform(c *api.StreamConfig) *apierr.Error {
	t := c.SubjectTransform
	if t == nil {
		return nil
	}
	if t.Source != "" && !subject.Valid(t.Source) {
		return apierr.JSStreamTransformInvalidSource("invalid subject " + t.Source)
	}
	if _, err := subject.NewTransform(t.Source, t.Destination); err != nil {
		return apierr.JSStreamTransformInvalidDestination(err)
	}
	return nil
}

func checkSubjects(c *api.StreamConfig) *apierr.Error {
	var before subject.Disjoint
	for i, s := range c.Subjects {
		if !subject.Valid(s) {
			return invalid("invalid subject")
		}
		if !c.NoAck {
			switch {
			case s == ">":
				return invalid("capturing all subjects requires no-ack to be true")
			case (subject.Overlap(s, reservedByJS) || subject.Overlap(s, reservedCluster)) && !subject.Subset(s, advisoriesOfJS):
				return invalid("subjects that overlap with jetstream api require no-ack to be true")
			case subject.Overlap(s, reservedBySystem) && !subject.Subset(s, "$SYS.ACCOUNT.>"):
				return invalid("subjects that overlap with system api require no-ack to be true")
			}
		}
		if !before.Add(s) {
			other := slices.IndexFunc(c.Subjects[:i], func(other string) bool { return subject.Overlap(s, other) })
			return invalid("subject %q overlaps with %q", c.Subjects[other], s)
		}
	}
	return nil
}

func checkRePublish(c *api.StreamConfig) *apierr.Error {
	r := c.RePublish
	if r == nil {
		return nil
	}
	if r.Destination != "" {
		for _, s := range c.Subjects {
			if subject.Overlap(s, r.Destination) {
				return invalid("stream configuration for republish destination forms a cycle")
			}
		}
		if _, err := subject.NewTransform(r.Source, r.Destination); err != nil {
			return invalid("stream configuration for republish with transform from '%s' to '%s' not valid", r.Source, r.Destination)
		}
	}
	return nil
}

// requiredLevel returns the API level that a configuration needs.
func requiredLevel(c *api.StreamConfig) int {
	switch {
	case c.AllowBatched:
		return 4
	case c.AllowMsgCounter || c.AllowAtomic || c.AllowMsgSchedules || c.PersistMode == api.AsyncPersistMode:
		return 2
	case c.AllowMsgTTL || c.SubjectDeleteMarkerTTL > 0:
		return 1
	}
	return 0
}

// storedMetadata returns a client's metadata plus the keys that the server stores.
func storedMetadata(from map[string]string, level int) map[string]string {
	m := api.ClientMetadata(from)
	base.Put(&m, api.MetadataRequiredLevel, strconv.Itoa(level))
	return m
}
