package configured

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"weir/internal/protocol/api"
	"weir/internal/protocol/subject"
	"weir/internal/state/consumer"
	"weir/internal/state/groupstate"
	"weir/internal/state/stream"
)

// This file lists the changes that are known to be harmless: they delete nothing, stop no publisher
// or worker, and leave no job without its worker. A setting that is not named here is not harmless,
// so a new setting is safe from weir apply --safe until someone has thought about it.

// Lister visits the subjects that have messages in a stream, match a pattern, and match none of
// except. target is the subject of the jobs if the subject holds a schedule, and otherwise empty.
// An error of visit ends the list, and is returned.
type Lister func(stream, pattern string, except []string, visit func(subject, target string) error) error

// FormatReader returns the format of a stream's log, or 0 if its servers do not say. compat(0.10.0)
type FormatReader func(stream string) (int, error)

// Risk is a change that is not known to be harmless.
type Risk struct {
	Step int    // the index of the step that makes it
	Why  string // empty if the step says what it can delete
}

func (r *Risk) Error() string { return r.Why }

// FirstRisk returns a change of the plan that is not known to be harmless, or nil.
func (p *Plan) FirstRisk(list Lister, format FormatReader) (*Risk, error) {
	for _, e := range p.planner.entries {
		judge := streamJudge{p.planner, e, list, format}
		for _, d := range e.Differences {
			if risk, err := p.locate(&e.Change, d, judge.ofStream(d)); risk != nil || err != nil {
				return risk, err
			}
		}
		for _, c := range e.consumers {
			differences := c.Differences
			if c.Creates {
				differences = []Difference{{setting: "filter_subjects"}} // also if it names no filter
			}
			for _, d := range differences {
				if risk, err := p.locate(&c.Change, d, judge.ofConsumer(c, d)); risk != nil || err != nil {
					return risk, err
				}
			}
		}
	}
	return nil, nil
}

// locate adds its step to the verdict on a difference, if that is a Risk.
func (p *Plan) locate(c *Change, d Difference, verdict error) (*Risk, error) {
	risk, ok := errors.AsType[*Risk](verdict)
	if !ok {
		return nil, verdict
	}
	makesIt := func(s Step) bool { return s.Name == c.Name && slices.Contains(s.Settings, d.Key) }
	risk.Step = slices.IndexFunc(p.Steps, makesIt)
	if risk.Step < 0 {
		risk.Step = max(slices.IndexFunc(p.Steps, func(s Step) bool { return s.Name == c.Name }), 0)
	}
	return risk, nil
}

func risky(format string, args ...any) error { return &Risk{Why: fmt.Sprintf(format, args...)} }

// unless returns nil for a harmless difference, and otherwise a Risk.
func unless(isHarmless bool, d Difference) error {
	if isHarmless {
		return nil
	}
	return risky("this change of %s is not known to be harmless", d.Key)
}

// streamJudge judges the changes of one stream and its consumers. Its methods return nil for a
// harmless change, a *Risk, or an error of the Lister.
type streamJudge struct {
	*planner
	e      *streamEntry
	list   Lister
	format FormatReader
}

// Any change of these settings is harmless, unless the plan says that it can delete something.
var (
	harmlessOfStream = []string{
		"description", "num_replicas", "placement cluster", "placement tags", "placement", "compression", "retention", "first_seq",
		"max_age", "max_msgs_per_subject", "max_consumers", "discard", "discard_new_per_subject", "duplicate_window",
		"allow_direct", "mirror_direct", "deny_delete", "deny_purge", "allow_msg_schedules", "subject_delete_marker_ttl",
		"consumer_limits max_ack_pending",
	}
	harmlessOfConsumer = []string{
		"name", "durable_name", "description", "num_replicas", "sample_freq", "max_waiting", "max_ack_pending", "backoff",
		"rate_limit_bps", "inactive_threshold", "priority_timeout",
	}
	harmlessOptions = []string{
		"worker_in_flight", "retry_after", "ack_wait_after_disconnect", "rate", "tenant_rate", "tenant_in_flight", "priorities",
		"order_in_flight", "max_wait", "may_skip",
	}
)

func (j streamJudge) ofStream(d Difference) error {
	have, next := j.e.have, &j.e.next
	endsEmptyWait := d.setting == "retention" && have != nil && have.Metadata[api.AwaitingApply] != "" && j.e.Size != nil && j.e.Size.Messages == 0
	switch {
	case d.Unnamed, endsEmptyWait:
		return nil
	case d.Deletes != "":
		return &Risk{}
	case j.e.Creates, slices.Contains(harmlessOfStream, d.setting):
		return nil
	case d.setting == "subjects":
		return cmp.Or(j.ofNewSubjects(), j.ofRemovedSubjects())
	}
	if key, isMetadata := strings.CutPrefix(d.setting, "metadata "); isMetadata {
		givesJobsToCopies := key == consumer.MaySkipOption && next.Retention == api.WorkQueueRetention && len(j.e.copies) > 0
		return unless(key != stream.TenantOption && key != stream.SharedIDsOption && !givesJobsToCopies, d)
	}
	setting, _, _ := strings.Cut(d.setting, " ")
	return unless(map[string]bool{
		"max_bytes":         !lowers(have.MaxBytes, next.MaxBytes),
		"max_msgs":          !lowers(have.MaxMsgs, next.MaxMsgs),
		"max_msg_size":      !lowers(int(have.MaxMsgSize), int(next.MaxMsgSize)),
		"consumer_limits":   !lowers(have.ConsumerLimits.InactiveThreshold, next.ConsumerLimits.InactiveThreshold),
		"no_ack":            !next.NoAck,
		"allow_rollup_hdrs": next.AllowRollup,
		"allow_atomic":      next.AllowAtomic,
		"allow_batched":     next.AllowBatched,
		"allow_msg_ttl":     len(stream.Origins(have)) == 0, // copied messages may have a TTL already
		"republish":         have.RePublish == nil,
		"subject_transform": j.allReadEverything(),
		"sources":           keepsSources(have, next),
	}[setting], d)
}

// keepsSources reports whether each source stays, with the same filter or a wider one.
func keepsSources(have, next *api.StreamConfig) bool {
	for _, old := range have.Sources {
		continues := func(from *api.StreamSource) bool {
			narrowed := *from
			if subject.Subset(cmp.Or(old.FilterSubject, ">"), cmp.Or(from.FilterSubject, ">")) {
				narrowed.FilterSubject = old.FilterSubject
			}
			return stream.OriginKey(&narrowed) == stream.OriginKey(old)
		}
		if !slices.ContainsFunc(next.Sources, continues) {
			return false
		}
	}
	return true
}

// allReadEverything reports whether no filter or schedule could miss a message with a new subject.
func (j streamJudge) allReadEverything() bool {
	for _, c := range j.consumersAfter(j.e) {
		if !covers(filtersOf(c), []string{">"}) {
			return false
		}
	}
	return !j.e.next.AllowMsgSchedules
}

// filtersOfWorkers returns the filters of the consumers that are not for mirrors or sources.
func filtersOfWorkers(consumers map[string]*api.ConsumerConfig) (filters []string) {
	for _, c := range consumers {
		if !c.Direct && !c.Sourcing {
			filters = append(filters, filtersOf(c)...)
		}
	}
	return filters
}

// ofNewSubjects finds a new subject whose jobs no worker would read. The subject for schedules is
// such a one, so it is harmless together with allow_msg_schedules.
func (j streamJudge) ofNewSubjects() error {
	have, next, read := j.e.have, &j.e.next, filtersOfWorkers(j.consumersAfter(j.e))
	beginsSchedules := next.AllowMsgSchedules && !have.AllowMsgSchedules
	if next.Retention == api.LimitsRetention || len(read) == 0 || beginsSchedules || next.SubjectTransform != nil {
		return nil
	}
	for _, s := range uncovered(next.Subjects, have.Subjects) {
		if !overlap([]string{s}, read) {
			return risky("no consumer reads the new subject %s", s)
		}
	}
	return nil
}

// ofRemovedSubjects finds signs that publishers still use a subject that the stream gives up.
func (j streamJudge) ofRemovedSubjects() error {
	have, next := j.e.have, &j.e.next
	readBefore, readAfter := filtersOfWorkers(j.Streams[j.e.Stream].Consumers), filtersOfWorkers(j.consumersAfter(j.e))
	for _, s := range uncovered(have.Subjects, next.Subjects) {
		switch {
		case overlap([]string{s}, uncovered(readAfter, next.Subjects)):
			return risky("the stream gives up %s, which a consumer still reads", s)
		case have.AllowMsgSchedules && !covers(readBefore, []string{s}):
			return risky("the stream gives up %s, which may be for schedules", s)
		}
		err := j.list(j.e.Stream, s, next.Subjects, func(stored, _ string) error {
			return risky("the stream gives up %s, and has messages on %s", s, stored)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (j streamJudge) ofConsumer(c *consumerEntry, d Difference) error {
	isFilter := d.setting == "filter_subject" || d.setting == "filter_subjects"
	switch {
	case d.Unnamed, j.e.Creates:
		return nil
	case isFilter && j.e.next.Retention == api.WorkQueueRetention:
		return cmp.Or(j.unlessUpgraded(j.ofWiderFilter(c)), j.ofNarrowerFilter(c))
	case d.Deletes != "":
		return &Risk{}
	case isFilter, slices.Contains(harmlessOfConsumer, d.setting):
		return nil
	}
	have, next := c.have, &c.next
	if key, isMetadata := strings.CutPrefix(d.setting, "metadata "); isMetadata {
		option, isOption := strings.CutPrefix(key, consumer.OptionPrefix)
		keepsLetters := strings.HasPrefix(key, consumer.DeadLetterOption) && next.Metadata[key] != "" && next.Metadata[key] != "false"
		return unless(!isOption || keepsLetters || slices.Contains(harmlessOptions, option), d)
	}
	keepsFailedJobs := next.MaxDeliver <= 0 || next.Metadata[consumer.DeadLetterOption] != ""
	return unless(map[string]bool{
		"max_deliver": keepsFailedJobs || !lowers(have.MaxDeliver, next.MaxDeliver),
		"ack_wait":    keepsFailedJobs || !lowers(have.AckWait, next.AckWait),
		"max_batch":   !lowers(have.MaxRequestBatch, next.MaxRequestBatch),
		"max_expires": !lowers(have.MaxRequestExpires, next.MaxRequestExpires),
		"max_bytes":   !lowers(have.MaxRequestMaxBytes, next.MaxRequestMaxBytes),
	}[d.setting], d)
}

// unlessUpgraded drops a risk that exists only until the upgrade is finished. compat(0.10.0)
func (j streamJudge) unlessUpgraded(verdict error) error {
	risk, ok := errors.AsType[*Risk](verdict)
	if !ok {
		return verdict
	}
	if format, err := j.format(j.e.Stream); err != nil || format >= groupstate.SafeChangeLevel {
		return err
	}
	return risky("%s. It is harmless once all servers run 0.11.0 and the upgrade is finished", risk.Why)
}

// ofWiderFilter finds schedules that a worker of a queue would begin to read, and jobs that it has
// passed under its old filter. compat(0.10.0)
func (j streamJudge) ofWiderFilter(c *consumerEntry) error {
	var before []string
	if !c.Creates {
		before = filtersOf(c.have)
	}
	added := uncovered(filtersOf(&c.next), before)
	if len(added) > 0 && j.e.next.AllowMsgSchedules && covers(filtersOf(&c.next), j.e.next.Subjects) {
		return risky("its filter would match all subjects, also those of schedules")
	}
	if c.Creates && !j.e.have.AllowMsgSchedules {
		return nil
	}
	for _, pattern := range added {
		err := j.list(j.e.Stream, pattern, before, func(stored, target string) error {
			switch {
			case target != "":
				return risky("its filter would match the schedule on %s", stored)
			case !c.Creates:
				return risky("it may have passed the jobs on %s, and would not deliver them", stored)
			}
			return nil
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// ofNarrowerFilter finds stored or planned jobs of a queue that would lose their worker.
func (j streamJudge) ofNarrowerFilter(c *consumerEntry) error {
	if c.Creates {
		return nil
	}
	readAfter := filtersOfWorkers(j.consumersAfter(j.e))
	dropped := uncovered(filtersOf(c.have), readAfter)
	if len(dropped) == 0 {
		return nil
	}
	// A mistyped filter looks like this, and an empty queue would not show it.
	isReplaced := !covers(filtersOf(c.have), filtersOf(&c.next))
	if isReplaced && overlap(dropped, uncovered(j.e.next.Subjects, readAfter)) {
		return risky("its new filter leaves out %s, which the stream still takes", dropped[0])
	}
	wasRead, isRead := subject.NewFilter(dropped...), subject.NewFilter(readAfter...)
	return j.list(j.e.Stream, ">", readAfter, func(stored, target string) error {
		if job := cmp.Or(target, stored); wasRead.Match(job) && !isRead.Match(job) {
			return risky("the jobs on %s would have no worker", job)
		}
		return nil
	})
}
